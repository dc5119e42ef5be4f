export { default } from "htm/dist/htm.js";
