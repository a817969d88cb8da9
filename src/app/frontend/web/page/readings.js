// Keeps the last values of each device, from live events and from the history. Only the node's page has this part.
import { sized } from "./dom.js";
import { ask, emit, on } from "./state.js";

/** @import { Fields } from "./backend.js" */

/**
 * The last value of one subject, or of one field of a JSON payload.
 * @typedef {object} Value
 * @property {string} name
 * @property {string} text
 * @property {number} timeMs When the message entered the room. The value with the latest such time is the last one.
 * @property {number} takenMs When the reading was taken.
 * @property {number[]} times The times of `numbers`, in ascending order.
 * @property {number[]} numbers The latest readings. Those that are no numbers are `NaN`.
 * @property {number} [usualMs] The result of `usualInterval`, until the next reading.
 */

/**
 * A member, or a leaf. A leaf has its name in `device`, and `peerId` is its hub.
 * @typedef {{room: string, peerId: string, device?: string}} Author
 */

/** Authors whose values are kept: the 4,096 leaves that a hub can have, and some members. */
const AUTHORS = 4608;
/** Values of one author, numbers of one value, and characters of a text. With `AUTHORS`, they bound the memory to about 100 MB. */
const VALUES = 16;
const POINTS = 32;
const TEXT = 160;
/** Levels of a JSON payload that are split into values. Tasmota's readings have two. */
const DEPTH = 3;
/** Messages in one request for the history, which is the node's limit, and requests in one pass over the history. */
export const PAGE = 1000;
const PAGES = 10;
/** A leaf with fewer recent readings than this for each value is worth a search of the older history. */
const FEW = 8;
/** Readings that are fewer ms apart belong to one burst, as when a script publishes a list. */
const BURST = 50;
/** Intervals that show a habit, and the share of them that has to be usual. Random events, as of a door, rarely pass this. */
const INTERVALS = 5;
const USUAL_SHARE = 0.75;
/** An interval is usual if it differs from the median by at most this share, or by at most this many ms on a busy device. */
const JITTER_SHARE = 0.25;
const JITTER = 2000;
/** A value is late after this many usual intervals, but not within these ms, which a restart of its script may take. */
const MISSED = 3;
const GRACE = 60_000;
/** Ms for which a device has to go on without a value until that value counts as retired instead of late. */
const RETIRED = 86_400_000;
/** The greatest number that is plotted. The scale of greater ones would overflow. */
const GREATEST = 1e100;
/** A decimal number, optionally with a unit, as in "21.5 °C". */
const NUMBER = /^([-+]?(?:\d+\.?\d*|\.\d+)(?:e[-+]?\d+)?)(?:\s*[%°µ]\D{0,4}|\s+\D{1,6})?$/i;

/** @type {Map<string, {values: Map<string, Value>, recent: number}>} The author that was heard last comes last. */
const authors = new Map();
/** @type {Map<string, number>} For each loaded room, the time before which its history is unread, or 0 if all of it was read. */
let unreadBefore = new Map();
/** @type {Set<string>} The keys of the leaves whose older history was searched. */
const searched = new Set();

/** @param {Author | Fields} author */
export const keyOf = ({ room, peerId, device = "" }) => `${room} ${peerId} ${device}`;

/**
 * Returns the last values of an author, by name. An empty payload has deleted its value.
 * @param {Author} author
 */
export const valuesOf = (author) => [...authors.get(keyOf(author))?.values.values() || []]
  .filter(({ text }) => text)
  .sort((a, b) => (a.name < b.name ? -1 : 1));

/**
 * Returns the times and numbers of a value's latest readings.
 * @param {Value} value
 */
export const pointsOf = ({ times, numbers }) => times.map((ms, i) => [ms, numbers[i]]).filter(([, number]) => Number.isFinite(number));

/**
 * Returns the ms between the readings of a value, or 0 if they do not come regularly.
 * @param {Value} value
 */
export function usualInterval(value) {
  if (value.usualMs !== undefined) return value.usualMs;
  const { times } = value;
  const intervals = times.slice(1).map((ms, i) => ms - times[i]).filter((ms) => ms >= BURST).sort((a, b) => a - b);
  const median = intervals[intervals.length >> 1];
  const usual = intervals.filter((ms) => Math.abs(ms - median) <= Math.max(JITTER, median * JITTER_SHARE));
  value.usualMs = intervals.length >= INTERVALS && usual.length >= intervals.length * USUAL_SHARE ? median : 0;
  return value.usualMs;
}

/** @type {(ageMs: number, intervalMs: number) => boolean} */
const isOverdue = (ageMs, intervalMs) => ageMs > Math.max(GRACE, MISSED * intervalMs);

/**
 * Returns the values of an author whose regular readings have stopped. While its last readings may be unread, it has none.
 * @param {Author} author
 * @param {number} nowMs
 */
export function lateValues(author, nowMs) {
  if (!unreadBefore.has(author.room) || (isUnheard(author) && needsOlder(author))) return [];
  const values = valuesOf(author);
  const heardMs = Math.max(...values.map(({ timeMs }) => timeMs));
  return values.filter((value) =>
    usualInterval(value) && isOverdue(nowMs - value.timeMs, usualInterval(value)) && heardMs - value.timeMs < RETIRED);
}

/**
 * Returns the beginning of a text as a copy, because a slice would keep the whole payload in memory.
 * @param {string} text
 */
const clipped = (text) => [...text.slice(0, TEXT)].join("").replace(/\p{Cs}/u, "") + (text.length > TEXT ? "…" : "");

/**
 * Splits a JSON object into its fields, each as a name and a text.
 * @param {string} name
 * @param {unknown} value
 * @returns {string[][]}
 */
function fieldsOf(name, value, depth = 0) {
  if (value?.constructor !== Object || depth === DEPTH) return [[name, typeof value === "string" ? value : JSON.stringify(value)]];
  return Object.entries(value).slice(0, VALUES).flatMap(([key, inner]) => fieldsOf(`${name}.${key}`, inner, depth + 1));
}

/**
 * Returns the names and texts of the values in a payload.
 * @param {string} name
 * @param {string} text
 */
function split(name, text) {
  try {
    const fields = text.startsWith("{") ? fieldsOf(name, JSON.parse(text)) : [];
    if (fields.length) return fields.slice(0, VALUES);
  } catch {
    // The payload only begins like JSON, and stays one text.
  }
  return [[name, text]];
}

/**
 * Adds a reading to the latest ones of a value. The history may repeat a reading, or bring it out of order.
 * @param {Value} value
 * @param {number} takenMs
 * @param {number} number
 */
function addPoint({ times, numbers }, takenMs, number) {
  const before = times.findLastIndex((ms) => ms <= takenMs);
  const replaced = Number(times[before] === takenMs);
  times.splice(before + 1 - replaced, replaced, takenMs);
  numbers.splice(before + 1 - replaced, replaced, number);
  if (times.length <= POINTS) return;
  times.shift();
  numbers.shift();
}

/**
 * Stores one value of an author. If the author has too many, its oldest value is dropped.
 * @param {Map<string, Value>} values
 * @param {ReturnType<typeof readingsIn>[0]} reading
 */
function addValue(values, { number, ...reading }) {
  /** @type {Value} */
  const value = values.get(reading.name) || { ...reading, times: [], numbers: [] };
  if (reading.timeMs >= value.timeMs) Object.assign(value, reading);
  addPoint(value, reading.takenMs, number);
  value.usualMs = undefined;
  values.set(value.name, value);
  if (values.size <= VALUES) return;
  values.delete([...values.values()].reduce((oldest, other) => (other.timeMs <= oldest.timeMs ? other : oldest)).name);
}

/**
 * Returns the number in a text, or `NaN`.
 * @param {string} text
 */
function numberIn(text) {
  const number = Number(NUMBER.exec(text)?.[1]);
  return Math.abs(number) <= GREATEST ? number : NaN;
}

/**
 * Returns the readings in a message. A command to leaves and the report of a gap have none.
 * @param {Fields} message
 */
export function readingsIn({ device, subject, text, bytes = "", timeMs, takenMs = timeMs }) {
  if (/^(to|all)\/|\/\$gap$/.test(subject)) return [];
  const name = (device && subject.slice(device.length + 1)) || subject;
  const payload = text?.trim() ?? (bytes && sized(atob(bytes).length));
  return split(name, payload).map(([field, shown]) => ({
    name: clipped(field),
    text: clipped(shown),
    number: numberIn(clipped(shown)),
    timeMs,
    // A reading cannot be taken after its arrival, whatever the leaf's clock says.
    takenMs: Math.min(takenMs, timeMs),
  }));
}

/**
 * Stores the values of a message.
 * @param {Fields} message
 * @param {boolean} isRecent Whether it is live or among the room's latest messages.
 */
function record(message, isRecent) {
  const readings = readingsIn(message);
  if (!readings.length) return;
  const key = keyOf(message);
  const author = authors.get(key) || { values: new Map(), recent: 0 };
  authors.delete(key);
  authors.set(key, author);
  if (authors.size > AUTHORS) authors.delete(authors.keys().next().value || "");
  author.recent += isRecent ? readings.length : 0;
  for (const reading of readings) addValue(author.values, reading);
}

/**
 * Reads the latest messages of a room, or its latest retained messages. Returns the time before which messages are unread,
 * 0 if none are, or nothing after an error.
 * @param {string} room
 * @param {number} pages
 * @param {boolean} retained
 * @returns {Promise<number | undefined>}
 */
async function readPages(room, pages, retained) {
  let before;
  for (let page = 0; page < pages; page++) {
    const { messages } = await ask("history", { room, subject: "#", limit: PAGE, before, retained });
    if (!messages) return;
    for (const message of messages) record(message, !retained);
    emit("readings");
    if (messages.length < PAGE) return 0;
    before = messages[0].timeMs;
  }
  return before;
}

/**
 * Loads the recent values of a room's devices, once for each connection. Live events keep them up to date.
 * @param {string} room
 * @param {number} devices How many devices the room has.
 */
export async function loadRoom(room, devices) {
  // A reconnection replaces the map, so that this pass does not count for the new connection.
  const loaded = unreadBefore;
  if (loaded.has(room)) return;
  const before = await readPages(room, Math.min(PAGES, Math.ceil(devices * POINTS / PAGE)), false);
  if (before !== undefined && await readPages(room, PAGES, true) !== undefined) loaded.set(room, before);
  emit("readings");
}

/**
 * Whether an author is a leaf whose older history is unread.
 * @param {Author} author
 */
const hasOlder = (author) => Boolean(author.device && unreadBefore.get(author.room)) && !searched.has(keyOf(author));

/**
 * Returns how many readings it takes to judge all values of an author.
 * @param {Author} author
 */
const wantedReadings = (author) => FEW * (authors.get(keyOf(author))?.values.size || 1);

/**
 * Whether the part of the history that was not loaded may have more to show for a leaf.
 * @param {Author} leaf
 */
export const needsOlder = (leaf) => hasOlder(leaf) && (authors.get(keyOf(leaf))?.recent || 0) < wantedReadings(leaf);

/**
 * Whether an author is a leaf without a message among the latest ones of its room.
 * @param {Author} author
 */
const isUnheard = (author) => Boolean(author.device) && !authors.get(keyOf(author))?.recent;

/**
 * Whether the older history may show that a leaf is silent: it is unheard, or a value has paused after too few known readings.
 * @param {Author} leaf
 * @param {number} nowMs
 */
export function mayBeSilent(leaf, nowMs) {
  if (!hasOlder(leaf)) return false;
  const beforeMs = unreadBefore.get(leaf.room) || 0;
  // If only one reading is known, the one before it is in the unread part.
  return isUnheard(leaf) || valuesOf(leaf).some(({ timeMs, times }) =>
    timeMs >= beforeMs && times.length <= INTERVALS && isOverdue(nowMs - timeMs, times[times.length - 1] - (times.at(-2) ?? beforeMs)));
}

/**
 * Searches the older history for the last messages of a leaf, and returns whether the node has answered.
 * @param {Author} leaf
 */
export async function loadOlder(leaf) {
  const { room, device } = leaf;
  const limit = Math.max(POINTS, wantedReadings(leaf));
  const { messages } = await ask("history", { room, subject: device + "/#", limit, before: unreadBefore.get(room) });
  if (!messages) return false;
  for (const message of messages) record(message, false);
  // A leaf that turns out to have many subjects needs a longer search.
  if (messages.length < limit || wantedReadings(leaf) <= limit) searched.add(keyOf(leaf));
  emit("readings");
  return true;
}

on("data", (message) => {
  record(message, true);
  emit("readings");
});
// Events were missed, so the history has to be read again.
on("started lagged", () => {
  unreadBefore = new Map();
  searched.clear();
  for (const author of authors.values()) author.recent = 0;
});
