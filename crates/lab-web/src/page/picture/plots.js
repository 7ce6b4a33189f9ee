// Line charts of the last two minutes of the lab's metrics.

import { html, nothing, svg } from "lit-html";

import { hue, selectable, watchedLook } from "./parts.js";

/** @import { Chart, Context } from "./types.js" */

/** @param {Context} context */
export function plotsView(context) {
  const plots = context.charts.map((chart) =>
    selectable(context, { kind: "plot", name: chart.title }, { look: `pic-plot ${watchedLook(context, `plot ${chart.title}`)}` }, chartView(chart)));
  return plots.length > 0 ? html`<div class="pic-plots">${plots}</div>` : nothing;
}

/** @param {Chart} chart */
function chartView({ title, unit, riddle, error, series }) {
  const values = series.flatMap((line) => line.values).filter((value) => value !== null);
  if (values.length === 0) {
    const why = riddle ? `Hidden until you solve “${riddle}”.` : (error ?? "No samples yet.");
    return html`<b>${title}</b> <span class="pic-kind">${why}</span>`;
  }

  const top = roundUp(Math.max(...values));
  const bottom = Math.min(0, ...values);
  const latest = series.map((line, index) => html`<span style=${hue(index)}>${line.name} ${format(line.values.at(-1), unit)}</span> `);

  return html`
    <span class="pic-legend"><b>${title}</b> ${latest}</span>
    <span class="pic-chart" aria-hidden="true">
      <span class="pic-axis"><span>${format(top, unit)}</span><span>${bottom}</span></span>
      <svg viewBox="0 0 100 100" preserveAspectRatio="none">
        ${series.map((line, index) => svg`<path style=${hue(index)} d=${path(line.values, bottom, top)} />`)}
      </svg>
    </span>
    <span class="pic-time" aria-hidden="true"><span>2 min ago</span><span>now</span></span>`;
}

/**
 * Returns the next of 1, 2, 5, 10 and so on, so that the scale rarely changes.
 * @param {number} value
 */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value > 0 ? value : 1));
  const factor = [1, 2, 5].find((candidate) => candidate * power >= value) ?? 10;
  return Number((factor * power).toPrecision(1));
}

/**
 * @param {number | null | undefined} value
 * @param {string} unit
 */
function format(value, unit) {
  if (typeof value !== "number") {
    return "–";
  }
  return unit === "s" && value < 1 ? `${Math.round(value * 1000)} ms` : `${value} ${unit}`;
}

/**
 * Returns an SVG path that is interrupted where samples are missing.
 * @param {(number | null)[]} values
 * @param {number} bottom
 * @param {number} top
 */
function path(values, bottom, top) {
  const segments = values.map((value, index) => {
    if (value === null) {
      return "";
    }
    const point = `${(100 * index) / (values.length - 1)} ${(100 * (top - value)) / (top - bottom)}`;
    return typeof values[index - 1] === "number" ? `L${point}` : `M${point}h0`;
  });
  return segments.join("");
}
