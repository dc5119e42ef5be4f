// The moving parts of the picture: the flows between its cards, and partitions that change their place.
import { useLayoutEffect, useRef, useState } from "./lib/hooks.js";
import { html } from "./parts.js";

/** @typedef {{from: string, to: string, active: boolean}} Flow The ends are values of the attribute data-card. */

/** Draws curves between the cards of its parent. @param {{flows: Flow[]}} props */
export function Flows({ flows }) {
  const svg = useRef(/** @type {SVGElement | null} */ (null));
  const [curves, setCurves] = useState(/** @type {{d: string, active: boolean}[]} */ ([]));
  useLayoutEffect(() => {
    const picture = svg.current?.parentElement;
    if (!picture) return;
    const measure = () => {
      const origin = picture.getBoundingClientRect();
      const cards = new Map([...picture.querySelectorAll("[data-card]")].map((card) => [card.getAttribute("data-card"), card.getBoundingClientRect()]));
      setCurves(flows.flatMap(({ from, to, active }) => {
        const [a, b] = [cards.get(from), cards.get(to)];
        if (!a || !b) return [];
        const [x1, y1] = [a.right - origin.left, a.top + a.height / 2 - origin.top];
        const [x2, y2] = [b.left - origin.left, b.top + b.height / 2 - origin.top];
        return [{ d: `M${x1} ${y1}C${(x1 + x2) / 2} ${y1} ${(x1 + x2) / 2} ${y2} ${x2} ${y2}`, active }];
      }));
    };
    const sizes = new ResizeObserver(measure); // also calls it once now
    sizes.observe(picture);
    return () => sizes.disconnect();
  }, [flows]);
  return html`<svg class="flows" ref=${svg} aria-hidden="true">
    ${curves.map(({ d, active }) => html`<path d=${d} />${active && html`<path class="active" d=${d} />`}`)}</svg>`;
}

/**
 * Lets each element with the attribute data-moves glide from its last place, when it appears at another owner.
 * @param {{current: HTMLElement | null}} picture
 */
export function useMoves(picture) {
  const places = useRef(/** @type {Map<string, {owner?: string, x: number, y: number, seen: number}>} */ (new Map()));
  useLayoutEffect(() => {
    if (!picture.current || matchMedia("(prefers-reduced-motion: reduce)").matches) return;
    const now = Date.now();
    for (const chip of /** @type {NodeListOf<HTMLElement>} */ (picture.current.querySelectorAll("[data-moves]"))) {
      const { moves = "", owner } = chip.dataset;
      const [was, x, y] = [places.current.get(moves), chip.offsetLeft, chip.offsetTop];
      if (was && was.owner !== owner) {
        chip.animate([{ transform: `translate(${was.x - x}px, ${was.y - y}px) scale(1.3)` }, { transform: "scale(1.3)", offset: 0.8 }, { transform: "none" }],
          { duration: 900, easing: "ease-in-out" });
      }
      places.current.set(moves, { owner, x, y, seen: now });
    }
    // A partition may have no owner for some seconds.
    for (const [key, place] of places.current) if (now - place.seen > 60_000) places.current.delete(key);
  });
}
