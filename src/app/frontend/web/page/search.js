// Searches the history of the room in sight, and jumps to a message that was found. Only the node's page has it.
import { $, button, complain, dated, el, press, reveal, write } from "./dom.js";
import { jumpTo } from "./log.js";
import { fileName, label } from "./names.js";
import { app, ask, on } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Room } from "./state.js" */

/** Characters of a hit that are shown, and how many of them stand before the first word. */
const EXCERPT = 160;
const LEAD = 40;

/** @type {{room?: Room, words: string, cursor?: string}} The search whose hits are listed. */
let current = { words: "" };

/**
 * The part of a text around the first word, with the words marked. The node may find more spellings than are marked.
 * @param {string} text
 * @param {string} words
 * @returns {(Node | string)[]}
 */
function excerpt(text, words) {
  const literals = words.split(/\s+/).map((word) => word.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"));
  const pattern = new RegExp(`(${literals.join("|")})`, "iu");
  const start = text.length > EXCERPT ? Math.max(0, text.search(pattern) - LEAD) : 0;
  // The cut may leave half of an emoji.
  const parts = text.slice(start, start + EXCERPT).replace(/\p{Cs}/gu, "").split(pattern);
  const marked = parts.map((part, i) => (i % 2 ? el("mark", part) : part));
  return [start ? "… " : "", ...marked, start + EXCERPT < text.length ? " …" : ""];
}

/**
 * @param {Room} room
 * @param {Fields} hit
 * @returns {HTMLElement}
 */
function rowOf(room, hit) {
  const jump = () => {
    $("finder").close();
    return jumpTo(room, hit);
  };
  const about = el("span.soft", el("bdi", label(hit)), " · ", dated(hit.timeMs));
  const text = el("span", { dir: "auto" }, ...excerpt(hit.text ?? fileName(hit), current.words));
  return el("li", button(hit.messageId, jump, about, text));
}

/**
 * Forgets the hits.
 * @param {string} words Those of the next search.
 */
function begin(words) {
  current = { room: app.room, words };
  $("hits").replaceChildren();
  write("hit-count", "");
  complain("words");
  reveal({ "more-hits": false });
}

/** Adds the next hits to the list, the latest first. */
async function findMore() {
  const search = current;
  const { room, words, cursor } = search;
  if (!room || !words) return;
  write("hit-count", "Searching …");
  reveal({ "more-hits": false });
  const { why, messages = [], large = [], cursor: next } = await ask("search", { room: room.name, words, cursor });
  if (search !== current) return;
  complain("words", why);
  if (!why) search.cursor = next;
  for (const one of large) messages.splice(one.index, 0, one);
  const rows = messages.reverse().map((hit) => rowOf(room, hit));
  $("hits").append(...rows);
  if (cursor) rows[0]?.firstChild.focus();
  const count = $("hits").children.length;
  write("hit-count", why ? "" : `${next ? "More than " : ""}${count || "No"} message${count === 1 ? "" : "s"} found`);
  reveal({ "more-hits": search.cursor });
}

/** Searches for what is in the field. */
function find() {
  begin($("words").value.trim());
  findMore();
}

/** @param {Event} event */
$("find").onsubmit = (event) => {
  event.preventDefault();
  find();
};
press("more-hits", findMore);
press("search", () => {
  if (current.room !== app.room) $("words").value = "";
  write("h-finder", "Search in " + app.room?.name);
  $("finder").showModal();
  $("words").select();
  // Earlier hits may have been edited or deleted since.
  find();
});
on("draw shown", () => reveal({ search: app.room && !app.room.peer }));
