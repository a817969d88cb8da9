// Draws numbers over time: as a small line for a table, or as a plot with axes. Only the node's page has this part.
import { drawing, el } from "./dom.js";

/** @typedef {number[][]} Points Pairs of a time and a number, the oldest first. */

/** The size of a drawing in its own units. One unit across is about a pixel. */
const WIDTH = 800;
const HEIGHT = 200;
/** The least height of a scale, as a share of its numbers. Without it, a change from 7.00 to 7.01 would fill the plot. */
const LEAST_SPAN = 0.02;
/** Numbers below this get the scale of zero, because their own steps would underflow. */
const ZERO = 1e-100;
/** Steps of a scale, roughly. More labels would crowd a phone's screen. */
const STEPS = 4;
/** Characters that fit beside a plot. */
const LABEL = 7;
/** @type {("standard" | "compact")[]} A label has the first notation that fits, as 41,500 or 41.5M. */
const NOTATIONS = ["standard", "compact"];
/** A pause of this many usual intervals interrupts the line, which would otherwise show readings that nobody took. */
const PAUSE = 5;
const DAY = 86_400_000;

/**
 * Returns the least and the greatest number. There may be too many for `Math.min`.
 * @param {Points} points
 */
export const boundsOf = (points) =>
  points.reduce(([low, high], [, number]) => [Math.min(low, number), Math.max(high, number)], [Infinity, -Infinity]);

/**
 * Returns round, evenly spaced numbers that enclose the points, in ascending order.
 * @param {Points} points
 */
function scaleOf(points) {
  const [low, high] = boundsOf(points);
  const size = Math.max(-low, high);
  const margin = Math.max(0, (size < ZERO ? 1 : LEAST_SPAN * size) - (high - low)) / 2;
  const bottom = low < 0 ? low - margin : Math.max(0, low - margin);
  const rough = (high + margin - bottom) / STEPS;
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = power * ([1, 2, 5].find((factor) => factor * power >= rough) ?? 10);
  const first = Math.floor(bottom / step);
  const length = Math.ceil((high + margin) / step) - first + 1;
  // Twelve digits hide the errors of binary fractions.
  return Array.from({ length }, (_, i) => Number(((first + i) * step).toPrecision(12)));
}

/**
 * Returns the data of a path through the points. It leaves out the points that would add no pixel.
 * @param {Points} points
 * @param {number[]} scale
 * @param {number[]} period The times at the left and the right edge.
 */
function lineOf(points, scale, [fromMs, toMs], usualMs = Infinity) {
  let data = "";
  let lastMs = NaN;
  const drawn = new Set();
  for (const [ms, number] of points) {
    const x = Math.round(WIDTH * (ms - fromMs) / (toMs - fromMs));
    const y = Math.round(HEIGHT - HEIGHT * (number - scale[0]) / (scale[scale.length - 1] - scale[0]));
    const at = `${x} ${y}`;
    // A line of no length shows a lone point as a dot.
    if (!drawn.has(at)) data += ms - lastMs <= PAUSE * usualMs ? "L" + at : `M${at}h0`;
    drawn.add(at);
    lastMs = ms;
  }
  return data;
}

/**
 * Draws the trend of a value, or nothing if it has fewer than two points.
 * @param {Points} points
 */
export function sparkline(points) {
  if (points.length < 2) return;
  return drawing("plot", `${WIDTH} ${HEIGHT}`, ["", lineOf(points, scaleOf(points), [points[0][0], points[points.length - 1][0]])]);
}

/**
 * @param {string} text
 * @param {string} side
 * @param {number} share How far along its axis the label stands.
 */
function label(text, side, share) {
  const node = el("span", text);
  node.style.setProperty(side, (100 * share).toFixed(1) + "%");
  return node;
}

/**
 * Draws a plot with both axes. Screen readers skip it, so the caller has to describe it.
 * @param {Points} points At least one.
 * @param {number[]} period The times at the left and the right edge.
 * @param {number} stepMs The time between two labels.
 * @param {number} [usualMs] The usual interval of the readings, if they have one.
 */
export function plot(points, period, stepMs, usualMs) {
  const [fromMs, toMs] = period;
  const scale = scaleOf(points);
  const numbers = el("div.numbers");
  const times = el("div.times");
  let grid = "";
  for (const [i, number] of scale.entries()) {
    const share = i / (scale.length - 1);
    const texts = NOTATIONS.map((notation) => number.toLocaleString("en", { notation, maximumSignificantDigits: 6 }));
    numbers.append(label(texts.find(({ length }) => length <= LABEL) ?? number.toExponential(), "bottom", share));
    grid += `M0 ${HEIGHT * share}H${WIDTH}`;
  }
  // The labels are round in the browser's time zone.
  const zoneMs = new Date(toMs).getTimezoneOffset() * 60_000;
  for (let ms = Math.ceil((fromMs - zoneMs) / stepMs) * stepMs + zoneMs; ms <= toMs; ms += stepMs) {
    const share = (ms - fromMs) / (toMs - fromMs);
    // Noon is on the same day on both sides of a change to summer time.
    const text = stepMs < DAY ? new Date(ms).toLocaleTimeString([], { timeStyle: "short" })
      : new Date(ms + DAY / 2).toLocaleDateString([], { month: "short", day: "numeric" });
    times.append(label(text, "left", share));
    grid += `M${Math.round(WIDTH * share)} 0V${HEIGHT}`;
  }
  const paths = drawing("plot", `${WIDTH} ${HEIGHT}`, ["grid", grid], ["line", lineOf(points, scale, period, usualMs)]);
  return el("div.chart", { ariaHidden: "true" }, numbers, paths, times);
}
