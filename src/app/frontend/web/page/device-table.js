// The table of devices, with its counts, its filter and its pages. Only the node's page has this part.
import { approvalOf, menuButton } from "./device-actions.js";
import { $, button, el, fill, fillElement, reveal, write } from "./dom.js";
import { STATES, age, counted, fleet, kindOf, statusOf } from "./fleet.js";
import { sparkline } from "./plot.js";
import { pointsOf, valuesOf } from "./readings.js";
import { emit, on } from "./state.js";

/** @import { Device } from "./fleet.js" */
/** @import { Value } from "./readings.js" */

/** Rows in the document. More would slow down a phone at each new reading. */
const PAGE_ROWS = 50;

const COLLATOR = new Intl.Collator([], { numeric: true });

/** @param {Device} device */
const allValues = ({ authors }) => authors.flatMap(valuesOf);

/** @type {Record<string, [string, (device: Device) => string | number | undefined]>} Each column's title, and the value by which it sorts. */
const COLUMNS = {
  name: ["Name", ({ name }) => name],
  status: ["Status", ({ state, entry }) => 2 * STATES.indexOf(state) + Number(!entry.faults.length)],
  path: ["Path", ({ entry }) => entry.path],
  version: ["Version", ({ entry }) => entry.version || undefined],
  backlog: ["Backlog", ({ entry }) => entry.backlog],
  faults: ["Faults", ({ entry }) => entry.faults.length],
  values: ["Last values", (device) => Math.max(0, ...allValues(device).map(({ takenMs }) => takenMs))],
};
/** The columns that first sort in descending order, so that the devices with trouble come first. */
const DESCENDING_FIRST = ["backlog", "faults"];
/** What the head counts. The filter `is:WORD` selects the same devices. */
const COUNTED = ["online", "offline", "silent", "waiting", "faulty"];

const order = { column: "status", isDescending: false };
/** @type {Device[]} All devices, in the chosen order. */
let sorted = [];
/** The counts at the last sort. A new reading moves a row only if it changes a count. */
let sortedCounts = "";
/** The index of the first row in the document, among those that pass the filter. */
let first = 0;

/** @type {(device: Device, word: string) => boolean} */
const is = ({ state, entry }, word) => (word === "faulty" ? entry.faults.length > 0 : state === word);

/** Sorts the devices by the chosen column, and then by name. Those without a value in that column come last. */
function sort() {
  const sign = order.isDescending ? -1 : 1;
  const compare = (a, b) => {
    if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined);
    return sign * (typeof a === "string" ? COLLATOR.compare(a, b) : a - b);
  };
  sorted = [...fleet.devices.values()].map((device) => ({ device, by: COLUMNS[order.column][1](device) }))
    .sort((a, b) => compare(a.by, b.by) || COLLATOR.compare(a.device.name, b.device.name))
    .map(({ device }) => device);
}

/** @param {Device} device */
const backlogOf = ({ entry }) => (entry.backlog >= 0 ? counted(entry.backlog) : "");

/**
 * Whether a device's row has each word. The ages of values do not count, since rows would come and go with each second.
 * @param {Device} device
 * @param {string[]} words In lower case.
 */
function matches(device, words) {
  const { name, about, entry: { path, version, faults, reason } } = device;
  const values = allValues(device).flatMap(({ name, text }) => [name, text]);
  const text = [name, about, ...statusOf(device), path, version, backlogOf(device), ...faults.map(kindOf), reason, ...values].join(" ").toLowerCase();
  return words.every((word) => (word.startsWith("is:") ? is(device, word.slice(3)) : text.includes(word)));
}

/** @param {Device} device */
export function statusLines(device) {
  const [word, details] = statusOf(device);
  return [el(`span.dot.is-${word}${device.entry.overdue ? ".overdue" : ""}`, word), " ", details && el("bdi.soft", details)];
}

/** @type {(value: Value, isLate: boolean) => HTMLElement} */
const readingOf = (value, isLate) => el("div.reading", el("span.soft", el("bdi", value.name)), " ", el("b", el("bdi", value.text)), " ",
  sparkline(pointsOf(value)), el(isLate ? "time.problem" : "time.soft", { title: new Date(value.takenMs).toLocaleString() }, age(value.takenMs)));

/** @param {Device} device */
function cellsOf(device) {
  const { entry, name, about, late } = device;
  const { peerId, path, version, faults, waiting } = entry;
  return [
    el("th", { scope: "row" }, button(peerId, () => emit("open_device", { peerId }), el("bdi", name)), " ", el("bdi.soft", about)),
    el("td.status", ...statusLines(device)),
    el("td.path", path),
    el("td.version", version && el("bdi", version)),
    el("td.backlog", backlogOf(device)),
    el("td.faults", ...faults.map((fault) => el("p.problem", kindOf(fault)))),
    el("td.values", waiting && approvalOf(device), ...allValues(device).map((value) => readingOf(value, late.includes(value)))),
    el("td.actions", menuButton(device)),
  ];
}

/**
 * Draws the rows cell by cell, so that a new reading does not take a click or a selection away from the rest of its row.
 * @param {Device[]} devices
 */
function drawRows(devices) {
  const body = $("device-rows");
  const focused = body.querySelector(":focus")?.dataset.key;
  for (const [at, device] of devices.entries()) fillElement(body.rows[at] || body.insertRow(), cellsOf(device));
  while (body.rows.length > devices.length) body.deleteRow(-1);
  if (focused) [...body.querySelectorAll("button")].find((node) => node.dataset.key === focused)?.focus({ preventScroll: true });
}

/**
 * Draws the counts as buttons that filter, and returns the counts.
 * @param {string} filter
 */
function drawCounts(filter) {
  const devices = [...fleet.devices.values()];
  const counts = COUNTED.map((word) => devices.filter((device) => is(device, word)).length);
  fill("device-sum", fleet.doubt || !fleet.listedMs ? [] : COUNTED.map((word, i) => {
    const isChosen = filter === "is:" + word;
    const text = `${counted(counts[i])} ${word === "faulty" ? "with faults" : word}`;
    return button(word, () => emit("filter_devices", { filter: isChosen ? "" : "is:" + word }), { ariaPressed: isChosen },
      el(counts[i] ? "span.dot.is-" + word : "span.soft", text));
  }));
  return counts.join();
}

/**
 * Draws the table, and returns the devices on its page.
 * @param {string} filter
 */
export function drawTable(filter) {
  if ($("device-filter").value !== filter) $("device-filter").value = filter;
  const counts = drawCounts(filter);
  if (counts !== sortedCounts) sort();
  sortedCounts = counts;
  const passing = filter ? sorted.filter((device) => matches(device, filter.toLowerCase().split(/\s+/))) : sorted;
  if (first >= passing.length) first = 0;
  const shown = passing.slice(first, first + PAGE_ROWS);
  drawRows(shown);
  const hasPages = passing.length > PAGE_ROWS;
  const range = hasPages ? `${counted(first + 1)} to ${counted(first + shown.length)} of ` : "";
  write("device-range", fleet.listedMs ? `${range}${counted(passing.length)} device${passing.length === 1 ? "" : "s"}` : "");
  // A disabled button would lose the focus.
  $("devices-back").ariaDisabled = first === 0;
  $("devices-on").ariaDisabled = first + PAGE_ROWS >= passing.length;
  reveal({ "devices-back": hasPages, "devices-on": hasPages });
  for (const head of $("device-heads").querySelectorAll("th")) {
    head.ariaSort = head.dataset.column !== order.column ? null : order.isDescending ? "descending" : "ascending";
  }
  return shown;
}

/** @param {number} index The first row to show. */
function showFrom(index) {
  first = index;
  emit("fleet");
  $("device-list").scrollTop = 0;
}

/** @param {string} column */
function headOf(column) {
  const head = el("th", button(column, () => {
    order.isDescending = column === order.column ? !order.isDescending : DESCENDING_FIRST.includes(column);
    order.column = column;
    showFrom(0);
  }, COLUMNS[column][0]));
  head.dataset.column = column;
  return head;
}

/** @type {(id: string, text: string, step: number) => HTMLElement} */
const pageButton = (id, text, step) => button(id, () => $(id).ariaDisabled === "true" || showFrom(first + step), text, { id, hidden: true });

export const table = el("div", { id: "device-table" },
  el("div", { id: "device-tools" },
    el("input", {
      id: "device-filter", type: "search", ariaLabel: "Filter the devices", placeholder: "Filter", autocomplete: "off", autocapitalize: "off", spellcheck: false,
      oninput: () => emit("filter_devices", { filter: $("device-filter").value, isTyped: true }),
    }),
    el("div.chips", { id: "device-sum" })),
  el("div.body", { id: "device-list" }, el("table", { ariaLabel: "Devices" },
    el("thead", el("tr", { id: "device-heads" }, ...Object.keys(COLUMNS).map(headOf), el("th.actions", el("span.vh", "Actions")))),
    el("tbody", { id: "device-rows" }))),
  el("div.row", { id: "device-pages" }, el("p.soft.lines", { id: "device-range", role: "status" }),
    pageButton("devices-back", "Previous", -PAGE_ROWS), pageButton("devices-on", "Next", PAGE_ROWS)));

on("fleet", () => (sortedCounts = ""));
on("filter_devices", () => (first = 0));
