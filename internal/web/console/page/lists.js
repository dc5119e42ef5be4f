// The pages of transactions, and of users and permissions.
import { usePoll } from "./api.js";
import { duration, visible } from "./format.js";
import { Alert, Filter, Heading, assigned, badge, html, none, table } from "./parts.js";

/** @type {Record<string, string>} */
const stateLevels = { Hanging: "bad", Ongoing: "warn", CompleteCommit: "good" };

/** @param {{params: Params}} props */
export function TransactionsPage({ params }) {
  const { data, problem } = /** @type {ReturnType<typeof usePoll<List<Transaction>>>} */ (usePoll("transactions", params, 5000));
  return html`
    <${Heading} title="Transactions"><${Filter} label="Filter transactional ids" value=${params.filter} /><//>
    <${Alert} problem=${problem} />
    ${(data || !problem) && table("Transactions", data, [
      { title: "Transactional id", kind: "name", cell: (t) => visible(t.transactional_id) || none },
      { title: "State", cell: (t) => badge(stateLevels[t.state] ?? "", t.state) },
      { title: "Open for", kind: "number", cell: (t) => (t.age_ms === null ? none : duration(t.age_ms * 1e6)) },
      { title: "Producer", kind: "number", cell: (t) => `${t.producer_id}/${t.producer_epoch}` },
      { title: "Coordinator", kind: "number", cell: (t) => t.coordinator ?? none },
      { title: "Partitions", kind: "name", cell: (t) => assigned(t.partitions ?? []) || none },
    ], "There is no transactional producer that you may see.")}
    ${data?.rows.some((t) => t.state === "Hanging") && html`<p class="note">A hanging transaction stops readers of committed records. <code>millrace txn abort</code> ends it.</p>`}`;
}

/** @param {{params: Params}} props */
export function AccessPage({ params }) {
  const { data, problem } = /** @type {ReturnType<typeof usePoll<Access>>} */ (usePoll("access", params, 5000));
  /** @param {string} title @param {List<string[]>} list @param {string[]} columns @param {View} empty */
  const section = (title, list, columns, empty) => html`<h2>${title}</h2>
    ${table(title, list, columns.map((name, i) => ({ title: name, cell: (row) => (name === "Permission" ? badge(row[i] === "allow" ? "good" : "bad", row[i]) : visible(row[i])) })),
      params.filter ? "Nothing matches." : empty)}`;
  return html`
    <${Heading} title="Users and permissions"><${Filter} label="Filter by user or resource" value=${params.filter} /><//>
    <${Alert} problem=${problem} />
    ${data && html`
      ${section("Users", data.users, ["Name", "Mechanisms"], html`There is no SCRAM user. <code>millrace user</code> manages them.`)}
      ${section("Permissions", data.acls, ["Principal", "Permission", "Operation", "Resource", "Name", "Pattern", "Host"],
        data.authorizer ? html`There is no ACL. <code>millrace acl</code> manages them.` : "The cluster has no authorizer, so every client may do everything.")}
      ${section("Quotas", data.quotas, ["Client", "Quota", "Limit"], html`There is no quota. <code>millrace quota</code> manages them.`)}`}`;
}
