// This is the default theme with the fonts of the reader's system.
import "./theme.css";

export { default } from "vitepress/theme-without-fonts";

// The theme cuts a search after 64 characters, and the text of an error is often longer.
globalThis.document?.addEventListener("focusin", () => document.getElementById("localsearch-input")?.setAttribute("maxlength", "500"));
