// This is the configuration of VitePress.
import fs from "node:fs";

/**
 * Returns the anchor that GitHub gives to a heading, so that one link works in both places.
 * @param {string} heading
 * @returns {string}
 */
const slugify = (heading) => heading.toLowerCase().replace(/[^\p{L}\p{N} _-]/gu, "").replaceAll(" ", "-");

/**
 * The browser gets these functions as text, so they can use nothing else of this file.
 * @type {{options: Pick<import("minisearch").Options, "tokenize">, searchOptions: import("minisearch").SearchOptions}}
 */
export const miniSearch = {
  options: {
    // The package of a Java class is left out. A name such as broker.rack also counts as a whole.
    tokenize: (text) => {
      const plain = text.replace(/\b(?:org|com|javax?|sun)(?:\.[a-z]+)+\.(?=[A-Z])/g, "");
      return [...(plain.match(/[\p{L}\p{N}]{2,}/gu) ?? []), ...(plain.match(/\w+(?:[._]\w+)+/g) ?? [])];
    },
  },
  searchOptions: {
    // A pasted error has many words. Similar words would let each long section match them.
    prefix: (_term, i, terms) => terms.length <= 3 || i === terms.length - 1,
    fuzzy: (_term, _i, terms) => (terms.length <= 3 ? 0.15 : false),
    boost: { title: 4, text: 2, titles: 1 },
    boostDocument: (id) => {
      if (id.includes("/troubleshooting.html")) return 3;
      if (id.includes("/how-to/")) return 2;
      return /\/source\/|\/(format|commands)\.html/.test(id) ? 0.4 : 1;
    },
  },
};

const base = (process.env.DOCS_BASE ?? "").replace(/\/?$/, "/");

/** @type {import("vitepress").UserConfig<import("vitepress").DefaultTheme.Config>} */
export default {
  title: "Millrace",
  description: "The manual of Millrace, a Kafka broker in one static Go binary",
  base,
  head: [["link", { rel: "icon", href: "data:," }]],
  metaChunk: true,
  vite: { build: { chunkSizeWarningLimit: 2000 } }, // The index of the search is one large file.
  ignoreDeadLinks: "localhostLinks",
  // Without these three extensions, a page means the same as on a forge.
  markdown: { html: false, attrs: { disable: true }, config: (md) => void md.disable("emoji"), anchor: { slugify } },
  themeConfig: {
    nav: [{ text: "Troubleshooting", link: "/troubleshooting" }],
    sidebar: JSON.parse(fs.readFileSync("pages/.vitepress/navigation.json", "utf8")),
    outline: [2, 3],
    search: { provider: "local", options: { detailedView: true, miniSearch } },
  },
};
