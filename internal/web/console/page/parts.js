// Parts that several pages use. Preact inserts all values as text, never as markup.
import { h } from "./lib/preact.js";
import { useLayoutEffect, useRef } from "./lib/hooks.js";
import htm from "./lib/htm.js";
import { change, link } from "./api.js";
import { clock, count, ranges, visible } from "./format.js";

/** @type {(strings: TemplateStringsArray, ...values: unknown[]) => View} */
export const html = htm.bind(/** @type {(type: any, props: any, ...children: any[]) => View} */ (h));

export const none = html`<span class="dim">–</span>`;

/** @param {{problem?: Problem | null}} props */
export function Alert({ problem }) {
  return problem && html`<p class="alert" role="alert">${visible(problem.message, true)}${problem.hint && html`<span>${visible(problem.hint)}</span>`}</p>`;
}

/** @param {{title: string, above?: View, children?: View}} props */
export function Heading({ title, above, children }) {
  useLayoutEffect(() => void (document.title = `${visible(title)} · Millrace`), [title]);
  return html`<div class="heading"><div>${above}<h1 tabindex="-1">${visible(title)}</h1></div><div class="tools">${children}</div></div>`;
}

/** @param {{label: string, value: View, note?: View}} props */
export function Figure({ label, value, note }) {
  return html`<div class="figure"><span>${label}</span><strong>${value}</strong>${note && html`<span>${note}</span>`}</div>`;
}

/** @param {string} level good, warn, bad, or "" @param {View} text */
export const badge = (level, text) => html`<span class=${`badge ${level}`}>${text}</span>`;

/** @type {Record<string, string>} */
const trendLevels = { caught_up: "good", keeping_up: "good", catching_up: "", steady: "warn", stalled: "warn", falling_behind: "bad" };

/** @param {Progress | null} progress */
export const verdict = (progress) => (progress?.verdict ? badge(trendLevels[progress.trend], progress.verdict) : null);

/** @param {string} name */
export const topicLink = (name) => html`<a href=${link("topic", { topic: name })}>${visible(name)}</a>`;

/** @param {string} name */
export const groupLink = (name) => html`<a href=${link("group", { group: name })}>${visible(name) || "(no name)"}</a>`;

/** @param {Assigned[]} all */
export const assigned = (all) => all.slice(0, 10).map((t) => `${visible(t.topic)}: ${ranges(t.partitions)}`).join("; ") + (all.length > 10 ? "; …" : "");

/** Shows a local time, and UTC on hover. @param {Int} at ms since 1970, or a time of RFC 3339 @param {boolean} [precise] */
export function time(at, precise) {
  const date = new Date(at);
  if (!(date.getTime() >= 0)) return String(at);
  return html`<time datetime=${date.toISOString()} title=${date.toISOString()}>${clock(date, precise)}</time>`;
}

/**
 * @template T
 * @typedef {{title: string, cell: (row: T) => View, kind?: string, sort?: string}} Column
 * kind is a class of the style sheet. sort is the value of the parameter sort; names ascend, and numbers descend.
 */

/**
 * @template T
 * @param {string} label @param {List<T> | undefined} list @param {Column<T>[]} columns
 * @param {View} empty is shown without rows @param {string} [sort]
 */
export function table(label, list, columns, empty, sort = "") {
  if (!list) return html`<p class="empty">Loading…</p>`;
  if (!list.rows.length) return list.problem ? html`<${Alert} problem=${list.problem} />` : html`<p class="empty">${empty}</p>`;
  /** @param {Column<T>} c */
  const head = (c) => html`<th scope="col" class=${c.kind} aria-sort=${c.sort === sort ? (sort ? "descending" : "ascending") : undefined}>
    ${c.sort === undefined ? c.title : html`<button onClick=${() => change({ sort: c.sort ?? "" }, true)}>${c.title}</button>`}</th>`;
  return html`<${Alert} problem=${list.problem} />
    <div class="table" role="region" aria-label=${label} tabindex="0"><table>
      <thead><tr>${columns.map(head)}</tr></thead>
      <tbody>${list.rows.map((row) => html`<tr>${columns.map((c) => html`<td class=${c.kind}>${c.cell(row)}</td>`)}</tr>`)}</tbody>
    </table></div>
    ${list.more > 0 && html`<p class="note">${count(list.more)} more are not shown.</p>`}`;
}

/** @template T @param {T[]} rows @param {number} [limit] @returns {List<T>} */
export const listOf = (rows, limit = Infinity) => ({ rows: rows.slice(0, limit), more: Math.max(rows.length - limit, 0), problem: null });

/** A field that filters a list while the user types. @param {{label: string, value?: string}} props */
export function Filter({ label, value }) {
  /** @param {{currentTarget: HTMLInputElement}} event */
  const typed = (event) => change({ filter: event.currentTarget.value }, true);
  return html`<input type="search" aria-label=${label} placeholder=${label} defaultValue=${value ?? ""} onInput=${typed} />`;
}

/** @param {{label: string, page: string, params: Params, name: string, tabs: [string, string][]}} props */
export function Tabs({ label, page, params, name, tabs }) {
  return html`<nav class="tabs" aria-label=${label}>${tabs.map(([value, title]) =>
    html`<a href=${link(page, { ...params, [name]: value })} aria-current=${(params[name] ?? "") === value ? "true" : undefined}>${title}</a>`)}</nav>`;
}

/** A modal dialog. The browser keeps the focus in it, and Escape closes it. @param {{title: string, onClose: () => void, children?: View}} props */
export function Dialog({ title, onClose, children }) {
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null));
  useLayoutEffect(() => {
    const opener = document.activeElement;
    dialog.current?.showModal();
    dialog.current?.querySelector("form")?.querySelector(/** @type {"input"} */ ("input, select, textarea"))?.focus();
    return () => void setTimeout(() => opener instanceof HTMLElement && !document.querySelector("dialog") && opener.focus());
  }, []);
  return html`<dialog ref=${dialog} aria-label=${title} onClose=${onClose}>
    <div class="title"><h2>${title}</h2><button onClick=${onClose}>Close</button></div>${children}</dialog>`;
}

/** Returns the submit handler of a form. @param {(fields: Params) => unknown} use */
export const submit = (use) => (/** @type {SubmitEvent} */ event) => {
  event.preventDefault();
  use(/** @type {Params} */ (Object.fromEntries(new FormData(/** @type {HTMLFormElement} */ (event.currentTarget)))));
};
