// One record: its whole content, and the form that sends one.
import { useState } from "./lib/hooks.js";
import { post, urlOf, useAction, usePoll } from "./api.js";
import { bytes, count, jsonTokens, visible } from "./format.js";
import { Alert, Dialog, badge, html, listOf, submit, table, time } from "./parts.js";

/** Shows bytes on one line. Null and empty differ. @param {Bytes | null} b */
export function preview(b) {
  if (!b?.size) return html`<em class="dim">${b ? "empty" : "null"}</em>`;
  return b.binary ? html`${badge("", "binary")} ${b.text.slice(0, 96).replace(/../g, "$& ")}` : visible(b.text);
}

/** @param {string} hex */
function hexDump(hex) {
  return (hex.match(/.{1,32}/g) ?? []).map((line, i) => {
    const pairs = line.match(/../g) ?? [];
    const letters = pairs.map((pair) => parseInt(pair, 16)).map((code) => (code >= 32 && code < 127 ? String.fromCharCode(code) : "."));
    return `${(i * 16).toString(16).padStart(4, "0")}  ${pairs.join(" ").padEnd(47)}  ${letters.join("")}`;
  }).join("\n");
}

/** The largest number of tokens that get a colour. Each one is an element. */
const colouredTokens = 5000;

/** @param {Bytes} b */
function content(b) {
  if (b.binary) return hexDump(b.text);
  const tokens = jsonTokens(b.text);
  if (!tokens) return visible(b.text, true);
  return tokens.length > colouredTokens ? tokens.map((t) => t.text).join("") : tokens.map((t) => (t.kind ? html`<span class=${t.kind}>${t.text}</span>` : t.text));
}

/** @param {string} title @param {Bytes | null} b @param {Params} place */
function part(title, b, place) {
  return html`<div class="title"><h3>${title}</h3>
      ${b?.size ? html`<span class="dim">${bytes(b.size)}${b.cut && ", of which the beginning is shown"}</span>
        <a class="buttons" download href=${urlOf("download", { ...place, part: title.toLowerCase() })}>Download ${title.toLowerCase()}</a>` : preview(b)}</div>
    ${b?.size ? html`<pre class=${b.binary ? "hex" : ""} tabindex="0">${content(b)}</pre>` : null}`;
}

/** Reports whether the form can hold a record without changing it. @param {Row} row */
function canCopy(row) {
  const headers = row.headers ?? [];
  const isText = (/** @type {Bytes | null} */ b) => !b?.binary && !b?.cut && !b?.text.includes("\r");
  return isText(row.value) && isText(row.key) && !row.key?.text.includes("\n") && headers.length === row.header_count &&
    headers.every((h) => h.value && isText(h.key) && isText(h.value) && !/[=\n]/.test(h.key.text) && !h.value.text.includes("\n"));
}

/** @param {{topic: string, place: string, onClose: () => void, onCopy: (row: Row) => void}} props */
export function RecordDialog({ topic, place, onClose, onCopy }) {
  const [partition, offset = ""] = place.split(":");
  const at = { topic, partition, offset };
  const { data: row, problem } = /** @type {ReturnType<typeof usePoll<Row>>} */ (usePoll("record", at, 0));
  return html`<${Dialog} title=${visible(`${topic}-${partition}, offset ${offset}`)} onClose=${onClose}>
    <${Alert} problem=${problem} />
    ${row && html`<div class="stack">
      <p class="facts">${time(row.timestamp, true)}<span>timestamp ${row.timestamp}</span>${row.state && badge("warn", row.state)}</p>
      ${part("Key", row.key, at)}${part("Value", row.value, at)}
      ${row.headers && table("Headers", { ...listOf(row.headers), more: row.header_count - row.headers.length }, [
        { title: "Header", kind: "name", cell: (h) => preview(h.key) },
        { title: "Value", kind: "name", cell: (h) => html`${preview(h.value)}${h.value?.cut && "…"}` },
      ], "")}
      ${canCopy(row) && html`<button onClick=${() => onCopy(row)}>Send one like this</button>`}
    </div>`}<//>`;
}

/** @param {{topic: string, draft: Partial<Row>, onClose: () => void, onSent: () => void}} props */
export function SendDialog({ topic, draft, onClose, onSent }) {
  const action = useAction();
  const [result, setResult] = useState("");
  const send = submit(({ key, value, tombstone, headers, partition }) => action.run(async () => {
    setResult("");
    /** @type {{partition: number, offset: Int}} */
    const sent = await post("send", {
      topic, key: key || null, value: tombstone ? null : value, partition: partition ? Number(partition) : null,
      headers: headers.split("\n").filter(Boolean).map((line) => ({ key: line.split("=", 1)[0], value: line.split("=").slice(1).join("=") })),
    });
    setResult(`Written to partition ${sent.partition} at offset ${count(sent.offset)}.`);
    onSent();
  }));
  return html`<${Dialog} title=${`Send a record to ${visible(topic)}`} onClose=${onClose}><form class="stack" onSubmit=${send}>
    <label>Key<input name="key" defaultValue=${draft.key?.text} placeholder="none" /></label>
    <label>Value<textarea name="value" rows="6" spellcheck=${false} defaultValue=${draft.value?.text}></textarea></label>
    <label class="check"><input type="checkbox" name="tombstone" defaultChecked=${draft.value === null} />Send a null value, which deletes the key in a compacted topic</label>
    <label>Headers<textarea name="headers" rows="2" placeholder="name=value, one on each line"
      defaultValue=${draft.headers?.map((h) => `${h.key.text}=${h.value?.text}`).join("\n")}></textarea></label>
    <label>Partition<input name="partition" type="number" min="0" placeholder="by the key" /></label>
    <${Alert} problem=${action.problem} />
    <div class="tools"><button class="primary" disabled=${action.busy}>Send</button><span role="status">${result}</span></div>
  </form><//>`;
}
