// Percentiles over the last hour, and the slow requests as waterfalls.
import { useMemo } from "./lib/hooks.js";
import { usePoll } from "./api.js";
import { Chart } from "./chart.js";
import { count, duration, visible } from "./format.js";
import { Alert, Figure, Heading, Tabs, badge, html, listOf, none, table, time } from "./parts.js";

/** The phases of a request in their order. @type {Record<string, string>} */
const phases = {
  queue: "Queue", handle: "Handler", append: "Append", read: "Read from disk", flush: "Flush", followers: "Followers",
  wait: "Wait", response_queue: "Response queue", send: "Send", throttle: "Throttle",
};

/** @type {[string, keyof Quantiles][]} */
const percentiles = [["p50", "p50_ns"], ["p99", "p99_ns"], ["p99.9", "p999_ns"], ["Maximum", "max_ns"]];

/** @param {{params: Params}} props */
export function LatencyPage({ params }) {
  const { data: l, problem } = /** @type {ReturnType<typeof usePoll<Latency>>} */ (usePoll("latency", params, 3000));
  const lines = useMemo(() => percentiles.slice(0, 3).map(([label, field]) => ({ label, points: l?.points.map((p) => [p.at, Math.max(p[field], 1000)]) ?? [] })), [l]);
  return html`
    <${Heading} title="Latency">
      <${Tabs} label="Requests" page="latency" params=${params} name="api" tabs=${[["", "Produce"], ["Fetch", "Fetch"], ["Other", "Other"]]} />
    <//>
    <${Alert} problem=${problem ?? l?.gaps} />
    ${l?.restricted && html`<p class="note">You see only your own slow requests. The others, and the percentiles, need the right to describe the cluster.</p>`}
    ${l && !l.restricted && html`
      <div class="figures">
        <${Figure} label="Requests in the last hour" value=${count(l.count)} />
        ${percentiles.map(([label, field]) => html`<${Figure} label=${label} value=${l.count ? duration(l.summary[field]) : none} />`)}
      </div>
      <div class="pair">
        <section class="panel"><h2>Time in the broker</h2><${Chart} label="Percentiles over the last hour" lines=${lines} format=${duration} logarithmic /></section>
        <div>${table("Phases", listOf(l.phases), [
          { title: "Phase", cell: (p) => html`<i class=${`dot phase-${p.name}`}></i>${phases[p.name] ?? p.name}` },
          ...percentiles.map(([title, field]) => ({ title, kind: "number", cell: (/** @type {Quantiles} */ p) => duration(p[field]) })),
        ], "There was no such request in the last hour.")}</div>
      </div>`}
    ${l && html`
      <div class="heading"><h2>Slow requests</h2>
        <${Tabs} label="Causes" page="latency" params=${params} name="cause"
          tabs=${[["", "All"], ...Object.entries(l.causes).map(([cause, n]) => [cause, `${cause} ${count(n)}`])]} /></div>
      ${l.slow.rows.length ? html`<ol class="slow">${l.slow.rows.map(waterfall)}</ol>` : html`<p class="empty">No request was slow in the last hour.</p>`}
      ${l.slow.more > 0 && html`<p class="note">${count(l.slow.more)} faster ones are not shown.</p>`}
      ${l.pauses.length > 0 && html`<section class="panel"><h2>Pauses of the brokers</h2>
        <ol class="events">${l.pauses.map((p) => html`<li>${time(p.at)}<span>${p.sentence}</span></li>`)}</ol></section>`}`}`;
}

/** @param {{request: Slow, sentence: string}} slow */
function waterfall({ request: r, sentence }) {
  let elapsed = 0;
  const share = (/** @type {number} */ ns) => `${(100 * ns) / r.total_ns}%`;
  const steps = Object.keys(phases).filter((name) => r.phases_ns[name]).map((name) => {
    const length = r.phases_ns[name];
    const style = { marginLeft: `min(${share(elapsed)}, 100% - 3px)`, width: share(length) };
    elapsed += length;
    return html`<span>${phases[name]}</span><span class="track"><i class=${`phase-${name}`} style=${style}></i></span><span>${duration(length)}</span>`;
  });
  return html`<li class="panel">
    <div><p class="sentence">${visible(sentence)}</p>
      <p class="facts">${badge("warn", r.cause)}${time(r.at, true)}<span>broker ${r.node}</span><span>${visible(r.client_id)}</span>
        ${r.principal !== "User:ANONYMOUS" && html`<span>${visible(r.principal)}</span>`}<span>${r.address}</span>${r.similar > 0 && html`<span>and ${count(r.similar)} like it</span>`}</p>
      ${r.occupant && occupiedBy(r.occupant)}</div>
    <div class="waterfall">${steps}</div></li>`;
}

/**
 * The client whose requests occupied the event loop or the workers, unless it is hidden or the sentence has named it.
 * @param {Occupant} o
 */
function occupiedBy(o) {
  if (!o.address || (o.own && o.connections === 1)) return null;
  return html`<p class="facts"><span>${o.connections > 1 ? "occupied most by" : "occupied by"}</span><span>${visible(o.client_id ?? "")}</span>
    ${o.principal !== "User:ANONYMOUS" && html`<span>${visible(o.principal ?? "")}</span>`}<span>${o.address}</span></p>`;
}
