// A line chart over time.
import { useEffect, useRef } from "./lib/hooks.js";
import uPlot from "./lib/uplot.js";
import { clock } from "./format.js";
import { html } from "./parts.js";

/** @typedef {{label: string, points: [ms: number, value: number][]}} Line */

/** @param {{label: string, lines: Line[], format: (value: number) => string, logarithmic?: boolean}} props */
export function Chart({ label, lines, format, logarithmic }) {
  const box = useRef(/** @type {HTMLDivElement | null} */ (null));
  const plot = useRef(/** @type {uPlot | null} */ (null));
  const names = JSON.stringify(lines.map((line) => line.label));
  useEffect(() => {
    const parent = box.current;
    if (!parent) return;
    // A canvas cannot use the variables of the style sheet, so an element resolves them.
    const color = (/** @type {string} */ name) => () => {
      parent.style.outlineColor = `var(--${name})`;
      return getComputedStyle(parent).outlineColor;
    };
    const axis = { stroke: color("dim"), grid: { stroke: color("line"), width: 1 }, ticks: { show: false }, font: "12px system-ui, sans-serif" };
    const chart = new uPlot({
      width: parent.clientWidth, height: 220, ms: 1, cursor: { drag: { x: false, y: false }, y: false },
      scales: { y: logarithmic ? { distr: 3 } : { range: (_, __, most) => [0, Math.max(most * 1.1, 4)] } },
      axes: [
        { ...axis, space: 90, values: (_, times) => times.map((at) => clock(new Date(at))) },
        { ...axis, size: 64, ...(logarithmic && { filter: (_, all) => all.map((v) => (Number.isInteger(Math.log10(v)) ? v : null)) }), values: (_, all) => all.map((v) => (v === null ? "" : format(v))) },
      ],
      series: [{ label: "Time", value: (_, at) => (at ? clock(new Date(at)) : "–") }, ...lines.map((line, i) => ({
        label: line.label, stroke: color(`hue-${i % 6}`), width: 2, spanGaps: true,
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
  }, [names]);
  useEffect(() => {
    const times = [...new Set(lines.flatMap((line) => line.points.map(([at]) => at)))].sort((a, b) => a - b);
    const values = lines.map((line) => new Map(line.points)).map((byTime) => times.map((at) => byTime.get(at) ?? null));
    plot.current?.setData([times, ...values]);
    const last = times.at(-1);
    if (last) plot.current?.setScale("x", { min: Math.min(times[0], last - 60_000), max: last });
  }, [lines]);
  return html`<div class="chart" ref=${box} role="img" aria-label=${label}></div>`;
}
