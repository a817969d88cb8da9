// The menu of a message. Its button opens it, or a tap on the message. The arrow keys move between those buttons.
import { $, button, dated, icon, isSure, write } from "./dom.js";
import { summary } from "./messages.js";
import { MEANINGS, post, stateOf } from "./outbox.js";
import { giveBack, isEditable, setTarget } from "./revise.js";
import { app, want } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Room } from "./state.js" */

/** Pixels between the menu and the edge of the window. */
const EDGE = 8;

const menu = $("menu");
const lines = $("lines");
let isTouch = false;

/** @type {(room: Room, item: Fields) => Promise<string | undefined>} */
async function remove(room, item) {
  const { messageId, outboxId } = item;
  const question = messageId
    ? "Delete this message for all members? Keepers still hold a copy."
    : "Delete this message? It has not been sent.";
  if (!(await isSure(question, "Delete"))) return;
  if (room.target?.item === item) setTarget(room);
  return messageId ? post("delete", room, { messageId }) : want("unsend", { outboxId });
}

/**
 * A line that has not left yet is edited by taking it back into the field.
 * @type {(room: Room, item: Fields, quoted?: Fields) => Promise<string | undefined>}
 */
const takeBack = (room, { outboxId, kind, text }, quoted) => want("unsend", { outboxId }, () => {
  setTarget(room, quoted);
  giveBack(room, kind === "action" ? "/me " + text : text.replace(/^\//, "//"));
});

/**
 * @param {Room} room
 * @param {any} line An element of the conversation.
 */
function open(room, line) {
  const { item, quoted } = line;
  const state = stateOf(item);
  /** @type {[string, unknown, () => unknown][]} */
  const choices = [
    ["Reply", item.messageId, () => setTarget(room, item)],
    ["Edit", isEditable(item), () => setTarget(room, item, true)],
    ["Edit", !item.messageId, () => takeBack(room, item, quoted)],
    ["Delete", item.isOwn, () => remove(room, item)],
  ];
  write("menu-text", summary(item));
  write("menu-state", state ? MEANINGS[state] : dated(item.timeMs));
  $("menu-choices").replaceChildren(...choices.filter(([, isOffered]) => isOffered).map(([name, , act]) => button(name, () => {
    menu.close();
    return act();
  }, icon(name.toLowerCase()), name)));
  menu.showModal();
  const { left, bottom } = line.querySelector(".dots").getBoundingClientRect();
  menu.style.setProperty("--left", Math.min(left, innerWidth - menu.offsetWidth - EDGE) + "px");
  menu.style.setProperty("--top", Math.max(EDGE, Math.min(bottom, innerHeight - menu.offsetHeight - EDGE)) + "px");
}

/** @type {(parent: any, selector: string) => void} */
function walkByArrows(parent, selector) {
  /** @param {KeyboardEvent} event */
  parent.onkeydown = (event) => {
    const step = { ArrowUp: -1, ArrowDown: 1 }[event.key];
    const all = [...parent.querySelectorAll(selector)];
    if (!step || !all.includes(event.target)) return;
    event.preventDefault();
    all[all.indexOf(event.target) + step]?.focus();
  };
}

walkByArrows(lines, ".dots");
walkByArrows(menu, "button");
// The text may be deleted next.
menu.onclose = () => menu.open || write("menu-text", "");
/** @param {PointerEvent} event */
lines.onpointerdown = ({ pointerType }) => void (isTouch = pointerType !== "mouse");
/** @param {{target: Element}} event */
lines.onclick = ({ target }) => {
  const line = target.closest(".said:has(.dots)");
  const isTap = isTouch && target.closest(".bubble") && !target.closest("a, button");
  if (app.room && line && (isTap || target.closest(".dots"))) open(app.room, line);
};
