// The outbox in the same JSON as a node's.
import { ACTION } from "../rooms/envelope.js";
import { refuseUnless } from "../tasks.js";
import { inRoom } from "./events.js";

/**
 * @typedef {import("../../../src/app/frontend/web/page/backend.js").Fields} Fields
 * @typedef {import("../client.js").Client} Client
 * @typedef {import("../rooms/room.js").Room} Room
 */

/** @type {(room: Room, line: import("../rooms/outbox.js").Line, state: string) => Fields} */
export function lineState(room, { outboxId, timeMs, body, signed }, state) {
  const kind = body.kind === ACTION ? "action" : "text", reason = state === "waiting" && room.whyWaiting;
  const more = { ...(signed && { messageId: signed.messageId }), ...(reason && { reason }) };
  return { event: "line_state", ...inRoom(room), outboxId, state, timeMs, ...body, kind, ...more };
}

/** @type {(client: Client) => Fields} */
export const outbox = ({ waiting }) => ({ lines: waiting.map(({ room, line }) => lineState(room, line, "waiting")) });

/** @type {(client: Client, command: Fields) => void} */
export function unsend({ waiting }, { outboxId }) {
  const found = waiting.find(({ line }) => line.outboxId === outboxId && !line.signed);
  refuseUnless(found, "bad_value", `the message '${outboxId}' does not wait, or has gone out already`);
  found?.room.outbox.remove(found.line, "dropped");
}
