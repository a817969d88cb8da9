// The events of docs/reference/json.md, from what has changed in the client since the last look.
import { writeReference } from "../bodies/body.js";
import { base64url, hex } from "../bytes.js";
import * as limits from "../limits.js";
import { ACTION, ATTACHMENT, shownMs } from "../rooms/envelope.js";
import { runOf } from "../rooms/order.js";
import { DELETED, readReply } from "../rooms/revisions.js";
import { ownersChanged } from "./roster.js";

/**
 * @typedef {import("../../../src/app/frontend/web/page/backend.js").Fields} Fields
 * @typedef {import("../client.js").Client} Client
 * @typedef {import("../rooms/room.js").Room} Room
 *
 * @typedef {object} Told What the interface knows of a room.
 * @property {WeakSet<object>} lines
 * @property {WeakSet<object>} gaps The messages before which a gap was told.
 * @property {Map<string, string | undefined>} members
 * @property {number} since When the page entered it.
 * @property {number} linked When the page entered it, or was last cut off.
 * @property {boolean} [wasCutOff]
 * @property {boolean} [hadGap] Whether the room had unreadable messages.
 * @property {number | undefined} changes Of its roster and its hold.
 * @property {import("./roster.js").Ownership | undefined} ownership
 * @property {number} closedNote When to say that it has not opened.
 */

/** @type {(bytes: Uint8Array) => string} */
function base64(bytes) {
  const word = base64url(bytes).replaceAll("-", "+").replaceAll("_", "/");
  return word.padEnd(4 * Math.ceil(word.length / 4), "=");
}

/** @type {(room: Room) => Fields} */
export const inRoom = (room) => ({ room: room.name, ...(room.access && { private: true }) });

/** @type {(room: Room, reply: Uint8Array) => Fields} */
function replyOf(room, reply) {
  const fields = readReply(reply), line = room.log.entries.find(({ messageId }) => messageId === fields.replyTo);
  const text = line && line.revision < DELETED && (line.large?.name ?? (line.parts?.[0] ?? line).text);
  return { ...fields, ...(text && { quote: { peerId: line.author, nick: line.nick, text } }) };
}

/**
 * A line of the conversation as `message` or `large` have it.
 * @type {(room: Room, line: Fields) => Fields}
 */
export function fieldsOf(room, { author, nick, time, lead, kind, text, large, id, messageId = hex(id), revision, reply }) {
  const from = { ...inRoom(room), peerId: author, nick, timeMs: shownMs(time, lead) };
  const links = { ...(revision && { [revision < DELETED ? "edited" : "deleted"]: true }), ...(reply?.length && replyOf(room, reply)) };
  if (!large) return { ...from, kind: kind === ACTION ? "action" : "text", text, messageId, ...links };
  const { size, mediaType, name } = large, labels = { ...(mediaType && { mediaType }), ...(name && { name }) };
  const reference = base64(writeReference(large));
  return { event: "large", ...from, subject: ATTACHMENT, size, ...labels, reference, messageId, ...links };
}

/**
 * A node tells a `gap` in its turn, and the interface shows it at the end. A page has shown the later lines already, so
 * its note comes as a line of the history, which has a place.
 * @type {(room: Room, line: Fields) => Fields}
 */
function noteOf(room, { author, nick, time, lead, missing }) {
  const from = `\u2068${nick}\u2069 (…${author.slice(-6)})`;
  const note = `${missing} message${missing > 1 ? "s" : ""} from ${from} did not arrive`;
  return { event: "message", ...inRoom(room), history: true, timeMs: shownMs(time, lead) - 1, note };
}

/** @type {(line: Fields, earlier: Fields) => boolean} */
const follows = (line, earlier) => line.author === earlier.author && line.time > earlier.time && runOf(line) === runOf(earlier);

/** @type {(room: Room, now: number) => Told} */
const newTold = (room, now) => ({
  lines: new WeakSet(room.lines()),
  gaps: new WeakSet(),
  members: new Map(),
  since: now,
  linked: now,
  changes: room.access?.changes,
  ownership: room.access?.ownership,
  closedNote: now + limits.ARRIVAL,
});

export class Events {
  /** @type {WeakMap<Room, Told>} */
  #told = new WeakMap();
  /** @type {Set<string>} */
  #peers = new Set();
  #client;

  /** @param {Client} client */
  constructor(client) {
    this.#client = client;
  }

  /**
   * @param {number} now
   * @returns {Generator<Fields>}
   */
  *take(now) {
    const { rooms, swarm } = this.#client, before = this.#peers;
    this.#peers = new Set(swarm.connections.map(({ peer }) => peer));
    for (const peerId of before) if (!this.#peers.has(peerId)) yield { event: "peer_disconnected", peerId };
    for (const { peer, addr, isRelayed } of swarm.connections) {
      if (!before.has(peer)) yield { event: "peer_connected", peerId: peer, addr, path: isRelayed ? "relayed" : "direct" };
    }
    for (const room of rooms.values()) {
      // The interface asks a new room for its history.
      const told = this.#told.get(room) ?? newTold(room, now);
      this.#told.set(room, told);
      if (room.topic && told.changes !== room.access?.changes) yield { event: "room_opened", room: room.name };
      told.changes = room.access?.changes;
      const ownership = room.access?.ownership, changed = ownership && told.ownership && ownersChanged(room.name, told.ownership, ownership);
      told.ownership = ownership ?? told.ownership;
      if (changed) yield changed;
      if (room.topic || room.access?.isRefused || room.access?.awaitsOwner) told.closedNote = Infinity;
      if (now >= told.closedNote) {
        told.closedNote = Infinity;
        yield { event: "error", error: "closed", message: `The room '${room.name}' opens when one of its members is connected.` };
      }
      const changes = [...this.#members(room, told)];
      // Members have not left if this page is cut off, nor just come if they answer its first announcement. The interface only
      // has to look again.
      if (room.isCutOff || told.wasCutOff) told.linked = now;
      told.wasCutOff = room.isCutOff;
      if (now >= told.linked + limits.ARRIVAL) yield* changes;
      else if (changes.length) yield { event: "room_opened", room: room.name };
      yield* this.#lines(room, told);
      if (room.hasGap && !told.hadGap) yield { event: "gap", ...inRoom(room), count: 0, unknown: true };
      told.hadGap = room.hasGap;
    }
  }

  /**
   * @param {Room} room
   * @param {Told} told
   */
  *#members(room, told) {
    const before = told.members, { name } = room;
    // A neighbour is announced when its nickname is known. The members of a plain room have none.
    told.members = new Map([...room.members()].filter(([, nick]) => nick || room.isPlain));
    for (const [peerId, nick] of told.members) {
      if (!before.has(peerId)) yield { event: "member_joined", room: name, peerId, nick };
      else if (before.get(peerId) !== nick) yield { event: "member_renamed", room: name, peerId, nick };
    }
    for (const [peerId, nick] of before) if (!told.members.has(peerId)) yield { event: "member_left", room: name, peerId, nick };
  }

  /**
   * A line whose place is before one that was told counts as history, so that the interface puts it there. An edited or
   * deleted line is told again under its first ID, where a node tells the correction.
   * @param {Room} room
   * @param {Told} told
   */
  *#lines(room, told) {
    /** @type {Fields[]} */
    const lines = room.lines(), last = lines.findLastIndex((line) => told.lines.has(line));
    for (const [at, line] of lines.entries()) {
      const [known, key] = line.hole ? [told.gaps, line.hole.next] : [told.lines, line];
      if (known.has(key)) continue;
      known.add(key);
      if (line.missing) {
        yield noteOf(room, line);
        continue;
      }
      const timeMs = shownMs(line.time, line.lead);
      // A new line of an author whose clock is behind would else appear where nobody looks.
      const isBehind = !line.isRecovered && timeMs < Date.now() - limits.CLOCK_FOLLOWED;
      const isOvertaken = () => lines.some((other) => follows(other, line) && told.lines.has(other));
      const isLate = (at < last && (!isBehind || isOvertaken())) || line.revision > 0 || (line.isRecovered && timeMs < told.since);
      const event = line.author === this.#client.own.peer && !line.isRecovered ? "said" : "message";
      yield { event, ...fieldsOf(room, line), ...(isLate && { history: true }) };
    }
  }
}
