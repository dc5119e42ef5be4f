// The nodes with only the controller role, below the picture of the first page.
import { counted, visible } from "./format.js";
import { badge, html } from "./parts.js";

/** @param {{cards: ControllerCard[]}} props */
export function Controllers({ cards }) {
  return cards.length > 0 && html`<section class="panel"><h2>Controllers</h2><div class="controllers">${cards.map(controllerCard)}</div></section>`;
}

/** @param {ControllerCard} c */
function controllerCard(c) {
  return html`<div class=${`card controller ${c.state}`} key=${c.id}>
    <div class="title"><h3>Controller ${c.id}</h3>
      ${c.leader && badge("", "leader")}${c.state === "down" && badge("bad", "down")}${c.state === "unknown" && badge("warn", "state unknown")}</div>
    <p class="facts"><span>${visible(c.address)}</span><span>${c.votes ? "votes" : "no vote"}</span>
      ${c.state === "up" && Number(c.lag) > 0 && html`<span>${counted(Number(c.lag), "record")} behind</span>`}</p>
  </div>`;
}
