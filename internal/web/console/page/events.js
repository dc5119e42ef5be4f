// The events of all nodes: what has happened, why, and which client has caused it.
import { link, usePoll } from "./api.js";
import { count, visible } from "./format.js";
import { Alert, Filter, Heading, badge, groupLink, html, none, table, time, topicLink } from "./parts.js";

/** @param {{params: Params}} props */
export function EventsPage({ params }) {
  const { data: page, problem } = /** @type {ReturnType<typeof usePoll<Events>>} */ (usePoll("events", params, 3000));
  const subject = params.group ?? params.topic;
  return html`
    <${Heading} title=${subject ? `Events of ${subject}` : "Events"} above=${subject && html`<a class="above" href=${link("events")}>All events</a>`}>
      <${Filter} label="Filter events" value=${params.filter} />
    <//>
    <${Alert} problem=${problem} />
    ${page?.restricted && html`<p class="note">You see only the events of the groups and topics that you may describe.</p>`}
    ${table("Events", page?.events, [
      { title: "Time", cell: (e) => time(e.last) },
      { title: "Kind", cell: (e) => badge("", e.kind) },
      { title: "Object", kind: "name", cell: object },
      { title: "Client", kind: "name", cell: client },
      { title: "What has happened", kind: "name", cell: (e) => visible(e.sentence) },
      { title: "Count", kind: "number", cell: (e) => count(e.count) },
    ], params.filter ? "No event matches." : "There is no event.")}
    ${page && html`<p class="note">The nodes that have responded keep their events since ${time(page.complete_since)}. Their logs have earlier ones.</p>`}`;
}

/** @param {EventRow} e @returns {View} */
function object(e) {
  if (!e.group && !e.topic) return visible(e.transactional_id ?? e.resource ?? "") || none;
  return html`<span class="facts wrapping">${e.group && groupLink(e.group)}${e.topic && topicLink(e.topic)}</span>`;
}

/** @param {EventRow} e @returns {View} */
function client(e) {
  if (e.kind === "rebalanced") return none; // its client is only the slowest member, which the sentence names
  const parts = [e.client_id, e.host, e.principal === "User:ANONYMOUS" ? "" : e.principal].filter(Boolean);
  return parts.length ? html`<span class="facts wrapping">${parts.map((part) => html`<span>${visible(part ?? "")}</span>`)}</span>` : none;
}
