// The frame of the console: login, navigation and colour scheme.
import { render } from "./lib/preact.js";
import { useEffect, useRef, useState } from "./lib/hooks.js";
import { currentView, link, post, server, useAction, usePoll } from "./api.js";
import { ClientsPage } from "./clients.js";
import { EventsPage } from "./events.js";
import { visible } from "./format.js";
import { GroupPage, GroupsPage } from "./groups.js";
import { LatencyPage } from "./latency.js";
import { AccessPage, TransactionsPage } from "./lists.js";
import { OverviewPage } from "./overview.js";
import { Alert, Heading, badge, html, submit } from "./parts.js";
import { SchemaPage, SchemasPage } from "./schemas.js";
import { TopicPage, TopicsPage } from "./topics.js";

const pages = new Map(/** @type {[string, (props: {params: Params}) => View][]} */ ([
  ["", OverviewPage], ["topics", TopicsPage], ["topic", TopicPage], ["groups", GroupsPage], ["group", GroupPage],
  ["events", EventsPage],
  ["latency", LatencyPage], ["clients", ClientsPage], ["transactions", TransactionsPage], ["access", AccessPage], ["schemas", SchemasPage], ["schema", SchemaPage],
]));
const menu = [["", "Overview"], ["topics", "Topics"], ["groups", "Groups"], ["schemas", "Schemas"], ["latency", "Latency"], ["clients", "Clients"],
  ["events", "Events"], ["transactions", "Transactions"], ["access", "Users"]];

const focusHeading = () => document.querySelector("h1")?.focus({ preventScroll: true });

function App() {
  const { data: session, problem, reload } = /** @type {ReturnType<typeof usePoll<Session>>} */ (usePoll("session", {}, 0));
  const [{ page, params }, setView] = useState(currentView);
  useEffect(() => {
    addEventListener("hashchange", () => setView(currentView()));
    addEventListener("loggedout", reload);
  }, []);
  const subject = JSON.stringify([page, params.topic, params.group, params.subject]);
  const shown = useRef(subject);
  useEffect(() => {
    if (shown.current === subject) return;
    shown.current = subject;
    scrollTo(0, 0);
    if (!document.querySelector("dialog")) focusHeading();
  }, [subject]);
  const inside = session && !session.needs_login;
  server.schemas = Boolean(session?.schemas);
  return html`
    <header>
      <button class="skip" onClick=${focusHeading}>Skip to the content</button>
      <a class="brand" href=${link("")}><img src="console/icon.svg" alt="" width="26" height="26" />Millrace</a>
      ${inside && html`<nav aria-label="Pages">${menu.filter(([name]) => name !== "schemas" || server.schemas).map(([name, title]) =>
        html`<a href=${link(name)} aria-current=${name === page || name === `${page}s` ? "page" : undefined}>${title}</a>`)}</nav>`}
      <div class="tools">
        ${server.demo && badge("", "demo")}
        ${session?.user && html`<span>${visible(session.user)}</span><button class="small" onClick=${() => post("logout", {}).finally(reload)}>Log out</button>`}
        <button class="small" onClick=${switchScheme}>Light / dark</button>
      </div>
    </header>
    <main>
      <${Alert} problem=${problem} />
      ${inside && html`<${pages.get(page) ?? OverviewPage} key=${subject} params=${params} />`}
      ${session?.needs_login && html`<${Login} onDone=${reload} />`}
    </main>
    ${inside && html`<footer>Millrace ${session.version}, shown by node ${session.node} · <a href="console/lib/LICENSES.txt">Licences</a></footer>`}`;
}

/** @param {{onDone: () => void}} props */
function Login({ onDone }) {
  const action = useAction();
  return html`<form class="panel stack login" onSubmit=${submit((fields) => action.run(() => post("login", fields).then(onDone)))}>
    <${Heading} title="Log in" />
    <p class="dim">Use the name and the password of a Kafka user of this cluster. The console has the rights of that user.</p>
    <label>User<input name="user" autocomplete="username" required autofocus /></label>
    <label>Password<input name="password" type="password" autocomplete="current-password" required /></label>
    <${Alert} problem=${action.problem} /><button class="primary" disabled=${action.busy}>Log in</button>
  </form>`;
}

const root = document.documentElement;
function switchScheme() {
  const dark = root.style.colorScheme ? root.style.colorScheme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.style.colorScheme = dark ? "light" : "dark";
  dispatchEvent(new Event("schemechange"));
  try {
    localStorage.setItem("millrace-scheme", root.style.colorScheme);
  } catch {
    // The browser forbids storage, so the choice lasts until the page is closed.
  }
}
try {
  root.style.colorScheme = localStorage.getItem("millrace-scheme") ?? "";
} catch {
  // The scheme of the system applies.
}
render(html`<${App} />`, document.body);
