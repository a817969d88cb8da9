// What the user has begun and not sent. Texts outlast a reload of the tab. Files cannot and secrets must not, so the browser
// asks before it leaves.
import { storedInTab } from "./dom.js";
import { pairingRefusal, refusal } from "./privacy.js";
import { draftOf } from "./revise.js";
import { app, emit, on, rooms } from "./state.js";

/** @import { Room } from "./state.js" */

/** @type {Set<{name: string}>} The files outside the rooms' trays that only this page has. */
export const unsentFiles = new Set();

/** @type {Record<string, Pick<Room, "draft" | "target">> | undefined} The drafts of the rooms that were not in sight yet. */
let saved;

/** A draft for a private room must not come back in a public room of its name. @param {Room} room */
const keyOf = (room) => `${room.kind} ${room.name}`;

/** @param {Room} room */
const textOf = (room) => [...room.staged.map(({ caption }) => caption), draftOf(room)].filter(Boolean).join("\n");

const mayBeSecret = (text = "") => refusal(text) || pairingRefusal(text) || /^\s*\/pair\s+\S/m.test(text);

/**
 * Whether a room's draft must not be stored. It includes the message that it replies to or edits, and the text that an edit has set aside.
 * @param {Room} room
 */
function isWithheld(room) {
  const { draft, item } = room.target || {};
  return [textOf(room), draft, item?.text, item?.quote?.text].some(mayBeSecret);
}

/** Names what a reload would lose. */
function losses() {
  const all = [...rooms.values()];
  const names = [...unsentFiles, ...all.flatMap(({ staged }) => staged)].map(({ name }) => name);
  return all.some(isWithheld) ? [...names, "a draft that may have a secret"] : names;
}

on("started", () => {
  if (saved) return;
  const { drafts = {}, lost = [] } = storedInTab("drafts " + app.backend.kind) || {};
  saved = drafts;
  if (lost.length) emit("error", { error: "trouble", message: `The page was closed or reloaded before it had sent ${lost.join(", ")}.` });
});
on("showing", ({ room }) => {
  Object.assign(room, saved?.[keyOf(room)]);
  delete saved?.[keyOf(room)];
});
on("leaving", () => {
  if (!saved) return;
  const drafts = { ...saved };
  for (const room of rooms.values()) {
    const draft = textOf(room);
    if ((draft || room.target) && !isWithheld(room)) drafts[keyOf(room)] = { draft, target: room.target };
  }
  storedInTab("drafts " + app.backend.kind, { drafts, lost: losses() });
});
addEventListener("beforeunload", (event) => losses().length && event.preventDefault());
