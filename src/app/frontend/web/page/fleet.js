// Knows the node's devices and their states, and whether that knowledge is current. Only the node's page has this part.
import { short, visible } from "./names.js";
import { place } from "./place.js";
import { lateValues } from "./readings.js";
import { app, ask, emit, on, rooms } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Author, Value } from "./readings.js" */

/**
 * One machine, however many rooms it shares with this node.
 * @typedef {object} Device
 * @property {Fields} entry The entry in the answer to `devices` that says most about it.
 * @property {string[]} rooms
 * @property {Author[]} authors The authors that its messages have.
 * @property {string} name
 * @property {string} about Its role, group, rooms and tags.
 * @property {"waiting" | "silent" | "offline" | "connecting" | "online"} state A *silent* device is connected, but has a late value.
 *   A *connecting* leaf is admitted and has a connection, but has yet to ask for its link again.
 * @property {Value[]} late Its values whose usual readings have stopped.
 */

/** The states, with the most urgent one first. */
export const STATES = ["waiting", "silent", "offline", "connecting", "online"];

/** Least ms between two requests for the devices, since the answer of a large hub has a megabyte. */
const REFRESH = 2000;
/** Ms after which a node without an answer counts as gone. Its WebSocket stays open when it loses power. */
const PATIENCE = 10_000;
/** Ms by which the node's clock may seem to differ only because it reports whole seconds, and its answer takes time. */
const SAME_CLOCK = 3000;
/** Ms after its approval in which a leaf should have its link. A refused leaf asks again every 30 s. */
const CONNECTING = 60_000;

export const fleet = {
  /** @type {Map<string, Device>} By peer ID. */
  devices: new Map(),
  /** @type {Fields[]} The peers that have permissions. */
  access: [],
  /** When the node has last listed the devices, or 0. */
  listedMs: 0,
  /** Why the list may be out of date, or an empty text. */
  doubt: "",
};

let askedMs = -Infinity;
let requestCount = 0;
let isAsking = false;
let clockOffsetMs = 0;

export const isInSight = () => place.view === "devices" && !document.hidden;

/** Returns the time by the node's clock, which has stamped the readings. The browser's clock may be wrong. */
export const now = () => Date.now() + clockOffsetMs;

/** @param {number} number */
export const counted = (number) => number.toLocaleString("en");

/**
 * Returns a duration in its largest unit.
 * @param {number} ms
 */
export function duration(ms) {
  const seconds = Math.max(0, ms) / 1000;
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86_400)} days`;
}

/** @param {number} ms */
export const age = (ms) => duration(now() - ms) + " ago";

/**
 * Returns the word for a device's state, and the details of that state.
 * @param {Device} device
 * @returns {string[]}
 */
export function statusOf({ entry, state, late }) {
  if (fleet.doubt) return ["unknown", "was " + state];
  const { lastSeenMs, overdue, board, busy, held, drained, caller } = entry;
  const details = [
    state === "waiting" && "for approval",
    state === "connecting" && "admitted",
    state === "silent" && `no ${late[0].name} for ${duration(now() - late[0].timeMs)}`,
    state === "offline" && (lastSeenMs ? "last seen " + age(lastSeenMs) : "never seen"),
    overdue && "overdue",
    // The rest is about a board of `warren exec`.
    held ? "held" + (caller ? " by " + visible(caller) : "") : busy && "busy" + (caller ? " for " + visible(caller) : ""),
    drained ? "drained" : board && entry.online && !busy && "free",
  ];
  return [state, details.filter(Boolean).join(", ")];
}

/** @param {Fields} fault */
export const kindOf = ({ kind }) => kind.replaceAll("_", " ");

/** @param {Fields} entry */
export const isLeaf = ({ role, local }) => role === "leaf" && !local;

/**
 * Ranks the entries of one peer. Only a private room lists an absent device, and gives it a name that it cannot choose.
 * @param {Fields} entry
 */
const weightOf = (entry) => (entry.waiting ? 3 : isLeaf(entry) ? 2 : Number(rooms.get(entry.room)?.kind === "private"));

/**
 * @param {Fields[]} entries Those of one peer, one for each room.
 * @returns {Device}
 */
function deviceOf(entries) {
  const [entry] = entries.sort((a, b) => weightOf(b) - weightOf(a));
  const { peerId, role, group, local, waiting, tags = [] } = entry;
  // A device that waits may claim the name of a leaf, but the values under that name are not its own.
  const authors = entries.map((one) =>
    (isLeaf(one) && !one.waiting ? { room: one.room, peerId: app.me.peerId, device: one.name } : { room: one.room, peerId }));
  const isNamed = visible(entry.name) && entry.name !== short(peerId);
  // Only an enrolled leaf has a name that nobody else can take.
  const id = local ? "this node" : isNamed && (waiting || !isLeaf(entry)) && short(peerId);
  const names = entries.map(({ room }) => room);
  const about = [role, id, visible(group), app.me.rooms.length > 1 && names.join(", "), ...tags].filter(Boolean).join(" · ");
  return { entry, rooms: names, authors, name: isNamed ? visible(entry.name) : short(peerId), about, state: "offline", late: [] };
}

/** Updates the state of each device, which changes with the time and with each reading. */
export function judge() {
  for (const device of fleet.doubt ? [] : fleet.devices.values()) {
    const { waiting, online, path, lastSeenMs } = device.entry;
    // The hub counts an approval as a contact.
    const absence = isLeaf(device.entry) && path && now() - lastSeenMs < CONNECTING ? "connecting" : "offline";
    device.late = device.authors.flatMap((author) => lateValues(author, now()));
    device.state = waiting ? "waiting" : !online ? absence : device.late.length ? "silent" : "online";
  }
}

/** @param {string} why */
function doubt(why) {
  fleet.doubt = why;
  emit("fleet");
}

/** Asks the node for the devices, and emits `fleet`. */
export async function refresh() {
  const request = ++requestCount;
  const timer = setTimeout(() => request === requestCount && doubt("the node does not answer"), PATIENCE);
  isAsking = true;
  const { why, devices, access = [] } = await ask("devices");
  clearTimeout(timer);
  if (request !== requestCount) return;
  isAsking = false;
  askedMs = performance.now();
  if (why) return doubt(why);
  const offsetMs = devices.find(({ local }) => local)?.lastSeenMs - Date.now();
  clockOffsetMs = Math.abs(offsetMs) > SAME_CLOCK ? offsetMs : 0;
  const byPeer = new Map();
  for (const entry of devices) byPeer.set(entry.peerId, [...byPeer.get(entry.peerId) || [], entry]);
  fleet.devices = new Map([...byPeer].map(([peerId, entries]) => [peerId, deviceOf(entries)]));
  fleet.access = access;
  fleet.listedMs = Date.now();
  doubt("");
}

/**
 * Refreshes the devices while they are in sight.
 * @param {number} afterMs How old the last answer has to be.
 */
export function refreshIfDue(afterMs) {
  if (isInSight() && app.me.rooms && !isAsking && performance.now() - askedMs >= afterMs) refresh();
}

on("looked", () => {
  for (const room of rooms.values()) {
    const { leaves = [] } = room;
    const online = leaves.filter((leaf) => leaf.online).length;
    room.leafCount = leaves.length ? `${counted(online)} of ${counted(leaves.length)} ${leaves[1] ? "leaves" : "leaf"} online` : "";
  }
});
on("looked view", () => refreshIfDue(REFRESH));
on("link", ({ state }) => {
  if (state !== "on" && fleet.listedMs) doubt("the node does not answer");
});
