// What each room holds: messages as they arrive and from the history, notes, and what of it is unread.
import { batched, stored, toast } from "./dom.js";
import { fileName, label, listed, short, visible, withKind } from "./names.js";
import { notify } from "./notify.js";
import { app, ask, emit, look, on, redraw, rooms } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Past, Room } from "./state.js" */

/** Items in one request for the history. */
export const PAGE = 100;
/** Items that a room keeps, and that it keeps while the user reads back in it. */
const KEPT = 400;
export const KEPT_MOST = 20_000;
/** Rooms whose reading is remembered, and members who are away. */
const FEW = 64;
/** Milliseconds by which two clocks may differ although both are set. */
const CLOCK_SLACK = 60_000;

/** `isBack`: the user has scrolled up in the room in sight. */
export const reading = { isBack: false };

/** @returns {Record<string, number>} Until when each room was read, also before this page was loaded. */
function readTimes() {
  try {
    return JSON.parse(stored("read " + app.backend.kind) || "") || {};
  } catch {
    return {};
  }
}

/** @param {Room} room */
const isInSight = (room) => room === app.room && !document.hidden && document.body.dataset.view === "talk";

/** @param {Room} room */
const isReadBack = (room) => room === app.room && reading.isBack;

/** Counts the room in sight as read. */
export const seen = batched(() => {
  const { room } = app;
  if (!room || !isInSight(room)) return;
  const unread = room.items.filter((item) => item.state === "unread");
  if (unread.length) ask("inbox", { peerId: room.peer?.peerId });
  for (const item of unread) item.state = "read";
  room.unread = 0;
  // The history may not be loaded yet.
  const latest = room.items.reduce((most, item) => Math.max(most, item.messageId ? item.timeMs : 0), +readTimes()[room.name] || 1);
  const others = Object.entries(readTimes()).filter(([name]) => name !== room.name).slice(1 - FEW);
  const times = Object.fromEntries([...others, [room.name, Math.min(latest, Date.now())]]);
  stored("read " + app.backend.kind, JSON.stringify(times));
  redraw();
}, 16);

/**
 * Remembers that a peer was in a room.
 * @param {Room} room
 * @param {Fields} peer
 */
function meet({ known }, { peerId, nick, nickTaken }) {
  known.delete(peerId);
  if (peerId) known.set(peerId, { peerId, nick, nickTaken });
  if (known.size > FEW) known.delete([...known.keys()][0]);
}

/**
 * Whether an item is the wanted message. An edited line can claim any ID, so the author counts too, if it is known.
 * @type {(item: Fields, wanted: Fields) => boolean}
 */
export const isSame = (item, { messageId, peerId = item.peerId }) => item.messageId === messageId && item.peerId === peerId;

/**
 * Those of a page that are not among the items.
 * @type {(items: Fields[], page: Fields[]) => Fields[]}
 */
export function lacking(items, page) {
  const known = new Set(items.map((item) => item.messageId + item.peerId));
  return page.filter((item) => !known.has(item.messageId + item.peerId));
}

/**
 * Gives a message its edited or deleted form, wherever the interface has its text.
 * @param {Room} room
 * @param {Fields} change With `changedMs`, an edit yields to a later one that came before it.
 */
function revise(room, change) {
  const { messageId, peerId, text, deleted, changedMs } = change;
  const gone = { deleted, text: "", kind: "text", edited: false, reference: undefined, replyTo: undefined };
  for (const item of [...room.items, ...(room.past?.items || []), room.target?.item || {}]) {
    const copy = isSame(item, change) ? item : item.replyTo === messageId && item.quote?.peerId === peerId && item.quote;
    if (!copy || copy.deleted || (!deleted && changedMs < copy.changedMs)) continue;
    Object.assign(copy, deleted ? gone : { text, edited: true }, changedMs && { changedMs });
  }
  redraw();
}

/**
 * The message that an item replies to, as far as it is known.
 * @param {Room} room
 * @param {Fields} item
 * @returns {Fields}
 */
export function quotedBy(room, { replyTo, replyTimeMs, quote }) {
  const wanted = { room: room.name, messageId: replyTo, timeMs: replyTimeMs, ...quote };
  const found = (room.past || room).items.filter((item) => isSame(item, wanted));
  return found.find(({ edited, deleted }) => !edited && !deleted) || found[0] || wanted;
}

/** @param {Fields} item */
const isFromFuture = ({ timeMs, dayMs }) => timeMs > Math.min(dayMs, Date.now()) + CLOCK_SLACK;

/**
 * The index for an item that was said earlier. Live items stand in the order of their arrival, so its time alone could put
 * the item below later ones of its author.
 * @type {(items: Fields[], item: Fields) => number}
 */
function placeOf(items, item) {
  const next = items.findIndex((other) => other.peerId === item.peerId && other.timeMs > item.timeMs && isFromFuture(other) === isFromFuture(item));
  return items.findLastIndex(({ timeMs }, at) => timeMs <= item.timeMs && (next < 0 || at < next)) + 1;
}

/**
 * Adds an item to a room, unless it is there.
 * @param {Room} room
 * @param {Fields} item
 * @param {number} [readMs] For one that was said earlier: until when the room was read. It gets its place by its time.
 */
export function add(room, item, readMs) {
  const { items } = room;
  const isLive = readMs === undefined;
  const known = item.messageId && items.find((other) => isSame(other, item));
  redraw();
  // The quoted message may have come after the reply.
  if (known) return void (known.quote ||= item.quote);
  item.isOwn ??= item.peerId === app.me.peerId;
  // The day that it stands under. An author's clock may be wrong.
  item.dayMs = isLive ? Date.now() : item.timeMs;
  items.splice(isLive ? items.length : placeOf(items, item), 0, item);
  const isNew = isLive ? !isInSight(room) : item.state === "unread" || item.timeMs > readMs;
  if (item.messageId && !item.isOwn && !item.deleted) {
    if (isLive || !room.known.has(item.peerId)) meet(room, item);
    if (isLive) room.typing.delete(item.peerId);
    if (isNew && !room.unread++) room.mark = item;
    if (isLive && document.hidden) notify(withKind(room), `${label(item)}: ${summary(item)}`, room.name);
  }
  emit("item", { room, item, isLive });
  if (items.length > (isReadBack(room) ? KEPT_MOST : KEPT)) {
    items.splice(0, PAGE);
    room.hasMore = !room.peer;
  }
  seen();
}

/** @param {Fields} item */
export const summary = (item) => (item.deleted ? "This message was deleted" : item.text ?? fileName(item)).slice(0, 120).replace(/\p{Cs}/u, "");

/**
 * Adds a line of the interface's own to a room.
 * @param {string} note
 * @param {Room} [room]
 */
export const tell = (note, room = app.room) => (room ? add(room, { note, timeMs: Date.now() }) : toast(note));

/**
 * A page of a room's history, the oldest first, or nothing if it cannot be had.
 * @param {Past} room
 * @param {number} [before]
 * @returns {Promise<Fields[] | undefined>}
 */
export async function historyOf(room, before) {
  const { messages, large = [], gap } = await ask("history", { room: room.name, limit: PAGE, before, attachments: true });
  if (gap) emit("gap", { room: room.name, count: 0 });
  for (const one of large) messages.splice(one.index, 0, one);
  return messages?.map((item) => ({ ...item, isOwn: item.peerId === app.me.peerId, dayMs: item.timeMs }));
}

/**
 * Gives items that share a millisecond the order that they have in a page of the history.
 * @param {Fields[]} items
 * @param {Fields[]} page
 */
function orderTies(items, page) {
  let last = -1;
  for (const item of page) {
    const at = items.findIndex((other) => isSame(other, item));
    if (at >= 0 && at < last && items[last].timeMs === item.timeMs) items.splice(last, 0, ...items.splice(at, 1));
    else last = at;
  }
}

/**
 * Adds what was said before this page was open, or while it was not connected.
 * @param {Room} room
 */
export function remember(room) {
  room.refresh ||= batched(async () => {
    const page = await historyOf(room);
    if (!page) return;
    if (page.length >= PAGE) {
      const { name, items, hasMore } = room;
      // What the user is reading stays in sight.
      if (isReadBack(room)) room.past ||= { name, items, hasMore };
      // Something may be missing before this page. What is dropped here comes again when the user reads back.
      room.items = items.filter(({ timeMs }) => timeMs >= page[0].timeMs);
      room.hasMore = true;
    }
    const readMs = readUntil(room);
    for (const item of page) if (item.edited || item.deleted) revise(room, item);
    for (const item of page) add(room, item, readMs);
    orderTies(room.items, page);
  }, 50);
  if (!room.peer) room.refresh();
}

/** @param {Room} room */
const readUntil = (room) => +readTimes()[room.name] || Infinity;

/**
 * Puts a page of the history before the oldest item of a room, or of a part of its history.
 * @param {Past} room
 */
export async function readBack(room) {
  // Earlier items may share the millisecond of the first one.
  let before = room.items.find((item) => item.messageId)?.timeMs + 1;
  for (let read = 0; read < KEPT_MOST; read += PAGE) {
    const page = (await historyOf(room, before || undefined)) || [];
    const earlier = lacking(room.items, page);
    room.items.unshift(...earlier);
    room.hasMore = page.length >= PAGE && room.items.length < KEPT_MOST;
    if (earlier.length || !room.hasMore) return;
    // The first item may be of an author whose clock was ahead.
    before = Math.min(before - 1, ...page.map(({ timeMs }) => timeMs + 1));
  }
  room.hasMore = false;
}

on("message said large", async (event) => {
  if (event.event === "large" && event.subject !== "attachment") return;
  if (!rooms.has(event.room)) await look();
  const room = rooms.get(event.room);
  if (!room) return;
  const { corrects, peerId, newText, deletes, timeMs } = event;
  if (newText || deletes) revise(room, { messageId: corrects, peerId, text: newText, deleted: deletes, changedMs: timeMs });
  // A correction is never shown, but it may have brought a line that was missing.
  if (corrects) return remember(room);
  if (event.edited || event.deleted) revise(room, event);
  if (!event.history) return add(room, event);
  if (!room.hasMore || event.timeMs >= room.items[0]?.timeMs) add(room, event, readUntil(room));
  remember(room);
});

/** The rooms whose history is known to lack messages. Each page of such a history says that again. */
const incomplete = new Set();

on("gap", ({ room, count, ...author }) => {
  if (!count && !author.peerId) {
    if (incomplete.has(room)) return;
    incomplete.add(room);
  }
  const { person } = listed({ ...author, room });
  // A leaf's gap has the leaf's name with the peer ID of its hub. Otherwise a node gives the name from the roster.
  const leaf = app.backend.kind === "node" && person && author.nick !== person && visible(author.nick);
  const from = author.peerId ? " from " + (leaf || label({ ...author, room })) : "";
  const text = `${count || "Perhaps"} message${count === 1 ? "" : "s"}${from} did not arrive`;
  if (rooms.has(room)) tell(text, rooms.get(room));
  else toast(`${room}: ${text}`);
});
on("member_joined member_left member_renamed", (event) => {
  const room = rooms.get(event.room);
  if (!room) return;
  // A member that comes back says its name only after it has joined.
  const known = room.known.get(event.peerId);
  const member = event.nick ? event : { ...known, ...event };
  meet(room, member);
  if (event.event === "member_renamed" && known?.nick === event.nick) return;
  const what = { member_joined: "is here", member_left: event.reason === "failure" ? "no longer answers" : "left" }[event.event];
  add(room, { note: what || `is the name of ${short(event.peerId)} now`, member, timeMs: Date.now() });
});
on("looked", () => rooms.forEach((room) => room.refresh || remember(room)));
on("started lagged", () => {
  rooms.forEach(remember);
  look();
});
on("shown view", seen);
