// This script checks the finished site: each link, image and anchor, and the results of searches.
import fs from "node:fs";
import path from "node:path";
import { pathToFileURL } from "node:url";

import MiniSearch from "minisearch";

import config, { miniSearch } from "./pages/.vitepress/config.mjs";

const site = path.resolve(process.argv[2]);
const base = config.base ?? "/";
const files = fs.readdirSync(site, { recursive: true, encoding: "utf8" });
const pages = new Map(files.filter((f) => f.endsWith(".html")).map((f) => [f, fs.readFileSync(path.join(site, f), "utf8")]));
/** @type {string[]} */
const problems = [];

let links = 0;
for (const [name, html] of pages) {
  for (const [, target] of html.matchAll(/<(?:a|img) [^>]*?\b(?:href|src)="([^"]*)"/g)) {
    const url = new URL(target, "http://site" + base + name);
    if (url.host !== "site") continue;
    links++;
    const file = decodeURIComponent(url.pathname).slice(base.length) || "index.html";
    if (!url.pathname.startsWith(base) || !files.includes(file)) {
      problems.push(`${name} links to ${target}, which does not exist`);
    } else if (url.hash && !pages.get(file)?.includes(` id="${decodeURIComponent(url.hash.slice(1))}"`)) {
      problems.push(`${name} links to ${target}, but that page has no such heading`);
    }
  }
}

const chunk = files.find((f) => f.includes("@localSearchIndex")) ?? "the index of the search";
const stored = await import(pathToFileURL(path.join(site, chunk)).href);
const index = MiniSearch.loadJSON(stored.default, { fields: ["title", "titles", "text"], ...miniSearch.options, searchOptions: miniSearch.searchOptions });

/** A phone shows so many results without scrolling. */
const visible = 3;

/** @type {[query: string, result: string][]} */
const searches = [
  ["restore one node", "how-to/restore-one-node.html"],
  ["replace a disk", "how-to/replace-a-disk.html"],
  ["move in from Kafka", "how-to/move-from-kafka.html"],
  ["MirrorMaker", "cluster-linking.html"],
  ["standby", "how-to/keep-a-standby.html"],
  ["log.retention.ms", "settings.html#logretentionms"],
  ["Connection to node -1 (localhost/127.0.0.1:9092) could not be established. Node may not be available.", "troubleshooting.html#the-client-cannot-connect"],
  ["org.apache.kafka.common.errors.TimeoutException: Expiring 5 record(s) for orders-0:120000 ms has passed since batch creation", "troubleshooting.html#a-record-times-out"],
  ["org.apache.kafka.common.errors.RecordTooLargeException: The request included a message larger than the max message size the server will accept.", "troubleshooting.html#a-record-is-too-large"],
  ["javax.net.ssl.SSLHandshakeException: PKIX path building failed: unable to find valid certification path to requested target", "troubleshooting.html#tls-or-the-login-fails"],
  ["% Delivery failed for message: Local: Message timed out", "troubleshooting.html#a-record-times-out"],
  ["% ERROR: Topic orders [0] error: Fetch from broker 1 failed: Broker: Invalid message", "troubleshooting.html#a-consumer-meets-a-damaged-record"],
  ["millrace: /var/lib/millrace of broker 1 has a damaged partition: orders-0", "troubleshooting.html#damaged-or-lost-records"],
  ["the partition directory was removed; the log goes on at its old end", "troubleshooting.html#damaged-or-lost-records"],
  ["millrace: node 3 is demoted and lacks 0 records", "troubleshooting.html#a-node-is-demoted"],
  ["write-ahead log", "concepts.html"],
  ["group commit", "concepts.html#the-write-ahead-log"],
  ["IOPS", "disks.html#bytes-and-requests"],
  ["EBS", "disks.html#bytes-and-requests"],
  ["write amplification", "disks.html#bytes-and-requests"],
  ["backpressure", "disks.html#bytes-and-requests"],
  ["scrubbing", "damage-and-loss.html#finding-damage"],
  ["zero-copy", "source/ARCHITECTURE.html#fetch-and-zero-copy-reads"],
  ["under-replicated", "troubleshooting.html"],
  ["disaster recovery", "how-to/restore-a-cluster.html"],
  ["rolling upgrade", "how-to/upgrade.html"],
  ["exactly-once", "transactions.html"],
  ["lost quorum", "how-to/recover-a-lost-majority.html"],
];

// The texts of errors stand at the start of a row, or in a list of clients.
let anchor = "";
for (const line of fs.readFileSync("pages/troubleshooting.md", "utf8").split("\n")) {
  if (line.startsWith("##")) anchor = config.markdown?.anchor?.slugify?.(line.replace(/^#+ /, "")) ?? "";
  const errors = line.match(/^\| (`[^|]*)\||^- [^:]*: (`.*)/);
  for (const [, text] of (errors?.[1] ?? errors?.[2] ?? "").matchAll(/`([^`]+)`/g)) searches.push([text, "troubleshooting.html#" + anchor]);
}
for (const [query, result] of searches) {
  const found = index.search(query).slice(0, visible).map((r) => r.id.slice(base.length));
  if (!found.some((id) => id.startsWith(result))) problems.push(`a search for "${query}" finds ${found.join(", ")}, and not ${result}`);
}

for (const problem of problems) console.error(problem);
console.log(`${pages.size} pages, ${links} links and ${searches.length} searches checked; ${problems.length} failed`);
process.exitCode = problems.length > 0 ? 1 : 0;
