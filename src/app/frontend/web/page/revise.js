// What the field is for while the user replies to a message or edits one, and the bar above it that says so.
import { $, complain, press, reveal, write } from "./dom.js";
import { summary } from "./messages.js";
import { label } from "./names.js";
import { post } from "./outbox.js";
import { app, on } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Room } from "./state.js" */

const field = $("text");

/** @type {(room: Room) => string} */
export const draftOf = (room) => (room === app.room ? field.value : room.draft);

/** @type {(room: Room, text: string) => void} */
function setDraft(room, text) {
  if (room !== app.room) return void (room.draft = text);
  field.value = text;
  field.dispatchEvent(new Event("change"));
}

/**
 * Puts a text before what the user is writing.
 * @type {(room: Room, text?: string) => void}
 */
export const giveBack = (room, text) => setDraft(room, [text, draftOf(room)].filter(Boolean).join("\n"));

function draw() {
  const { item, isEdit } = app.room?.target || {};
  reveal({ target: item });
  write("target-title", !item ? "" : isEdit ? "Editing your message" : "Replying to " + label(item));
  write("target-text", item ? summary(item) : "");
}

/**
 * Begins a reply or an edit, or without `item` ends it. What the user wrote before an edit comes back after it.
 * @param {Room} room
 * @param {Fields} [item]
 */
export function setTarget(room, item, isEdit = false) {
  if (room.target?.isEdit) setDraft(room, room.target.draft);
  room.target = item && { item, isEdit, draft: isEdit ? draftOf(room) : "" };
  if (isEdit) setDraft(room, item?.text);
  complain("text");
  draw();
  field.focus();
}

/**
 * Ends a reply or an edit at once, so that the next line is an ordinary one. It goes on if `act` returns an error.
 * @param {Room} room
 * @param {(item?: Fields) => Promise<string | undefined>} act
 */
export async function withTarget(room, act) {
  const { target } = room;
  room.target = undefined;
  draw();
  const why = await act(target?.item);
  if (why && !room.target && !draftOf(room)) room.target = target;
  else if (target?.draft) giveBack(room, target.draft);
  draw();
  return why;
}

/** @type {(room: Room, text: string) => Promise<string | undefined>} */
export const saveEdit = (room, text) => withTarget(room, async (item) => {
  if (text !== item?.text) return post("edit", room, { messageId: item?.messageId, text });
});

/** @type {(item: Fields) => boolean} */
export const isEditable = ({ isOwn, messageId, deleted, reference }) => isOwn && messageId && !deleted && !reference;

field.addEventListener("keydown", (/** @type {KeyboardEvent} */ event) => {
  const { room } = app;
  if (!room || room.peer || room.isPlain || event.isComposing) return;
  if (event.key === "Escape" && room.target) setTarget(room);
  const latest = event.key === "ArrowUp" && !field.value && !room.target && room.items.findLast(isEditable);
  if (!latest) return;
  event.preventDefault();
  setTarget(room, latest, true);
});
press("untarget", () => app.room && setTarget(app.room));
on("draw", draw);
