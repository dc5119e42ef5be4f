// This is the default theme with the fonts of the reader's system.
import "./theme.css";

export { default } from "vitepress/theme-without-fonts";
