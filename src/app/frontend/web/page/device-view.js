// The view of one device: its facts, faults and permissions, and a plot of each of its values. Only the node's page has this part.
import { approvalOf } from "./device-actions.js";
import { statusLines } from "./device-table.js";
import { button, el, fill, reveal, sentence, storedInTab, write } from "./dom.js";
import { age, counted, duration, fleet, isLeaf, kindOf, now } from "./fleet.js";
import { boundsOf, plot } from "./plot.js";
import { usualInterval, valuesOf } from "./readings.js";
import { MESSAGES, Series } from "./series.js";
import { ask, emit, on } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Device } from "./fleet.js" */
/** @import { Value } from "./readings.js" */

const MINUTE = 60_000;
const DAY = 1440 * MINUTE;
/** @type {[string, number, number][]} The ranges of time: their names, their lengths, and the time between two labels. */
const RANGES = [
  ["10 min", 10 * MINUTE, 3 * MINUTE],
  ["1 hour", 60 * MINUTE, 15 * MINUTE],
  ["24 hours", DAY, DAY / 4],
  ["7 days", 7 * DAY, 2 * DAY],
  ["30 days", 30 * DAY, 7 * DAY],
];

/**
 * The device in sight. `key` changes with its authors, `range` is the name of the user's choice, and `there` lists what this node may use there.
 * @type {{key?: string, series?: Series, range?: string, there?: Fields[]}}
 */
let opened = {};

/** Stops loading the readings of the device that was in sight. */
export function closeDevice() {
  opened.series?.stop();
  opened = {};
}

/** @param {Device} device */
async function askForPermissions({ entry }) {
  const asking = opened;
  // The node asks only members for their permissions.
  if (entry.local || isLeaf(entry)) return;
  const { access = [] } = await ask("devices", { room: entry.room, ask: true });
  asking.there = access.find(({ peerId }) => peerId === entry.peerId)?.there;
  emit("readings");
}

/** @param {Fields[]} permissions */
const permissionsOf = (permissions) =>
  permissions.map(({ right, secondsLeft }) => right + (secondsLeft ? ` (for ${duration(secondsLeft * 1000)})` : "")).join(", ") || "nothing";

/** @param {Device} device */
function factsOf(device) {
  const { peerId, path, version, backlog, local } = device.entry;
  const { here = [] } = fleet.access.find((other) => other.peerId === peerId) || {};
  return [
    ["Status", ...statusLines(device)],
    ["Path", !local && (path || "not connected")],
    ["Version", version],
    ["Backlog", backlog >= 0 && `${counted(backlog)} message${backlog === 1 ? "" : "s"}`],
    ["Rooms", device.rooms.join(", ")],
    ["It may use here", !local && permissionsOf(here)],
    ["This node may use there", opened.there && permissionsOf(opened.there)],
    ["Peer ID", el("code", peerId)],
  ].filter(([, value]) => value).map(([name, ...parts]) => el("div", el("dt", name), el("dd", ...parts)));
}

/**
 * Draws a value, with a plot if it has numbers.
 * @param {Value} value
 * @param {number[][] | undefined} all Its points, in any range of time.
 * @param {typeof RANGES[0]} range
 * @param {boolean} isLate
 */
function figureOf(value, all, [rangeName, lengthMs, stepMs], isLate) {
  const period = [now() - lengthMs, now()];
  const points = all?.filter(([ms]) => ms >= period[0]) || [];
  const usualMs = usualInterval(value);
  const [low, high] = boundsOf(points);
  const summary = points.length ? `${counted(points.length)} reading${points[1] ? "s" : ""} from ${low} to ${high}` : "No readings";
  return el("figure",
    el("figcaption", el("bdi", value.name), " ", el("b", el("bdi", value.text)), " ",
      el(isLate ? "span.problem" : "span.soft", age(value.takenMs),
        usualMs && ", usually every " + (usualMs < 1000 ? Math.round(usualMs) + " ms" : duration(usualMs)))),
    points.length && plot(points, period, stepMs, usualMs || undefined),
    (all || value.numbers.some(Number.isFinite)) && el("p.soft", `${summary} in the last ${rangeName.replace(/^1 /, "")}`));
}

/**
 * @param {Device} device
 * @param {Series} series
 */
function drawReadings({ authors, late }, series) {
  const values = authors.flatMap((author) => valuesOf(author).map((value) => ({ author, value })));
  const plotted = values.filter(({ value }) => value.numbers.some(Number.isFinite));
  // Until the user chooses, the range is the shortest one with the readings that the table has.
  const oldestMs = Math.min(...plotted.map(({ value }) => value.times[0]));
  const range = RANGES.find(([name]) => name === opened.range)
    || RANGES.find(([, lengthMs]) => now() - lengthMs <= oldestMs) || RANGES[RANGES.length - 1];
  if (plotted.length) series.reach(now() - range[1]);
  fill("device-ranges", RANGES.map((other) => button(other[0], () => {
    opened.range = other[0];
    storedInTab("range", opened.range);
    emit("fleet");
  }, other[0], { ariaPressed: other === range })));
  reveal({ "device-ranges": plotted.length });
  const progress = { loading: "Reading the history …", cut: `Only the latest ${counted(MESSAGES)} messages are shown.`, failed: "The history cannot be read." };
  write("device-progress", values.length ? progress[series.state] || "" : "No readings yet.");
  fill("device-values", values.map(({ author, value }) => figureOf(value, series.pointsOf(author, value.name), range, late.includes(value))));
}

/** @param {Device} device */
export function drawDevice(device) {
  const { entry, authors } = device;
  const key = entry.peerId + JSON.stringify(authors);
  if (key !== opened.key) {
    closeDevice();
    opened = { key, range: storedInTab("range") };
    askForPermissions(device);
  }
  fill("device-approval", [entry.waiting && approvalOf(device)]);
  fill("device-facts", factsOf(device));
  fill("device-faults", entry.faults.map((fault) => el("p.problem", el("b", sentence(kindOf(fault))), " ", fault.message && sentence(fault.message))));
  reveal({ "device-approval": entry.waiting, "device-trouble": entry.faults.length, "device-readings": !entry.waiting });
  drawReadings(device, (opened.series ||= new Series(authors)));
}

export const deviceView = el("div.body", { id: "device-view", hidden: true, tabIndex: 0, role: "group", ariaLabel: "Details" },
  el("div.box", { id: "device-approval" }),
  el("div.box", { id: "device-trouble" }, el("h3", "Faults"), el("div", { id: "device-faults" })),
  el("dl.box", { id: "device-facts" }),
  el("div.box", { id: "device-readings" },
    el("div.row.wrap", el("h3", "Readings"), el("div.chips", { id: "device-ranges", role: "group", ariaLabel: "Range of time" })),
    el("div", { id: "device-values" }),
    el("p.soft", { id: "device-progress", role: "status" })));

on("data", (message) => opened.series?.add(message));
// Readings were missed, so the history has to be read again.
on("started lagged", () => {
  opened.series?.stop();
  opened.series = undefined;
});
