// The table of devices, with their last values. Only the node's page has this part.
import { $, batched, button, drawing, el, fillElement, iconButton, press, reveal, sentence, write } from "./dom.js";
import { short, visible } from "./names.js";
import { openPerson } from "./people.js";
import { loadOlder, loadRoom, needsOlder, valuesOf } from "./readings.js";
import { view } from "./rooms.js";
import { app, ask, on, rooms } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Author, Value } from "./readings.js" */

/**
 * A row of the table.
 * @typedef {object} Row
 * @property {Fields} device Its entry in the answer to `devices`.
 * @property {Author} author The author that its messages have.
 * @property {string} name
 * @property {string} about Its role, group, room and tags.
 * @property {string[]} faults
 * @property {string} words The text that the filter searches, in lower case.
 */

/** Rows in the document. More would slow down a phone at each new reading. */
const PAGE_ROWS = 50;
/** Ms between two drawings while readings arrive, and between two requests for the devices at least. */
const REDRAW = 1000;
const REFRESH = 2000;

const COLLATOR = new Intl.Collator([], { numeric: true });

/** @type {Record<string, (row: Row) => string | number | undefined>} The value by which each column sorts. */
const SORT_KEYS = {
  name: ({ name }) => name,
  status: ({ device }) => (device.online ? Number.MAX_SAFE_INTEGER : device.lastSeenMs || 0),
  path: ({ device }) => device.path,
  version: ({ device }) => device.version || undefined,
  backlog: ({ device }) => device.backlog,
  faults: ({ faults }) => faults.length,
  values: ({ author }) => Math.max(0, ...valuesOf(author).map(({ takenMs }) => takenMs)),
};
/** The columns that first sort in descending order, so that the devices with trouble come first. */
const DESCENDING_FIRST = ["backlog", "faults"];

const order = { column: "name", isDescending: false };
/** @type {Row[]} All rows, in the chosen order. New readings do not move a row until the next refresh. */
let rows = [];
/** @type {Row[]} The rows in the document. */
let shown = [];
/** The index of the first row in the document, among those that pass the filter. */
let first = 0;
let refreshedMs = -Infinity;
let isRefreshing = false;
let isLoading = false;

const isOpen = () => document.body.dataset.view === "devices" && !document.hidden;

/** @param {number} number */
const counted = (number) => number.toLocaleString("en");

/**
 * Returns how long ago a time was, in its largest unit.
 * @param {number} ms
 */
function age(ms) {
  const seconds = Math.max(0, Date.now() - ms) / 1000;
  if (seconds < 120) return `${Math.floor(seconds)} s ago`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min ago`;
  return seconds < 172_800 ? `${Math.floor(seconds / 3600)} h ago` : `${Math.floor(seconds / 86_400)} days ago`;
}

/** @param {Fields} device */
function faultsOf({ faults = [], overdue, waiting, reason }) {
  // In a long answer, further faults have only their kind.
  const texts = faults.map(({ kind, message }) => message || kind);
  if (overdue && !faults.some(({ kind }) => kind === "overdue")) texts.unshift("overdue");
  if (waiting && !texts.some((text) => text.includes(reason))) texts.unshift("waits for approval: " + reason);
  return texts;
}

/**
 * Returns whether a board of `warren exec` is busy or held, and for whom. The text is empty for other devices.
 * @param {Fields} device
 */
function jobOf({ online, board, busy, held, drained, caller }) {
  const suffix = drained ? ", drained" : "";
  if (held) return (caller ? `held by ${visible(caller)}` : "held") + suffix;
  if (busy) return (caller ? `busy for ${visible(caller)}` : "busy") + suffix;
  if (drained) return "drained";
  return board && online ? "free" : "";
}

/**
 * @param {Fields} device
 * @returns {Row}
 */
function rowOf(device) {
  const { room, peerId, role, group, local, waiting, path, version, tags = [] } = device;
  const isLeaf = role === "leaf" && !local;
  // A board that waits may claim the name of a leaf, but the values under that name are not its own.
  const author = isLeaf && !waiting ? { room, peerId: app.me.peerId, device: device.name } : { room, peerId };
  const isNamed = visible(device.name) && device.name !== short(peerId);
  const name = isNamed ? visible(device.name) : short(peerId);
  // A member's name may be a nickname, which anybody can take.
  const id = local ? "this node" : isNamed && !author.device && short(peerId);
  const about = [role, visible(group), id, app.me.rooms.length > 1 && room, ...tags].filter(Boolean).join(" · ");
  const faults = faultsOf(device);
  const words = [name, about, room, device.online ? "online" : "offline", jobOf(device), path, version, ...faults]
    .join(" ").toLowerCase();
  return { device, author, name, about, faults, words };
}

/** Sorts the rows by the chosen column, and then by name. Rows without a value in that column come last. */
function sort() {
  const sign = order.isDescending ? -1 : 1;
  const compare = (a, b) => {
    if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined);
    return sign * (typeof a === "string" ? COLLATOR.compare(a, b) : a - b);
  };
  rows = rows.map((row) => ({ row, by: SORT_KEYS[order.column](row) }))
    .sort((a, b) => compare(a.by, b.by) || COLLATOR.compare(a.row.name, b.row.name))
    .map(({ row }) => row);
}

/** @param {Value} value */
function plotOf({ times, numbers }) {
  if (numbers.length < 2) return;
  const low = Math.min(...numbers);
  const span = Math.max(...numbers) - low;
  const x = (ms) => 100 * (ms - times[0]) / (times[times.length - 1] - times[0]);
  const y = (number) => (span && span < Infinity ? 28 - (number - low) / span * 26 : 15);
  return drawing("plot", "100 30", ["", "M" + times.map((ms, i) => `${x(ms).toFixed(1)} ${y(numbers[i]).toFixed(1)}`).join(" ")]);
}

/** @param {Value} value */
const readingOf = (value) => el("div.reading", el("span.soft", el("bdi", value.name)), " ", el("b", el("bdi", value.text)), " ",
  plotOf(value), el("time.soft", { title: new Date(value.takenMs).toLocaleString() }, age(value.takenMs)));

/** @param {Fields} device */
function statusOf({ online, lastSeenMs, waiting }) {
  if (waiting) return el("span.down", "waiting");
  return online ? el("span.up", "online") : el("span.down", lastSeenMs ? "last seen " : "never seen", lastSeenMs && el("span", age(lastSeenMs)));
}

/** @param {Row} row */
function cellsOf({ device, author, name, about, faults }) {
  const { room, peerId, role, local, waiting } = device;
  const openActions = () => openPerson({ peerId, nick: device.name, role, room }, rooms.get(room));
  const title = el("bdi", name);
  return [
    el("th", { scope: "row" }, local || waiting ? title : button(room + peerId, openActions, title), " ", el("bdi.soft", about)),
    el("td.status", statusOf(device), jobOf(device) && el("div.soft", el("bdi", jobOf(device)))),
    el("td.path", device.path),
    el("td.version", device.version && el("bdi", device.version)),
    el("td.backlog", device.backlog >= 0 && counted(device.backlog)),
    el("td.faults", ...faults.map((text) => el("p.problem", text))),
    el("td.values", ...valuesOf(author).map(readingOf)),
  ];
}

/** Draws the rows cell by cell, so that a new reading does not take a click or a selection away from the rest of its row. */
function drawRows() {
  const body = $("device-rows");
  const focused = body.querySelector(":focus")?.dataset.key;
  for (const [at, row] of shown.entries()) fillElement(body.rows[at] || body.insertRow(), cellsOf(row));
  while (body.rows.length > shown.length) body.deleteRow(-1);
  if (focused) [...body.querySelectorAll("button")].find((node) => node.dataset.key === focused)?.focus({ preventScroll: true });
}

function draw() {
  if (!isOpen()) return;
  const words = $("device-filter").value.toLowerCase().split(/\s+/);
  const passing = rows.filter((row) => words.every((word) => row.words.includes(word)));
  if (first >= passing.length) first = 0;
  shown = passing.slice(first, first + PAGE_ROWS);
  drawRows();
  const hasPages = passing.length > PAGE_ROWS;
  const range = hasPages ? `${counted(first + 1)} to ${counted(first + shown.length)} of ` : "";
  write("device-range", `${range}${counted(passing.length)} device${passing.length === 1 ? "" : "s"}`);
  // A disabled button would lose the focus.
  $("devices-back").ariaDisabled = first === 0;
  $("devices-on").ariaDisabled = first + PAGE_ROWS >= passing.length;
  reveal({ "devices-back": hasPages, "devices-on": hasPages });
  for (const head of $("device-heads").cells) {
    head.ariaSort = head.dataset.column !== order.column ? null : order.isDescending ? "descending" : "ascending";
  }
}

/** Loads the recent values of all devices, and then older values for the rows in the document. */
async function loadValues() {
  if (isLoading) return;
  isLoading = true;
  try {
    for (const room of app.me.rooms) await loadRoom(room, rows.filter(({ device }) => device.room === room).length || 1);
    // The rows in the document may change during a search.
    while (isOpen()) {
      const row = shown.find(({ author }) => needsOlder(author));
      if (!row || !await loadOlder(row.author)) break;
    }
  } finally {
    isLoading = false;
  }
}

async function refresh() {
  if (!isOpen() || isRefreshing || !app.me.rooms || performance.now() - refreshedMs < REFRESH) return;
  isRefreshing = true;
  const answer = await ask("devices");
  isRefreshing = false;
  refreshedMs = performance.now();
  write("devices-error", answer.why ? sentence(answer.why) : "");
  if (answer.why) return;
  rows = answer.devices.map(rowOf);
  const online = rows.filter(({ device }) => device.online).length;
  write("device-sum", `${counted(online)} online · ${counted(rows.filter(({ faults }) => faults.length).length)} with faults`);
  sort();
  showFrom(first);
}

/** @param {number} index The first row to show. */
function showFrom(index) {
  first = index;
  draw();
  loadValues();
}

const HEADS = { name: "Name", status: "Status", path: "Path", version: "Version", backlog: "Backlog", faults: "Faults", values: "Last values" };
const back = iconButton("back", () => view("rooms"), "Rooms");
back.classList.add("back");
$("devices").append(
  el("div.head", back, el("div.lines", el("h2", { id: "h-devices" }, "Devices"), el("span.soft", { id: "device-sum" }))),
  el("div.row", { id: "device-tools" }, el("input", {
    id: "device-filter", type: "search", ariaLabel: "Filter the devices", placeholder: "Filter", autocomplete: "off", autocapitalize: "off", spellcheck: false,
  })),
  el("p.warning", { id: "devices-error", role: "alert" }),
  el("div.body", { id: "device-list" },
    el("table", { ariaLabel: "Devices" }, el("thead", el("tr", { id: "device-heads" })), el("tbody", { id: "device-rows" }))),
  el("div.row", { id: "device-pages" }, el("p.soft.lines", { id: "device-range", role: "status" }),
    el("button", { id: "devices-back", hidden: true }, "Previous"), el("button", { id: "devices-on", hidden: true }, "Next")),
);
for (const [column, title] of Object.entries(HEADS)) {
  const head = $("device-heads").appendChild(el("th", el("button", title)));
  head.dataset.column = column;
  head.firstChild.onclick = () => {
    const { column } = head.dataset;
    order.isDescending = column === order.column ? !order.isDescending : DESCENDING_FIRST.includes(column);
    order.column = column;
    sort();
    showFrom(0);
  };
}
for (const [id, step] of Object.entries({ "devices-back": -PAGE_ROWS, "devices-on": PAGE_ROWS })) {
  press(id, () => {
    if ($(id).ariaDisabled === "true") return;
    showFrom(first + step);
    $("device-list").scrollTop = 0;
  });
}
$("device-filter").oninput = () => showFrom(0);
on("looked view", refresh);
on("view", draw);
const drawSoon = batched(draw, REDRAW);
on("readings", drawSoon);
// The ages go on while the node does not answer.
setInterval(drawSoon, REFRESH);
