// A line chart over time.
import { useEffect, useRef, useState } from "./lib/hooks.js";
import uPlot from "./lib/uplot.js";
import { clock } from "./format.js";
import { html } from "./parts.js";

/** @typedef {{label: string, points: [ms: number, value: number][]}} Line */

/** @param {{label: string, lines: Line[], format: (value: number) => string, logarithmic?: boolean}} props */
export function Chart({ label, lines, format, logarithmic }) {
  const box = useRef(/** @type {HTMLDivElement | null} */ (null));
  const plot = useRef(/** @type {uPlot | null} */ (null));
  const names = JSON.stringify(lines.map((line) => line.label));
  const [scheme, setScheme] = useState(0); // counts the changes between light and dark
  useEffect(() => {
    const stop = new AbortController();
    const changed = () => setScheme((n) => n + 1);
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", changed, { signal: stop.signal });
    addEventListener("schemechange", changed, { signal: stop.signal });
    return () => stop.abort();
  }, []);
  useEffect(() => {
    const parent = box.current;
    if (!parent) return;
    // A canvas cannot use the variables of the style sheet, so an element resolves them.
    const color = (/** @type {string} */ name) => {
      parent.style.outlineColor = `var(--${name})`;
      return getComputedStyle(parent).outlineColor;
    };
    /** @type {uPlot.Axis.Filter} */
    const filter = (_, all) => all.map((v) => (!logarithmic || Number.isInteger(Math.log10(v)) ? v : null));
    const axis = { stroke: color("dim"), ticks: { show: false }, font: "12px system-ui, sans-serif" };
    const chart = new uPlot({
      width: parent.clientWidth, height: 220, padding: [12, 30, 0, 0], ms: 1, cursor: { drag: { x: false, y: false }, y: false },
      scales: { y: logarithmic ? { distr: 3 } : { range: (_, __, most) => [0, Math.max(most * 1.1, 4)] } },
      axes: [
        { ...axis, space: 90, size: 28, grid: { show: false }, values: (_, times) => times.map((at) => clock(new Date(at))) },
        { ...axis, size: 64, filter, grid: { stroke: color("line"), width: 1, filter }, values: (_, all) => all.map((v) => (v === null ? "" : format(v))) },
      ],
      series: [{ label: "Time", value: (_, at) => (at ? clock(new Date(at)) : "–") }, ...lines.map((line, i) => ({
        label: line.label, stroke: color(`hue-${i % 6}`), width: 2, spanGaps: true, points: { size: 5, fill: color(`hue-${i % 6}`) },
        fill: lines.length === 1 ? `color-mix(in srgb, ${color("hue-0")} 10%, transparent)` : undefined,
        value: (/** @type {uPlot} */ _, /** @type {number | null} */ v) => (v === null ? "–" : format(v)),
      }))],
    }, [[], ...lines.map(() => [])], parent);
    plot.current = chart;
    const sizes = new ResizeObserver(() => chart.setSize({ width: parent.clientWidth, height: 220 }));
    sizes.observe(parent);
    return () => {
      sizes.disconnect();
      chart.destroy();
    };
  }, [names, scheme]);
  useEffect(() => {
    const times = [...new Set(lines.flatMap((line) => line.points.map(([at]) => at)))].sort((a, b) => a - b);
    const values = lines.map((line) => new Map(line.points)).map((byTime) => times.map((at) => byTime.get(at) ?? null));
    plot.current?.setData([times, ...values]);
    const last = times.at(-1);
    if (last) plot.current?.setScale("x", { min: Math.min(times[0], last - 60_000), max: last });
  }, [lines, scheme]);
  return html`<div class="chart" ref=${box} role="img" aria-label=${label}></div>`;
}
