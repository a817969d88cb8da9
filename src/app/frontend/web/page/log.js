// Draws the conversation in sight. Only a window of its items is in the document, and it moves as the user scrolls.
import { attachment } from "./attachments.js";
import { $, button, el, press, time } from "./dom.js";
import { isSame, quotedBy, readBack, reading, summary } from "./messages.js";
import { avatar, deviceLabel, label, listed, named, tinted } from "./names.js";
import { markOf, stateOf, unsaid } from "./outbox.js";
import { around, readOn, showPast } from "./past.js";
import { app, on } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Room } from "./state.js" */

/** Items in the document, and by how many the window moves. */
const WINDOW = 160;
const STEP = 40;
/** Pixels from an end of the window at which it moves. */
const MARGIN = 800;
/** Ms within which messages of one author are grouped. */
const GROUP = 180_000;
const DAY = new Intl.DateTimeFormat([], { weekday: "long", day: "numeric", month: "long" });

const log = $("log");
const lines = $("lines");
/** @type {Map<unknown, any>} The elements in the window, by their item or the text of their line. */
let drawn = new Map();
/** @type {Fields | undefined} The last item of the window while the user reads back. */
let last;
let isLoading = false;
let quietTimer;
/** Counts the jumps, so that a slow one does not undo a later one. */
let jumps = 0;

/**
 * A text with its web addresses as links. Signs that end a sentence are not part of them.
 * @param {string} text
 */
function linked(text) {
  const parts = [];
  let end = 0;
  for (const { 0: found, index } of text.matchAll(/\bhttps?:\/\/[^\s<>"\p{C}]+/giu)) {
    const signs = found.includes("(") ? ".,:;!?'*]}…" : ".,:;!?'*]}…)";
    let { length } = found;
    while (signs.includes(found[length - 1])) length -= 1;
    const word = found.slice(0, length);
    try {
      const { href, username, password } = new URL(word);
      // The part before '@' can look like the name of another site.
      if (username || password) continue;
      const link = el("a", word, { href, title: href, target: "_blank", rel: "noopener noreferrer" });
      parts.push(text.slice(end, index), link);
      end = index + word.length;
    } catch {
      // It is no address, and stays text.
    }
  }
  return [...parts, text.slice(end)];
}

/** @type {(room: Room, quoted: Fields) => HTMLElement} */
const quoteOf = (room, quoted) => tinted(button("quote", () => jumpTo(room, quoted), { className: "quote" },
  el("span.vh", "In reply to "), quoted.peerId && el("b", el("bdi", label(quoted))), " ",
  el("bdi", quoted.peerId ? summary(quoted) : "An earlier message")), quoted, room);

/**
 * @param {Room} room
 * @param {Fields} item
 * @param {Fields} [quoted]
 */
function lineOf(room, item, quoted) {
  const { note, text, kind, timeMs, edited, deleted } = item;
  if (note) return el("li.note", el("span", item.member && deviceLabel(item.member) + " ", note), " ", time(timeMs));
  const isAction = kind === "action";
  const body = deleted ? [el("div.text.deleted", summary(item))] : item.reference ? attachment(item)
    : [el("div.text", { dir: "auto" }, isAction && label(item) + " ", ...linked(text))];
  // A long text scrolls, also by keyboard.
  if (text?.length > 400 || text?.split("\n").length > 9) body[0].tabIndex = 0;
  const when = el("div.when", edited && !deleted && "edited ", time(timeMs), " ", el("span.state"));
  const bubble = el("div.bubble", el("div.from", ...named(item)), quoted && quoteOf(room, quoted), ...body, when);
  const line = el(`li.said${item.isOwn ? ".own" : ""}${isAction ? ".action" : ""}`, avatar(item, room), bubble);
  if (!room.peer && !room.isPlain && !deleted) {
    line.append(el("button.round.dots", { ariaLabel: "Actions for " + summary(item), ariaHasPopup: "dialog", tabIndex: -1 }));
  }
  line.dataset.id = item.messageId || item.outboxId;
  return tinted(line, item, room);
}

/**
 * The element of an item. It is made anew if what it shows has changed, as when an owner names a device after its first lines.
 * @param {Room} room
 * @param {Fields} item
 */
function currentLine(room, item) {
  const { name, nickTaken } = listed(item.member || item);
  const quoted = item.replyTo && quotedBy(room, item);
  const shows = [name || Boolean(nickTaken), item.text, item.edited, quoted?.peerId && label(quoted) + summary(quoted)];
  let line = drawn.get(item);
  if (!line || shows.some((part, i) => part !== line.shows[i])) line = lineOf(room, item, quoted);
  const state = stateOf(item);
  const fate = item.fate || state;
  if (line.fate !== fate) line.querySelector(".state").replaceChildren(state ? markOf(state) : fate || "");
  return Object.assign(line, { item, quoted, shows, fate });
}

/**
 * The Tab key stops at one message only: the one that has the focus, or else the last.
 * @param {any} focused The line that had the focus before the lines were drawn.
 */
function keepFocus(focused) {
  const all = [...lines.querySelectorAll(".dots")];
  const own = all.find((dots) => dots.parentNode.dataset.id === focused?.dataset.id);
  for (const dots of all) dots.tabIndex = dots === (own || all.at(-1)) ? 0 : -1;
  if (focused && !focused.isConnected) (own || log).focus({ preventScroll: true });
}

/** The index behind the window. */
const endOf = (items) => (last && items.lastIndexOf(last) + 1) || items.length;

/** Makes the document show the window, and leaves what the user reads in its place. */
function draw() {
  const { room } = app;
  if (!room) return lines.replaceChildren();
  const { items } = room.past || room;
  const end = endOf(items);
  const waiting = end === items.length && !room.past ? unsaid(room) : [];
  const focused = document.activeElement?.closest(".said");
  const { scrollTop } = log;
  const anchor = [...lines.children].find((line) => line.dataset.id && line.offsetTop > scrollTop);
  const top = anchor?.offsetTop;
  const next = new Map();
  const put = (key, make) => next.set(key, next.get(key) || drawn.get(key) || make()).get(key);
  let before, day;
  for (const item of [...items.slice(Math.max(0, end - WINDOW), end), ...waiting]) {
    const date = new Date(item.dayMs);
    const { size } = next;
    if (day !== (day = date.toDateString())) put(day, () => el("li.day", isNaN(+date) ? "?" : DAY.format(date)));
    if (item === room.mark) put("mark", () => el("li.mark", "new"));
    const isSameAuthor = size === next.size && !before?.note && before?.peerId === item.peerId && before?.nick === item.nick;
    const line = currentLine(room, item);
    next.set(item, line);
    line.classList.toggle("more", isSameAuthor && Math.abs(item.timeMs - before.timeMs) < GROUP);
    before = item;
  }
  const kept = new Set(next.values());
  for (const line of [...lines.children]) if (!kept.has(line)) line.remove();
  let place = lines.firstChild;
  for (const line of kept) {
    if (line === place) place = line.nextSibling;
    else lines.insertBefore(line, place);
  }
  drawn = next;
  keepFocus(focused);
  if (!reading.isBack) log.scrollTop = log.scrollHeight;
  else if (kept.has(anchor) && anchor.offsetTop !== top) log.scrollTop = scrollTop + anchor.offsetTop - top;
}

/** Screen readers must not announce old messages as new ones. */
function drawQuietly() {
  log.ariaBusy = "true";
  draw();
  clearTimeout(quietTimer);
  quietTimer = setTimeout(() => (log.ariaBusy = null), 200);
}

/** Moves the window if the user is near one of its ends. */
async function follow() {
  const { room } = app;
  if (!room || !log.clientHeight) return;
  const { past } = room;
  const { items, hasMore } = past || room;
  const end = endOf(items);
  const below = log.scrollHeight - log.scrollTop - log.clientHeight;
  reading.isBack = below > 40 || end < items.length || Boolean(past);
  last = reading.isBack ? items[end - 1] : undefined;
  if (!reading.isBack) $("down").hidden = true;
  if (below < MARGIN && end < items.length) {
    last = items[Math.min(end + STEP, items.length) - 1];
    drawQuietly();
  } else if (log.scrollTop < MARGIN && end > WINDOW && reading.isBack) {
    last = items[Math.max(end - STEP, WINDOW) - 1];
    $("down").hidden = false;
    drawQuietly();
  } else if (log.scrollTop < MARGIN && hasMore && !isLoading) {
    isLoading = true;
    await readBack(past || room);
    isLoading = false;
    drawQuietly();
    follow();
  } else if (below < MARGIN && past && !isLoading) {
    isLoading = true;
    const hasRead = await readOn(room, past);
    isLoading = false;
    if (!hasRead || room.past !== past) return;
    showPast(room, past);
    follow();
  }
}

/**
 * Shows a message of the room in sight, however old it is. Returns the error, if there is one.
 * @param {Room} room
 * @param {Fields} wanted Its `messageId` and `timeMs`.
 */
export async function jumpTo(room, wanted) {
  const jump = ++jumps;
  /** @param {Fields} item */
  const isWanted = (item) => isSame(item, wanted);
  if (room.items.some(isWanted)) room.past = undefined;
  else if (!room.past?.items.some(isWanted)) {
    const past = await around(room, wanted);
    if (jump !== jumps) return;
    if (!past) return "That message is not in the history that this device keeps.";
    showPast(room, past);
  }
  const { items } = room.past || room;
  const at = items.findIndex(isWanted);
  reading.isBack = true;
  last = items[Math.min(at + WINDOW / 2, items.length - 1)];
  $("down").hidden = false;
  drawQuietly();
  const line = drawn.get(items[at]);
  lines.querySelector(".found")?.classList.remove("found");
  line.classList.add("found");
  log.scrollTop = line.offsetTop - Math.max(0, log.clientHeight - line.offsetHeight) / 2;
  (line.querySelector(".dots") || log).focus({ preventScroll: true });
  follow();
}

export function toEnd() {
  jumps++;
  if (app.room) app.room.past = undefined;
  lines.querySelector(".found")?.classList.remove("found");
  reading.isBack = false;
  last = undefined;
  $("down").hidden = true;
  drawQuietly();
}

log.onscroll = follow;
$("talk").addEventListener("focusin", ({ target }) => keepFocus(target.closest(".said")));
// The keyboard of a phone, a banner or a growing field must not hide the latest message.
new ResizeObserver(() => reading.isBack || (log.scrollTop = log.scrollHeight)).observe(log);
press("down", () => {
  toEnd();
  log.focus();
});
on("draw", draw);
on("shown", toEnd);
on("item", ({ room, item, isLive }) => {
  if (room === app.room && isLive && reading.isBack && !item.note) $("down").hidden = false;
});
