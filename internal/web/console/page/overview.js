// The first page: the system as a live picture.
import { useEffect, useMemo, useRef, useState } from "./lib/hooks.js";
import { link, post, server, useAction, usePoll } from "./api.js";
import { Controllers } from "./controllers.js";
import { byteRate, bytes, count, counted, duration, ranges, rounded, visible } from "./format.js";
import { Flows, useMoves } from "./motion.js";
import { Alert, Figure, Heading, badge, groupLink, html, none, time, topicLink, verdict } from "./parts.js";

/** @typedef {{state: Demo, busy: boolean, act: (action: object) => void}} Controls The buttons of the demo. */

export function OverviewPage() {
  const { data: o, problem } = /** @type {ReturnType<typeof usePoll<Overview>>} */ (usePoll("overview", {}, 800));
  const demo = /** @type {ReturnType<typeof usePoll<Demo>>} */ (usePoll(server.demo ? "demo" : null, {}, 1000));
  const action = useAction();
  const events = useEvents(o);
  /** @type {Controls | undefined} */
  const controls = demo.data && { state: demo.data, busy: action.busy, act: (body) => void action.run(() => post("demo", body).then(demo.reload)) };
  return html`
    <${Heading} title="Overview">${o && !problem && html`<p class=${`health ${o.health.level}`} role="status">${visible(o.health.sentence)}</p>`}<//>
    <${Alert} problem=${problem ?? action.problem ?? o?.gaps} />
    ${o && html`
      <div class="figures">
        <${Figure} label="Records in" value=${o.rate ? `${rounded(o.rate.records_in)}/s` : none} />
        <${Figure} label="Bytes in" value=${o.rate ? byteRate(o.rate.bytes_in) : none} />
        <${Figure} label="Bytes out" value=${o.rate ? byteRate(o.rate.bytes_out) : none} />
        <${Figure} label="Topics" value=${count(o.topic_count)} />
        <${Figure} label="Partitions" value=${count(o.partitions)} />
      </div>
      <${Picture} o=${o} controls=${controls} stale=${Boolean(problem)} />
      <${Controllers} cards=${o.controllers} />
      ${demo.data && html`<p class="note demo">${demo.data.sentence}</p>`}
      <section class="panel"><h2>Changes</h2>
        ${events.length
          ? html`<ol class="events">${events.map((e) => html`<li>${time(e.at)}<span>${visible(e.text)}</span></li>`)}</ol>`
          : html`<p class="dim">Leaders and partitions that move while this page is open appear here.</p>`}
      </section>`}`;
}

/** @param {{o: Overview, controls?: Controls, stale: boolean}} props */
function Picture({ o, controls, stale }) {
  const picture = useRef(/** @type {HTMLElement | null} */ (null));
  useMoves(picture);
  const flows = useMemo(() => [
    ...o.producers.flatMap((p, i) => p.brokers.map((id) => ({ from: `producer ${i}`, to: `broker ${id}`, active: p.bytes > 0 }))),
    ...o.groups.flatMap((g, i) => g.brokers.map((id) => ({ from: `broker ${id}`, to: `group ${i}`, active: g.progress?.over_ns ? g.progress.out > 0 : Boolean(o.rate?.bytes_out) }))),
    ...o.readers.flatMap((r, i) => r.brokers.map((id) => ({ from: `broker ${id}`, to: `reader ${i}`, active: r.bytes > 0 }))),
  ], [o]);
  const more = (/** @type {number} */ n, /** @type {string} */ noun) => n > 0 && html`<p class="note">and ${counted(n, `more ${noun}`)}</p>`;
  return html`<div class=${`picture ${stale ? "stale" : ""}`} ref=${picture}>
    <${Flows} flows=${flows} />
    <section><h2>Producers</h2><div class="cards">
      ${o.producers.map((p, i) => clientCard(`producer ${i}`, p))}${more(o.more_producers, "producer")}
      ${!o.producers.length && html`<p class="card vacant">No client writes now.<code>echo hello | millrace produce greetings</code></p>`}
    </div></section>
    <section><h2>Brokers</h2><div class="cards">${o.brokers.map((b) => brokerCard(b, o, controls))}</div></section>
    <section><h2>Consumers</h2><div class="cards">
      ${o.groups.map((g, i) => groupCard(`group ${i}`, g, o, controls))}
      ${o.more_groups > 0 && html`<p class="note"><a href=${link("groups")}>and ${counted(o.more_groups, "more group")}</a></p>`}
      ${o.readers.map((r, i) => clientCard(`reader ${i}`, r))}${more(o.more_readers, "consumer")}
      ${!o.groups.length && !o.readers.length && !o.more_groups && html`<p class="card vacant">No client reads now.<code>millrace consume greetings</code></p>`}
    </div></section>
    <p class="legend"><span>Partitions:</span><span><i class="chip leader" /> leader</span><span><i class="chip" /> follower</span><span><i class="chip behind" /> out of sync</span></p>
  </div>`;
}

/** @param {Overview} o @param {string} topic */
const hueOf = (o, topic) => `hue-${Math.max(o.topics.findIndex((t) => t.name === topic), 0)}`;

/** @param {string} id @param {ClientCard} c */
function clientCard(id, c) {
  return html`<div class="card" data-card=${id}>
    <div class="title"><h3>${visible(c.id) || "(no client id)"}</h3><span class="dim">${byteRate(c.bytes)}</span></div>
    <p class="facts">${c.topics.slice(0, 4).map(topicLink)}<span>${c.host}</span></p>
  </div>`;
}

/** @param {Controls} controls @param {string} text @param {string} label @param {object} action */
const demoButton = (controls, text, label, action) =>
  html`<button class="small" aria-label=${`${text} ${label}`} onClick=${() => controls.busy || controls.act(action)}>${text}</button>`;

/** @param {Roles} r */
const rolesText = (r) => `${counted(r.leaders, "leader")}, ${counted(r.followers, "follower")}${r.behind ? `, ${count(r.behind)} out of sync` : ""}`;

/** @param {BrokerCard} b @param {Overview} o @param {Controls} [controls] */
function brokerCard(b, o, controls) {
  const name = `broker ${b.id}`;
  const running = controls?.state.brokers.find((one) => one.id === b.id)?.running;
  const others = o.topic_count - o.topics.length;
  return html`<div class=${`card broker ${b.state}`} data-card=${name} key=${b.id}>
    <div class="title"><h3>Broker ${b.id}</h3>
      ${b.controller && badge("", "controller")}${b.state === "down" && badge("bad", "down")}${b.state === "silent" && badge("warn", "does not respond")}
      ${b.cordons?.all && badge("warn", "cordoned")}${b.demotion && badge("warn", "demoted")}
      ${controls && html`<span class="buttons">
        ${running && demoButton(controls, "Pause", name, { action: "pause", broker: b.id })}
        ${demoButton(controls, running ? "Kill" : "Start", name, { action: running ? "kill" : "start", broker: b.id })}</span>`}
    </div>
    <p class="facts"><span>${visible(b.address)}</span>
      ${b.rate && html`<span>${byteRate(b.rate.bytes_in)} in</span><span>${byteRate(b.rate.bytes_out)} out</span>`}
      ${b.produce_p99_ns > 0 && html`<span>p99 ${duration(b.produce_p99_ns)}</span>`}
      ${Number(b.disk_size) > 0 && html`<span>${bytes(b.disk_free)} free</span>`}
      ${b.demotion?.automatic && html`<span>${b.demotion.cause}: ${b.demotion.evidence}</span>`}
      ${b.cordons && !b.cordons.all && b.cordons.dirs.map((dir) => html`<span>${visible(dir)} cordoned</span>`)}</p>
    ${o.topics.map((t) => {
      const roles = t.roles[b.id];
      return roles && html`<div class=${`holding ${hueOf(o, t.name)}`}>${topicLink(t.name)}<span class="chips">
        ${t.partitions ? t.partitions.filter((p) => p.replicas.includes(b.id)).map((p) => replicaChip(t.name, p, b.id)) : html`<span class="dim">${rolesText(roles)}</span>`}</span></div>`;
    })}
    ${others > 0 && html`<div class="holding"><a href=${link("topics")}>${counted(others, "more topic")}</a><span class="dim">${rolesText(b.others)}</span></div>`}
  </div>`;
}

/** @param {string} topic @param {Partition} p @param {number} broker */
export function replicaChip(topic, p, broker, text = p.index) {
  const role = p.leader === broker ? "leader" : p.leader >= 0 && p.isr.includes(broker) ? "follower" : "behind";
  const label = `${topic}-${p.index} on broker ${broker}: ${role !== "behind" ? role : p.adding?.includes(broker) ? "being copied" : "out of sync"}`;
  return html`<i class=${`chip ${role}`} role="img" title=${label} aria-label=${label} data-owner=${broker}
    data-moves=${role === "leader" ? `${topic}-${p.index}` : undefined}>${text}</i>`;
}

/** @param {string} id @param {GroupCard} g @param {Overview} o @param {Controls} [controls] */
function groupCard(id, g, o, controls) {
  const demoMembers = controls?.state.members.filter((m) => m.group === g.name) ?? [];
  const stopped = demoMembers.filter((m) => !m.running && !g.members.some((other) => other.name === m.name));
  /** @param {string} name */
  const button = (name) => {
    const member = demoMembers.find((m) => m.name === name);
    return controls && member && demoButton(controls, member.running ? "Kill" : "Start", name, { action: member.running ? "kill" : "start", member: name });
  };
  /** @param {MemberCard} m */
  const chips = (m) => m.assignment?.map((t) => t.partitions.map((p) => html`<i class=${`chip leader ${hueOf(o, t.topic)}`} role="img" title=${`${t.topic}-${p}`}
    aria-label=${`${t.topic}-${p}`} data-owner=${m.id} data-moves=${g.type === "share" ? undefined : `${g.name} ${t.topic}-${p}`}>${p}</i>`));
  return html`<div class="card" data-card=${id} key=${g.name}>
    <div class="title"><h3>${groupLink(g.name)}</h3>
      ${g.progress && Number(g.progress.lag) > 0 && html`<span class="dim">lag ${count(g.progress.lag)}</span>`}
      <span class="buttons">${g.state === "Stable" ? verdict(g.progress) : g.state === "Empty" ? badge("", "no members") : badge("warn", "rebalancing")}</span></div>
    ${g.members.map((m) => html`<div class="member" key=${m.id}><span title=${m.id}>${visible(m.name)}</span>
      <span class="chips">${chips(m) ?? html`<span class="dim">${counted(m.count, "partition")}</span>`}</span>${button(m.name)}</div>`)}
    ${stopped.map((m) => html`<div class="member" key=${m.name}><s class="dim">${m.name}</s><span class="chips"></span>${button(m.name)}</div>`)}
    ${g.more_members > 0 && html`<p class="dim">and ${counted(g.more_members, "more member")}</p>`}
  </div>`;
}

/** Returns the latest changes of brokers, leaders and assignments, the newest first. @param {Overview} [o] */
function useEvents(o) {
  const [events, setEvents] = useState(/** @type {{at: number, text: string}[]} */ ([]));
  const known = useRef(/** @type {Map<string, string>} */ (new Map()));
  useEffect(() => {
    if (!o) return;
    /** @type {string[]} */
    const news = [];
    const changed = (/** @type {string} */ key, /** @type {string} */ value) => {
      const was = known.current.get(key);
      known.current.set(key, value);
      return was !== undefined && was !== value;
    };
    for (const b of o.brokers) {
      if (changed(`broker ${b.id}`, b.state)) news.push(`Broker ${b.id} ${{ up: "is up again", down: "is down", silent: "does not respond" }[b.state]}.`);
      if (b.controller && changed("controller", `${b.id}`)) news.push(`Broker ${b.id} is the new controller.`);
    }
    for (const c of o.controllers) {
      if (c.state !== "unknown" && changed(`controller ${c.id}`, c.state)) news.push(`Controller ${c.id} ${c.state === "up" ? "is up again" : "is down"}.`);
      if (c.leader && changed("controller", `${c.id}`)) news.push(`Controller ${c.id} is the new leader of the quorum.`);
    }
    for (const t of o.topics) {
      const moved = (t.partitions ?? []).filter((p) => changed(`leader ${t.name} ${p.index}`, `${p.leader}`));
      for (const leader of new Set(moved.map((p) => p.leader))) {
        const which = `${t.name} ${ranges(moved.filter((p) => p.leader === leader).map((p) => p.index))}`;
        news.push(leader < 0 ? `No broker leads ${which}.` : `Broker ${leader} now leads ${which}.`);
      }
    }
    for (const g of o.groups.filter((one) => one.type !== "share")) {
      for (const m of g.members) {
        for (const t of m.assignment ?? []) {
          const taken = t.partitions.filter((p) => changed(`reader ${g.name} ${t.topic} ${p}`, m.id));
          if (taken.length) news.push(`${m.name} now reads ${t.topic} ${ranges(taken)} for ${g.name}.`);
        }
      }
    }
    if (news.length) setEvents((old) => [...news.reverse().map((text) => ({ at: Date.now(), text })), ...old].slice(0, 12));
  }, [o]);
  return events;
}
