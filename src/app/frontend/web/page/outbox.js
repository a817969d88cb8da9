// The user's lines that no other member has yet, and the marks that say so: docs/use/editing.md.
import { el, icon, sentence, stored, toast, write } from "./dom.js";
import { app, ask, on, redraw, rooms } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Room } from "./state.js" */

/** Deliveries that are remembered: more than a room keeps items. */
const DELIVERIES = 1000;
/** Digits of a message's ID that are remembered. Its 64 bits tell the user's own messages apart. */
const ID_DIGITS = 16;

/** @type {Map<string, Fields>} By `outboxId`, the oldest first. */
const waiting = new Map();
/** @type {Set<string>} The beginnings of the IDs of delivered messages, the oldest first. The browser keeps them. */
let delivered = new Set();

/** Joins the deliveries with those that the browser has kept, perhaps for another tab. */
function keepDeliveries() {
  const name = "delivered " + app.backend.kind;
  delivered = new Set([...new Set([...stored(name)?.split(" ") ?? [], ...delivered])].slice(-DELIVERIES));
  stored(name, [...delivered].join(" "));
}

/** @type {(room?: Room) => Fields[]} */
const waitingIn = (room) => [...waiting.values()].filter((line) => line.room === room?.name && Boolean(line.private) === (room?.kind === "private"));

/**
 * The waiting lines that are not among a room's items. They stand behind those.
 * @param {Room} [room]
 * @returns {Fields[]}
 */
export function unsaid(room) {
  const { peerId, nick } = app.me;
  /** @param {Fields} line */
  const isSaid = ({ messageId }) => messageId && room?.items.some((item) => item.messageId === messageId);
  return waitingIn(room).filter((line) => !line.corrects && !isSaid(line))
    .map((line) => Object.assign(line, { peerId, nick, isOwn: true, dayMs: line.timeMs }));
}

/**
 * What is known of the delivery of an item in a room, or of its latest change.
 * @param {Fields} item
 * @returns {"waiting" | "delivered" | undefined}
 */
export function stateOf({ isOwn, deleted, outboxId, messageId }) {
  if (!isOwn) return;
  if (outboxId || [...waiting.values()].some((line) => (line.corrects || line.messageId) === messageId)) return "waiting";
  if (delivered.has(messageId?.slice(0, ID_DIGITS)) && !deleted) return "delivered";
}

export const MEANINGS = { waiting: "No other member has it yet", delivered: "Another member has it" };

/** @type {(state: "waiting" | "delivered") => HTMLElement} */
export const markOf = (state) => el("span." + state, { title: MEANINGS[state] }, icon(state),
  state === "waiting" ? el("span", state) : el("span.vh", MEANINGS[state]));

/**
 * Gives a command whose line may wait. Returns the error, if there is one.
 * @param {string} cmd
 * @param {Room} room
 * @param {Fields} fields
 * @returns {Promise<string | undefined>}
 */
export async function post(cmd, room, fields) {
  const { why, error } = await ask(cmd, { room: room.name, outbox: true, ...fields });
  if (error !== "not_stored") return why;
  // Such a line waits all the same, and must not be sent twice.
  toast(why);
}

on("line_state", (line) => {
  const { outboxId, state, messageId } = line;
  const room = rooms.get(line.room);
  const formerId = waiting.get(outboxId)?.messageId;
  // A line that nobody has taken for days is signed anew.
  if (room && formerId && formerId !== messageId) room.items = room.items.filter((item) => item.messageId !== formerId);
  if (state === "waiting") waiting.set(outboxId, line);
  else waiting.delete(outboxId);
  if (state === "delivered" && messageId) delivered.add((line.corrects || messageId).slice(0, ID_DIGITS));
  if (delivered.size > DELIVERIES) delivered.delete([...delivered][0]);
  redraw();
});
on("started leaving", keepDeliveries);
on("started lagged", async () => {
  const { lines } = await ask("outbox");
  if (!lines) return;
  waiting.clear();
  for (const line of lines) waiting.set(line.outboxId, line);
  redraw();
});
on("draw", () => {
  const lines = waitingIn(app.room);
  const reason = lines.findLast((line) => line.reason)?.reason;
  write("unsent", reason ? sentence(`${lines.length} ${lines.length > 1 ? "messages wait" : "message waits"}: ${reason}`) : "");
});
