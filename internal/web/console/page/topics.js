// The list of topics, and the page of one topic.
import { useState } from "./lib/hooks.js";
import { change, link, post, useAction, usePoll } from "./api.js";
import { byteRate, bytes, count, visible } from "./format.js";
import { replicaChip } from "./overview.js";
import { Alert, Dialog, Filter, Heading, Tabs, badge, html, listOf, none, submit, table, topicLink } from "./parts.js";
import { Records } from "./records.js";
import { tierColumns, tierLegend } from "./tiers.js";

/** @param {{params: Params}} props */
export function TopicsPage({ params }) {
  const { data, problem } = /** @type {ReturnType<typeof usePoll<List<TopicRow>>>} */ (usePoll("topics", params, 2000));
  const [creating, setCreating] = useState(false);
  return html`
    <${Heading} title="Topics">
      <${Filter} label="Filter topics" value=${params.filter} />
      <label class="check"><input type="checkbox" checked=${Boolean(params.internal)} onChange=${() => change({ internal: params.internal ? "" : "1" }, true)} />Internal</label>
      <button class="primary" onClick=${() => setCreating(true)}>New topic</button>
    <//>
    <${Alert} problem=${problem} />
    ${table("Topics", data, [
      { title: "Name", sort: "", kind: "name", cell: (t) => topicLink(t.name) },
      { title: "State", cell: (t) => (t.offline ? badge("bad", `${count(t.offline)} offline`) : t.under_replicated ? badge("warn", `${count(t.under_replicated)} out of sync`) : badge("good", "in sync")) },
      { title: "Partitions", sort: "partitions", kind: "number", cell: (t) => count(t.partitions) },
      { title: "Replicas", kind: "number", cell: (t) => t.replicas },
      { title: "On disk", sort: "size", kind: "number", cell: (t) => bytes(t.size) },
      { title: "In", sort: "in", kind: "number", cell: (t) => (t.rate.bytes_in ? byteRate(t.rate.bytes_in) : none) },
      { title: "Out", sort: "out", kind: "number", cell: (t) => (t.rate.bytes_out ? byteRate(t.rate.bytes_out) : none) },
      { title: "Groups", kind: "number", cell: (t) => t.groups || none },
      { title: "Largest lag", sort: "lag", kind: "number", cell: (t) => (t.groups ? count(t.lag) : none) },
    ], params.filter ? "No topic has such a name." : "There is no topic that you may see.", params.sort)}
    ${creating && html`<${CreateTopic} onClose=${() => setCreating(false)} />`}`;
}

/** @param {{onClose: () => void}} props */
function CreateTopic({ onClose }) {
  const action = useAction();
  const create = submit(({ name, partitions }) => action.run(async () => {
    await post("topics", { name, partitions: Number(partitions) });
    location.assign(link("topic", { topic: name }));
  }));
  return html`<${Dialog} title="New topic" onClose=${onClose}><form class="stack" onSubmit=${create}>
    <label>Name<input name="name" required /></label>
    <label>Partitions<input name="partitions" type="number" min="1" placeholder="the default of the cluster" /></label>
    <${Alert} problem=${action.problem} /><button class="primary" disabled=${action.busy}>Create</button>
  </form><//>`;
}

/** @param {{params: Params}} props */
export function TopicPage({ params }) {
  const { topic = "", tab = "" } = params;
  return html`
    <${Heading} title=${topic} above=${html`<a class="above" href=${link("topics")}>Topics</a>`}>
      <${Tabs} label="Parts of the topic" page="topic" params=${{ topic, tab }} name="tab" tabs=${[["", "Records"], ["partitions", "Partitions"], ["settings", "Settings"]]} />
      <a href=${link("events", { topic })}>Events</a>
    <//>
    <${tab === "partitions" ? Partitions : tab === "settings" ? Settings : Records} params=${params} />`;
}

/** @param {{params: Params}} props */
function Partitions({ params: { topic } }) {
  const { data, problem } = /** @type {ReturnType<typeof usePoll<List<PartitionRow>>>} */ (usePoll("topic", { topic }, 2000));
  const tiered = data?.rows.some((p) => p.tier);
  return html`<${Alert} problem=${problem} />${table("Partitions", data, [
    { title: "Partition", cell: (p) => html`<a href=${link("topic", { topic, partition: `${p.index}` })}>${topic}-${p.index}</a>` },
    { title: "Leader", cell: (p) => (p.leader < 0 ? badge("bad", "none") : `broker ${p.leader}`) },
    { title: "Replicas", cell: (p) => html`<span class="chips">${p.replicas.map((id) => replicaChip(topic, p, id, id))}</span>` },
    { title: "First offset", kind: "number", cell: (p) => (p.problem ? none : count(p.start)) },
    { title: "End offset", kind: "number", cell: (p) => (p.problem ? p.problem.message : count(p.end)) },
    ...(tiered ? tierColumns : []),
  ], "The topic has no partitions.")}${tiered && tierLegend}`;
}

/** @param {Setting} s */
const isOwn = (s) => s.source === "DYNAMIC_TOPIC_CONFIG";

/** @param {string | null} value */
const settingValue = (value) => (value ? html`<code>${visible(value)}</code>` : none);

/** @param {{params: Params}} props */
function Settings({ params: { topic } }) {
  const { data, problem, reload } = /** @type {ReturnType<typeof usePoll<Setting[]>>} */ (usePoll("settings", { topic }, 0));
  const [edited, setEdited] = useState(/** @type {Setting | null} */ (null));
  return html`<${Alert} problem=${problem} />
    ${(data || !problem) && table("Settings", data && listOf([...data.filter(isOwn), ...data.filter((s) => !isOwn(s))]), [
      { title: "Setting", cell: (s) => s.name },
      { title: "Value", kind: "name", cell: (s) => settingValue(s.value) },
      { title: "Set by", cell: (s) => (isOwn(s) ? badge("good", "this topic") : s.source === "DEFAULT_CONFIG" ? html`<span class="dim">default</span>` : badge("", "the broker")) },
      { title: "Action", kind: "number", cell: (s) => !s.read_only && html`<button class="small" aria-label=${`Change ${s.name}`} onClick=${() => setEdited(s)}>Change</button>` },
    ], "The topic has no settings.")}
    ${edited && html`<${ChangeSetting} topic=${topic} setting=${edited} onClose=${() => { setEdited(null); reload(); }} />`}`;
}

/** @param {{topic: string, setting: Setting, onClose: () => void}} props */
function ChangeSetting({ topic, setting, onClose }) {
  const action = useAction();
  const store = (/** @type {string | null} */ value) => action.run(() => post("settings", { topic, name: setting.name, value }).then(onClose));
  return html`<${Dialog} title=${setting.name} onClose=${onClose}><form class="stack" onSubmit=${submit(({ value }) => store(value))}>
    <p>The value is ${settingValue(setting.value)}, and Kafka's default is ${settingValue(setting.default)}.</p>
    ${/^(retention|cleanup)\./.test(setting.name) && html`<p class="alert">This setting decides which records are deleted. A change applies to the existing records, too.</p>`}
    <label>New value<input name="value" defaultValue=${setting.value ?? ""} /></label>
    <${Alert} problem=${action.problem} />
    <div class="tools"><button class="primary" disabled=${action.busy}>Save</button>
      ${isOwn(setting) && html`<button type="button" onClick=${() => store(null)}>Use the value of the broker</button>`}</div>
  </form><//>`;
}
