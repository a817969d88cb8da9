// Draws the conversation in sight. Only a window of its items is in the document, and it moves as the user scrolls.
import { attachment } from "./attachments.js";
import { $, el, press, time } from "./dom.js";
import { readBack, reading } from "./messages.js";
import { avatar, deviceLabel, label, listed, named, tinted } from "./names.js";
import { app, on } from "./state.js";

/** @import { Fields } from "./backend.js" */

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

/** @param {Fields} item */
function lineOf(item) {
  const { note, text, kind, timeMs } = item;
  if (note) return el("li.note", el("span", item.member && deviceLabel(item.member) + " ", note), " ", time(timeMs));
  const isAction = kind === "action";
  const body = item.reference ? attachment(item)
    : [el("div.text", { dir: "auto" }, isAction && label(item) + " ", ...linked(text))];
  // A long text scrolls, also by keyboard.
  if (text?.length > 400 || text?.split("\n").length > 9) body[0].tabIndex = 0;
  const when = el("div.when", time(timeMs), " ", el("span.state"));
  const bubble = el("div.bubble", el("div.from", ...named(item)), ...body, when);
  const line = el(`li.said${item.isOwn ? ".own" : ""}${isAction ? ".action" : ""}`, avatar(item, app.room), bubble);
  line.dataset.id = item.messageId;
  return tinted(line, item, app.room);
}

/** The index behind the window. */
const endOf = (items) => (last && items.lastIndexOf(last) + 1) || items.length;

/** Makes the document show the window, and leaves what the user reads in its place. */
function draw() {
  const { items = [], mark } = app.room || {};
  const end = endOf(items);
  const { scrollTop } = log;
  const anchor = [...lines.children].find((line) => line.dataset.id && line.offsetTop > scrollTop);
  const top = anchor?.offsetTop;
  const next = new Map();
  const put = (key, make) => next.set(key, next.get(key) || drawn.get(key) || make()).get(key);
  let before, day;
  for (const item of items.slice(Math.max(0, end - WINDOW), end)) {
    const date = new Date(item.dayMs);
    const { size } = next;
    if (day !== (day = date.toDateString())) put(day, () => el("li.day", isNaN(+date) ? "?" : DAY.format(date)));
    if (item === mark) put("mark", () => el("li.mark", "new"));
    const isSame = size === next.size && !before?.note && before?.peerId === item.peerId && before?.nick === item.nick;
    // An owner may name a device after its first lines.
    const { name, nickTaken } = listed(item.member || item);
    const naming = name || Boolean(nickTaken);
    if (drawn.get(item)?.naming !== naming) drawn.delete(item);
    const line = put(item, () => Object.assign(lineOf(item), { naming }));
    line.classList.toggle("more", isSame && Math.abs(item.timeMs - before.timeMs) < GROUP);
    const state = item.fate && line.querySelector(".state");
    if (state && state.textContent !== item.fate) state.textContent = item.fate;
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
  const { items } = room;
  const end = endOf(items);
  const below = log.scrollHeight - log.scrollTop - log.clientHeight;
  reading.isBack = below > 40 || end < items.length;
  last = reading.isBack ? items[end - 1] : undefined;
  if (!reading.isBack) $("down").hidden = true;
  if (below < MARGIN && end < items.length) {
    last = items[Math.min(end + STEP, items.length) - 1];
    drawQuietly();
  } else if (log.scrollTop < MARGIN && end > WINDOW && reading.isBack) {
    last = items[Math.max(end - STEP, WINDOW) - 1];
    $("down").hidden = false;
    drawQuietly();
  } else if (log.scrollTop < MARGIN && room.hasMore && !isLoading) {
    isLoading = true;
    await readBack(room);
    isLoading = false;
    drawQuietly();
    follow();
  }
}

export function toEnd() {
  reading.isBack = false;
  last = undefined;
  $("down").hidden = true;
  drawQuietly();
}

log.onscroll = follow;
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
