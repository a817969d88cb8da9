// The commands of docs/reference/json.md that a page has. Each returns the fields of its `ok`, or throws.
import { encode as encodeQr } from "uqr";
import { findInvitation, lookAlikeWarning, lookOf } from "../../../src/app/frontend/web/page/privacy.js";
import { hex } from "../bytes.js";
import * as limits from "../limits.js";
import { ACTION, TEXT, shownMs } from "../rooms/envelope.js";
import { hasSecret } from "../rooms/invitation.js";
import { hasRecoveryCode } from "../rooms/recovery.js";
import { attempt, refuseUnless } from "../tasks.js";
import { fieldsOf, inRoom } from "./events.js";
import { outbox, unsend } from "./outbox.js";
import { rosterOf } from "./roster.js";

/**
 * @typedef {import("../../../src/app/frontend/web/page/backend.js").Fields} Fields
 * @typedef {import("../client.js").Client} Client
 * @typedef {import("../rooms/room.js").Room} Room
 */

/** Blanks and invisible marks around a name, which no room has: `Room::read` in crates/model/src/lib.rs. */
const EDGES = /^[\s\u200b-\u200f\u202a-\u202e\u2060-\u206f]+|[\s\u200b-\u200f\u202a-\u202e\u2060-\u206f]+$/g;

/**
 * The room of that name, or else the first one.
 * @type {(client: Client, name?: string) => Room}
 */
export function roomOf({ rooms }, name) {
  const room = name ? rooms.get(name) : rooms.values().next().value;
  refuseUnless(room, "not_in_room", name ? `you are not in the room '${name}'` : "join a room first");
  return room;
}

/**
 * Why the page reaches nobody, or "".
 * @type {(client: Client) => string}
 */
export function adviceOn({ swarm: { book, connections } }) {
  if (!book.size) return "this page knows no node; paste an invitation";
  if (!connections.length && navigator.onLine === false) return "this device is offline";
  const failed = !connections.length && [...book.values()].findLast(({ error }) => error);
  return failed ? `no node answers: ${failed.error}` : "";
}

/**
 * What the user must know of a room, as a sentence; or "".
 * @type {(client: Client, room: Room) => string}
 */
export function troubleIn({ leftPrivate }, { name, access, outOfTime }) {
  // The interface warns of the private rooms that it shows.
  if (!access && leftPrivate.some((other) => lookOf(other) === lookOf(name))) return lookAlikeWarning(name, leftPrivate);
  if (access?.isRefused) return `You were removed from '${name}', or the invitation has ended. Ask an owner for a new one.`;
  if (access?.awaitsOwner) return `The room '${name}' opens when an owner is online and has admitted this device.`;
  return outOfTime ? `The messages of ${outOfTime.nick} are not shown: its clock or this device's is wrong.` : "";
}

/** @type {(room: Room) => Fields} */
function describe(room) {
  const members = [...room.members()].map(([peerId, nick]) => ({ peerId, ...(nick && { nick }) }));
  const kind = { private: Boolean(room.access), ...(room.access && { role: "member" }), ...(room.isPlain && { plain: true }) };
  return { room: room.name, ...kind, members, mesh: room.neighbours.length };
}

/** @type {(room: Room, text: string) => void} */
function checkText(room, text) {
  refuseUnless(text, "empty", "the message is empty");
  refuseUnless(room.access || !hasSecret(text), "publish", "not sent: it has an invitation to a private room, and this room is public");
  refuseUnless(!hasRecoveryCode(text), "publish", "not sent: it has a recovery code, with which any reader could take a room");
}

/** @type {(room: Room, command: Fields) => Fields} */
export function replyIn(room, { replyTo, replyTimeMs = 0 }) {
  if (replyTo === undefined) return {};
  const isValid = /^[\da-f]{64}$/.test(replyTo) && Number.isSafeInteger(replyTimeMs) && replyTimeMs >= 0;
  refuseUnless(isValid, "bad_value", `'${replyTo}' at '${replyTimeMs}' names no message; give its messageId and timeMs`);
  refuseUnless(!room.isPlain, "no_actions", "a plain room carries only text");
  return { replyTo, replyTimeMs };
}

/** @type {(room: Room, messageId: string, text?: string) => Promise<Fields>} */
const change = async (room, messageId, text) => ({ ...inRoom(room), messageId: (await room.change(messageId, text)).messageId });

/** @type {Record<string, (client: Client, command: Fields) => Fields | void | Promise<Fields>>} */
export const COMMANDS = {
  status(client) {
    const { own, nick, rooms, swarm } = client, all = [...rooms.values()];
    return {
      peerId: own.peer,
      nick,
      // A room that is not open yet may have a name for this page.
      unnamed: client.isUnnamed && !(all.length && all.every(({ isPlain, topic }) => isPlain || !topic)),
      rooms: [...rooms.keys()],
      privateRooms: all.filter(({ access }) => access).map(({ name }) => name),
      external: swarm.reservations.addrs(),
      connections: swarm.connections.length,
      reservations: swarm.reservations.relays.size,
      advice: adviceOn(client) || undefined,
      uptimeMs: Math.round(performance.now()),
      ...swarm.traffic,
    };
  },

  rooms: (client) => ({ rooms: [...client.rooms.values()].map(describe), nearby: client.nearby() }),

  members: (client, { room }) => rosterOf(roomOf(client, room), client.own.peer),

  peers({ rooms, swarm }) {
    const nicks = new Map([...rooms.values()].flatMap((room) => [...room.members()].filter(([, nick]) => nick)));
    const peers = swarm.connections.map(({ peer, addr, isRelayed, isInbound, rtt, traffic }) => ({
      peerId: peer,
      nick: nicks.get(peer),
      addrs: [addr],
      direction: isInbound ? "inbound" : "outbound",
      path: isRelayed ? "relayed" : "direct",
      rttMs: rtt,
      ...traffic,
    }));
    return { peers };
  },

  nat: ({ swarm }) => ({ nats: [], relays: [...swarm.reservations.relays].map(({ peer }) => peer) }),

  history(client, { room: name, limit = limits.HISTORY_LINES, before = Infinity, attachments }) {
    const room = roomOf(client, name);
    /** @type {Fields[]} */
    const all = room.lines();
    const wanted = all.filter(({ time, lead, large, missing }) => !missing && shownMs(time, lead) < before && (attachments || !large));
    const times = wanted.map(({ time, lead }) => shownMs(time, lead));
    let first = Math.max(0, wanted.length - Math.min(limit, limits.HISTORY_LINES_MOST));
    // As at a node, a page has all of its oldest millisecond: the next one ends before that.
    while (first > 0 && times[first - 1] === times[first]) first--;
    const latest = wanted.slice(first);
    const messages = latest.filter(({ large }) => !large).map((line) => fieldsOf(room, line));
    const large = latest.flatMap((line, index) => (line.large ? { ...fieldsOf(room, line), index } : []));
    return { ...inRoom(room), messages, large, ...(room.hasGap && { gap: true }) };
  },

  async send(client, { room: name, text, kind, outbox: mayWait, ...rest }) {
    const room = roomOf(client, name);
    checkText(room, text);
    const reply = replyIn(room, rest), body = { kind: kind === "action" ? ACTION : TEXT, text, ...reply };
    if (mayWait && !room.isPlain) return { ...inRoom(room), outboxId: room.post(body).outboxId, state: "waiting" };
    const { id } = await room.say(text, body.kind, reply);
    return { ...inRoom(room), messageId: hex(id) };
  },

  edit(client, { room: name, messageId, text }) {
    const room = roomOf(client, name);
    checkText(room, text);
    return change(room, messageId, text);
  },

  delete: (client, { room, messageId }) => change(roomOf(client, room), messageId),

  outbox,

  unsend,

  typing: (client, { room }) => roomOf(client, room).sayTyping(Date.now()),

  join(client, { room: line }) {
    const room = client.join(findInvitation(line) ?? line.replace(EDGES, ""));
    return { room: room.name, private: Boolean(room.access) };
  },

  leave: (client, { room }) => client.leave(roomOf(client, room)),

  invite(client, { room: name, role, once, validFor }) {
    const isPrivate = role || once || validFor || roomOf(client, name).access;
    refuseUnless(!isPrivate, "not_owner", "only an owner's node founds a private room, and invites to it");
    const room = roomOf(client, name);
    return { room: room.name, invitation: client.invite(room) };
  },

  nick: (client, { nick }) => client.rename(nick),

  connect: (client, { addr }) => client.connect(addr),

  qr(_, { text }) {
    const code = attempt(() => encodeQr(text, { border: 0, boostEcc: true }));
    refuseUnless(code, "too_long", "the text is too long for a QR code");
    return { rows: code.data.map((/** @type {boolean[]} */ row) => row.map(Number).join("")) };
  },
};
