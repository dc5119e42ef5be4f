// The telemetry of clients: where the time of each one goes, and a verdict.
import { usePoll } from "./api.js";
import { bytes, count, duration, rounded, visible } from "./format.js";
import { Alert, Filter, Heading, Tabs, badge, html, none } from "./parts.js";

/** The text and the level of each verdict. @type {Record<string, [string, string]>} */
const verdicts = {
  client: ["slow client", "warn"], network: ["slow network", "warn"], broker: ["slow broker", "warn"], none: ["fast", "good"], unknown: ["unknown", ""],
};

/** @param {string} verdict @returns {[string, string]} */
const describe = (verdict) => verdicts[verdict] ?? [verdict, ""];

const missing = html`<span role="img" aria-label="missing" title="missing">${none}</span>`;

/** @param {number | null} value @param {(n: number) => string} format */
const shown = (value, format) => (value === null ? missing : format(value));

/** @param {{params: Params}} props */
export function ClientsPage({ params }) {
  const { data: page, problem } = /** @type {ReturnType<typeof usePoll<Clients>>} */ (usePoll("clients", params, 2000));
  const tabs = Object.entries(page?.verdicts ?? {}).map(([verdict, n]) => [verdict, `${describe(verdict)[0]} ${count(n)}`]);
  return html`
    <${Heading} title="Clients">
      ${page?.subscribed && html`<${Tabs} label="Verdicts" page="clients" params=${params} name="verdict" tabs=${[["", "All"], ...tabs]} />
        <${Filter} label="Filter clients" value=${params.filter} />`}
    <//>
    <${Alert} problem=${problem ?? page?.clients.problem} />
    ${page?.restricted && html`<p class="note">You see only your own clients. The others need the right to describe the cluster.</p>`}
    ${page && (page.clients.rows.length ? html`<ol class="slow">${page.clients.rows.map(card)}</ol>` : html`<p class="empty">${empty(page)}</p>`)}
    ${page && page.clients.more > 0 && html`<p class="note">${count(page.clients.more)} faster ones are not shown.</p>`}
    ${page?.subscribed && html`<p class="note">All values are means, and a dash is a missing one. Java clients average over 60 to 90 seconds.
      Java and franz-go clients that ran before the first subscription push after their restart.</p>`}`;
}

/** @param {Clients} page */
function empty(page) {
  if (!page.subscribed) return html`Client telemetry is off. <code>millrace telemetry on</code> switches it on.`;
  return Object.keys(page.verdicts).length ? "No client matches." : "No client has written or read records lately.";
}

/** @param {ClientRow} r */
function card(r) {
  /** @type {[string, string, number | null][]} */
  const parts = [["Client", "client", r.client_ns], ["Network", "network", r.network_ns], [r.broker === null ? "Brokers" : `Broker ${r.broker}`, "broker", r.broker_ns]];
  const longest = Math.max(...parts.map(([, , ns]) => ns ?? 0), 1e7); // short times get short bars
  /** @type {[string, View][]} */
  const values = r.role === "producer"
    ? [["Queue", shown(r.queue_ns, duration)], ["Request latency", shown(r.latency_ns, duration)], ["Batch size", shown(r.batch_bytes, bytes)],
      ["Retries", shown(r.retries_per_second, (n) => `${rounded(n)}/s`)]]
    : [["Request latency", shown(r.latency_ns, duration)], ["Wait for records", shown(r.wait_ns, duration)], ["Between polls", shown(r.between_polls_ns, duration)]];
  const [verdict, level] = describe(r.verdict);
  return html`<li class="panel client">
    <div><h2>${visible(r.id) || "(no client id)"}</h2>
      <p class="facts">${badge(level, verdict)}<span>${r.role}</span><span>${r.host}</span>
        ${r.principal !== "User:ANONYMOUS" && html`<span>${visible(r.principal)}</span>`}
        ${r.push && html`<span>${visible(r.push.software)}</span>
          <span title=${`instance ${r.push.instance}`}>${r.push.closed ? "closed" : "pushed"} ${count(Math.round(r.push.age_ns / 1e9))} s ago</span>`}</p>
      <p>${r.sentence}</p></div>
    <div><div class="waterfall">${parts.map(([title, name, ns]) => html`<span>${title}</span>
        <span class="track">${ns !== null && html`<i class=${`place-${name}`} style=${{ width: `${(100 * ns) / longest}%` }}></i>`}</span>
        <span>${shown(ns, duration)}</span>`)}</div>
      <dl>${values.map(([title, value]) => html`<div><dt>${title}</dt><dd>${value}</dd></div>`)}</dl></div></li>`;
}
