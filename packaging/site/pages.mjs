// This script copies the manual into the directory pages. It begins with the index, and follows
// each link. It also writes the navigation, which has the structure of the index.
import fs from "node:fs";
import path from "node:path";

const repository = process.env.REPOSITORY ?? ".";
const index = "docs/README.md";

/** The pattern matches code, in which nothing is changed, or else a link with its text and target. */
const codeOrLink = /^ *```[^]*?^ *```|`[^`]*`|\[((?:`[^`]*`|[^\]`])*)\]\(([^)\s]+)\)/gm;

/** @typedef {{text: string, link?: string, collapsed?: boolean, items?: Item[]}} Item */

/** @param {string} file @returns {string} */
const read = (file) => fs.readFileSync(path.join(repository, file), "utf8");

/** @param {string} file @returns {boolean} */
const isImage = (file) => /\.(png|svg)$/.test(file);

/**
 * Returns the place of a file of the repository in the site. A file that is not Markdown gets a
 * page that shows it.
 * @param {string} file
 * @returns {string}
 */
function placeOf(file) {
  if (file === index) return "index.md";
  const place = file.startsWith("docs/") ? file.slice("docs/".length) : "source/" + file.replace(/^\./, "");
  return isImage(file) || file.endsWith(".md") ? place : place + ".md";
}

/** @param {string} file @returns {string} */
function showFile(file) {
  const whole = path.join(repository, file);
  const content = fs.statSync(whole).isDirectory() ? fs.readdirSync(whole).join("\n") : read(file).trimEnd();
  return ["---", "search: false", "---", "# " + file, "````", content, "````", ""].join("\n");
}

/**
 * Gives each setting and each metric a heading, so that a search leads to its entry.
 * @param {string} text
 * @returns {string}
 */
const withHeadings = (text) => text.replace(/^- \*\*(`[^`]+`)\*\* /gm, "\n#### $1\n");

/** The iteration also visits the files that are added during it. */
const files = new Set([index]);
for (const file of files) {
  const place = path.join("pages", placeOf(file));
  fs.mkdirSync(path.dirname(place), { recursive: true });
  if (isImage(file)) {
    fs.copyFileSync(path.join(repository, file), place);
    continue;
  }
  if (!file.endsWith(".md")) {
    fs.writeFileSync(place, showFile(file));
    continue;
  }
  const text = read(file).replace(/^<!--.*-->$/gm, "").replace(codeOrLink, (all, label, target) => {
    if (!target || target.includes(":") || target.startsWith("#")) return all;
    const [name, anchor] = target.split("#");
    const linked = path.join(path.dirname(file), name);
    if (!fs.existsSync(path.join(repository, linked))) throw new Error(`${file} links to ${target}, which does not exist`);
    files.add(linked);
    return `[${label}](/${placeOf(linked)}${anchor ? "#" + anchor : ""})`;
  });
  fs.writeFileSync(place, /^docs\/(settings|metrics)\.md$/.test(file) ? withHeadings(text) : text);
}

/** The address of each page that was merged into another one leads there. */
const redirects = { "testing.html": "contributing/testing.html", "how-to/restart-all-nodes.html": "upgrade.html" };
for (const [from, to] of Object.entries(redirects)) {
  const place = path.join("pages/public", from);
  fs.mkdirSync(path.dirname(place), { recursive: true });
  fs.writeFileSync(place, `<!doctype html><meta http-equiv="refresh" content="0; url=${to}"><a href="${to}">This page has moved.</a>\n`);
}

/** @type {Item[]} */
const navigation = [];
const listed = new Set([index]);
for (const section of read(index).split(/^## /m).slice(1)) {
  const [title, ...entries] = section.split(/^- /m);
  /** @type {Item[]} */
  const items = [];
  for (const entry of entries) {
    const pages = [...entry.matchAll(/\]\(([^)#]+\.md)\)/g)].map((link) => {
      const file = path.join("docs", link[1]);
      listed.add(file);
      return { text: read(file).match(/^# (.*)/m)?.[1] ?? file, link: "/" + placeOf(file) };
    });
    const group = entry.match(/^\*\*(.*?):\*\*/);
    items.push(...(group ? [{ text: group[1], collapsed: true, items: pages }] : pages));
  }
  navigation.push({ text: title.trim(), items });
}
for (const name of fs.readdirSync(path.join(repository, "docs"), { recursive: true, encoding: "utf8" })) {
  if (name.endsWith(".md") && !listed.has("docs/" + name)) throw new Error(`${index} has no entry for docs/${name}`);
}
fs.writeFileSync("pages/.vitepress/navigation.json", JSON.stringify(navigation));
