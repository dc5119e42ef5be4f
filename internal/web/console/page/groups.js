// The list of groups, and the page of one group.
import { useMemo, useState } from "./lib/hooks.js";
import { get, link, post, useAction, usePoll } from "./api.js";
import { Chart } from "./chart.js";
import { count, counted, duration, rounded, visible } from "./format.js";
import { Alert, Dialog, Figure, Filter, Heading, assigned, badge, groupLink, html, listOf, none, submit, table, topicLink, verdict } from "./parts.js";

/** @param {Int | null | undefined} n is negative if it is unknown */
const known = (n, format = /** @type {(n: Int) => string} */ (count)) => (n === null || n === undefined || Number(n) < 0 ? none : format(n));

/** @param {GroupSummary} g */
const state = (g) => badge(g.state === "Stable" ? "good" : g.state === "Empty" ? "" : "warn", g.state);

/** @param {{params: Params}} props */
export function GroupsPage({ params }) {
  const { data, problem } = /** @type {ReturnType<typeof usePoll<List<GroupRow>>>} */ (usePoll("groups", params, 2000));
  return html`
    <${Heading} title="Groups"><${Filter} label="Filter groups" value=${params.filter} /><//>
    <${Alert} problem=${problem} />
    ${table("Groups", data, [
      { title: "Name", sort: "", kind: "name", cell: (g) => groupLink(g.name) },
      { title: "Type", cell: (g) => g.type },
      { title: "State", cell: state },
      { title: "Members", kind: "number", cell: (g) => known(g.members) },
      { title: "Topics", cell: (g) => html`<span class="facts">${g.topics.map(topicLink)}</span>` },
      { title: "Lag", sort: "lag", kind: "number", cell: (g) => known(g.progress?.lag) },
      { title: "Oldest unread", sort: "age", kind: "number", cell: (g) => known(g.progress?.age_ns, duration) },
      { title: "Trend", cell: (g) => verdict(g.progress) ?? none },
    ], params.filter ? "No group has such a name." : "There is no group that you may see.", params.sort)}`;
}

/** @param {{params: Params}} props */
export function GroupPage({ params: { group = "" } }) {
  const { data: g, problem, reload } = /** @type {ReturnType<typeof usePoll<Group>>} */ (usePoll("group", { group }, 2000));
  const [resetting, setResetting] = useState(false);
  const lines = useMemo(() => g?.history.map((t) => ({ label: t.topic, points: t.points.map((p) => [p.at, Number(p.lag)]) })) ?? [], [g]);
  const p = g?.progress;
  return html`
    <${Heading} title=${group} above=${html`<a class="above" href=${link("groups")}>Groups</a>`}>
      ${g && html`${badge("", `${g.type} group`)}${state(g)}${verdict(g.progress)}<button onClick=${() => setResetting(true)}>Reset offsets</button>`}
      <a href=${link("events", { group })}>Events</a>
    <//>
    <${Alert} problem=${problem} />
    ${g && html`
      <div class="figures">
        <${Figure} label="Lag in records" value=${known(g.lag)} />
        <${Figure} label="Oldest unread" value=${known(p?.age_ns, duration)} />
        <${Figure} label="Written" value=${p?.over_ns ? `${rounded(p.in)}/s` : none} />
        <${Figure} label="Committed" value=${p?.over_ns ? `${rounded(p.out)}/s` : none} />
        <${Figure} label="Coordinator" value=${`broker ${g.coordinator}`} />
      </div>
      ${lines.length > 0 && html`<section class="panel"><h2>Lag over time</h2><${Chart} label="Lag in records over time" lines=${lines} format=${rounded} /></section>`}
      <h2>Partitions</h2>
      ${table("Partitions", g.partitions, [
        { title: "Partition", cell: (r) => html`<a href=${link("topic", { topic: r.topic, partition: `${r.partition}`, start: "offset", at: `${r.committed_offset ?? ""}` })}>${visible(r.topic)}-${r.partition}</a>` },
        { title: "Member", cell: (r) => visible(r.reader) || none },
        { title: g.type === "share" ? "Start offset" : "Committed", kind: "number", cell: (r) => known(r.committed_offset) },
        { title: "End", kind: "number", cell: (r) => known(r.end_offset) },
        { title: "Lag", kind: "number", cell: (r) => html`${r.note && badge("warn", r.note)} ${known(r.lag)}` },
        { title: "Oldest unread", kind: "number", cell: (r) => known(r.age_ns, duration) },
      ], "The group has no offsets.")}
      <h2>Members</h2>
      ${table("Members", g.members, [
        { title: "Client", kind: "name", cell: (m) => html`<span title=${m.id}>${visible(m.instance_id ?? (m.client_id || m.id))}</span>` },
        { title: "Host", cell: (m) => m.host.replace(/^\//, "") },
        { title: "Partitions", kind: "name", cell: (m) => assigned(m.assignment) || none },
      ], "The group has no members.")}
      ${resetting && html`<${Reset} group=${g} onClose=${() => { setResetting(false); reload(); }} />`}`}`;
}

/** @param {Move[]} moves */
function consequence(moves) {
  const steps = moves.map((m) => BigInt(m.to) - BigInt(m.from));
  const again = steps.reduce((sum, n) => (n < 0n ? sum - n : sum), 0n);
  const skipped = steps.reduce((sum, n) => (n > 0n ? sum + n : sum), 0n);
  return `The group will read ${counted(again, "offset")} again, and skip ${count(skipped)}.`;
}

/** A reset writes nothing before it has shown its plan. @param {{group: Group, onClose: () => void}} props */
function Reset({ group, onClose }) {
  const action = useAction();
  const [kind, setKind] = useState("start");
  const [plan, setPlan] = useState(/** @type {Plan | null} */ (null));
  const show = submit(({ topic, at = "" }) => action.run(async () => {
    setPlan(await get("reset", { group: group.name, topic, to: kind === "time" ? `@${at}` : kind === "offset" ? at.replaceAll(",", "") : kind }));
  }));
  return html`<${Dialog} title=${`Reset the offsets of ${visible(group.name)}`} onClose=${onClose}><div class="stack">
    <form class="search" onSubmit=${show} onInput=${() => setPlan(null)}>
      <label>Move to<select onInput=${(/** @type {{currentTarget: HTMLSelectElement}} */ event) => setKind(event.currentTarget.value)}>
        <option value="start">The first record</option><option value="end">The end</option><option value="time">A time</option><option value="offset">An offset</option></select></label>
      ${kind === "time" && html`<label>Time (UTC)<input name="at" required placeholder="-2h, or 2026-01-31 19:30" /></label>`}
      ${kind === "offset" && html`<label>Offset<input name="at" required placeholder="-100: before the end" /></label>`}
      <label>Topic<select name="topic"><option value="">All topics</option>${group.topics.map((t) => html`<option>${t}</option>`)}</select></label>
      <button>Show the plan</button>
    </form>
    <${Alert} problem=${action.problem} />
    ${plan && html`
      ${table("Plan", listOf(plan.moves, 200), [
        { title: "Partition", cell: (m) => `${m.topic}-${m.partition}` },
        { title: "Now", kind: "number", cell: (m) => count(m.from) },
        { title: "After", kind: "number", cell: (m) => html`${m.note && badge("warn", m.note)} ${count(m.to)}` },
        { title: "Change", kind: "number", cell: (m) => `${BigInt(m.to) > BigInt(m.from) ? "+" : ""}${count(BigInt(m.to) - BigInt(m.from))}` },
      ], "")}
      <p role="status">${consequence(plan.moves)}</p>
      ${plan.refusal ? html`<${Alert} problem=${{ message: plan.refusal }} />`
        : html`<button class="primary" disabled=${action.busy} onClick=${() => action.run(() => post("reset", plan).then(onClose))}>Apply the plan</button>`}`}
  </div><//>`;
}
