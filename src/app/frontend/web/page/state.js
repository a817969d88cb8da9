// What the parts of the interface share: the back end, its events, and the rooms.
import { batched } from "./dom.js";
import { withNames } from "./names.js";
import { lookOf } from "./privacy.js";

/** @import { Backend, Fields } from "./backend.js" */

/**
 * A room, or a conversation with one peer.
 * @typedef {object} Room
 * @property {string} name
 * @property {"private" | "public" | "direct"} kind
 * @property {Fields} [peer] The other end of a direct conversation.
 * @property {boolean} [isOwner]
 * @property {boolean} [isPlain] It carries bare text, so no replies or edits.
 * @property {Fields} [roster] The answer to `members`, in a private room.
 * @property {Fields[]} [leaves] The leaves in the roster, if this node is their hub.
 * @property {string} [leafCount] How many of them are online, as a text for the room's head.
 * @property {boolean} [isRosterFresh] No event has outdated it.
 * @property {Map<string, Fields>} [named] The devices that owners have named, also removed ones.
 * @property {Set<string>} [faces] How the names of the roster's people look.
 * @property {Fields[]} members Those who are online, without the user.
 * @property {Map<string, Fields>} known Everybody who was seen here, the latest last.
 * @property {Map<string, number>} typing Until when each peer counts as typing.
 * @property {Map<string, number>} hues
 * @property {Fields[]} items Messages, attachments and notes, the oldest first.
 * @property {boolean} [hasMore] The history may have earlier ones.
 * @property {Past} [past] It is in sight in place of `items`, after a jump to an old message.
 * @property {{item: Fields, isEdit: boolean, draft: string}} [target] The message that the user replies to or edits.
 * @property {number} unread
 * @property {Fields} [mark] The first item that was unread.
 * @property {string} draft
 * @property {Fields[]} staged Files that leave with the next message.
 * @property {() => void} [refresh]
 */

/**
 * A part of a room's history. `isJoined`: nothing is missing between it and the room's items.
 * @typedef {{name: string, items: Fields[], hasMore?: boolean, isJoined?: boolean}} Past
 */

/** @type {Map<string, Room>} */
export const rooms = new Map();

/**
 * `me` is the answer to `status`, and `room` the one in sight. `mayGrant`: this page may pair, and change rights.
 * `peers` are connected. `browsers`: the peers that are known to be member pages. `isLinked`: the back end has a connection.
 * @type {{backend: Backend, me: Fields, muted: Fields[], peers: Fields[], contacts: Fields[], browsers: Set<string>,
 *   room?: Room, nearby?: string[], mayGrant?: boolean, hasMail?: boolean, isLinked?: boolean}}
 */
export const app = { backend: Object(), me: {}, muted: [], peers: [], contacts: [], browsers: new Set() };

/** @type {Map<string, ((event: Fields) => unknown)[]>} */
const handlers = new Map();

/**
 * Listens to events of the back end, or of the interface: `looked` after `look`, `draw` when rooms or members have
 * changed, `place` when the user moves, `showing` before and `shown` after another room comes into sight, `view` for another part
 * of the page, `item` for a new item of a room, and `leaving` when the page may be about to end.
 * The parts that only a node's page has also get `peers`, `facts`, `person`, `invited`, `pairing_begun`,
 * `recovery_code`, `revoke` and `readings`.
 * @param {string} names
 * @param {(event: Fields) => unknown} handler
 */
export function on(names, handler) {
  for (const name of names.split(" ")) handlers.set(name, [...(handlers.get(name) || []), handler]);
}

/**
 * @param {string} name
 * @param {Fields} event
 */
export const emit = (name, event = {}) => handlers.get(name)?.forEach((handler) => handler(event));

export const redraw = batched(() => emit("draw"), 16);

/** @param {string} cmd */
export const can = (cmd) => app.backend.can(cmd);

/**
 * Gives a command, and returns its answer. Only that of a failed one has `why`.
 * @param {string | undefined} cmd
 * @param {Fields} [fields]
 * @returns {Promise<Fields>}
 */
export const ask = async (cmd, fields) => can(cmd || "slash")
  ? app.backend.ask({ cmd, ...fields }).catch(({ error, message, notes }) => ({ error, notes, why: withNames(message) }))
  : { why: "only a node's page can do that" };

/**
 * The same for a wish of the user. Returns the error, if there is one.
 * @param {string | undefined} cmd
 * @param {Fields} fields
 * @param {(answer: Fields) => any} then
 */
export async function want(cmd, fields, then = look) {
  const answer = await ask(cmd, fields);
  return answer.why ?? then(answer);
}

/**
 * The room of a name, which is made if it is new.
 * @param {string} name
 * @returns {Room}
 */
export function roomOf(name) {
  const room = rooms.get(name) || {
    name, kind: "direct", members: [], items: [], unread: 0, draft: "", staged: [],
    known: new Map(), typing: new Map(), hues: new Map(),
  };
  rooms.set(name, room);
  return room;
}

let looking = Promise.resolve();
let isQueued = false;

/** Asks for all that no event reports. Calls that come during a look share the next one. */
export function look() {
  if (!isQueued) looking = looking.then(lookNow, lookNow);
  isQueued = true;
  return looking;
}

async function lookNow() {
  isQueued = false;
  const [me, joined] = await Promise.all([ask("status"), ask("rooms")]);
  if (me.why || joined.why) return;
  app.me = me;
  app.nearby = joined.nearby;
  for (const name of me.rooms) {
    const found = joined.rooms.find(({ room }) => room === name);
    // It was left between the two answers.
    if (!found) continue;
    const kind = found.private ? "private" : "public";
    // Nothing that was written for a private room stays for a public one of its name.
    if (rooms.get(name)?.kind !== kind) rooms.delete(name);
    // A leaf sees only its hub.
    const members = (found.hub ? [found.hub] : found.members).map((member) => ({ ...member, room: name }));
    Object.assign(roomOf(name), { kind, members, isOwner: found.role === "owner", isPlain: found.plain });
  }
  for (const [name, { peer }] of rooms) if (!peer && !me.rooms.includes(name)) rooms.delete(name);
  for (const room of rooms.values()) if (room.kind === "private" && (room === app.room || !room.isRosterFresh)) await lookAtRoster(room);
  emit("looked");
  emit("draw");
}

/** @param {Room} room */
async function lookAtRoster(room) {
  room.isRosterFresh = true;
  const roster = await ask("members", { room: room.name });
  if (roster.why) return;
  room.roster = roster;
  room.leaves = roster.devices.filter(({ role, local }) => role === "leaf" && !local);
  room.named = new Map([...roster.devices, ...roster.removed].filter(({ name }) => name).map((device) => [device.peerId, device]));
  room.faces = new Set(roster.devices.flatMap(({ person }) => person || []).map(lookOf));
}

on("room_opened owners_changed member_joined member_renamed", (event) => {
  const room = rooms.get(event.room);
  if (room) room.isRosterFresh = false;
});
