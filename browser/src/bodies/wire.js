// Peers ask each other for bodies, with one question on each stream: crates/engine/src/blobs/wire.rs.
import { Cursor, EMPTY, bigEndian, concat, ensure, number, text, utf8 } from "../bytes.js";
import * as limits from "../limits.js";
import { debug, timeout } from "../tasks.js";
import { readId, readShort, writeId, writeShort } from "./body.js";

/**
 * @typedef {import("./body.js").Body} Body
 * @typedef {import("./body.js").BodyId} BodyId
 * @typedef {import("../net/stream.js").Stream} Stream
 * @typedef {import("../net/connection.js").Connection} Connection
 * @typedef {import("../rooms/room.js").Room} Room
 */

export const PROTOCOL = "/warren/body/1.0.0";
/** The statuses of a body at a peer. */
export const LACKS = 0, FETCHES = 1, HOLDS = 2;
const GET = 0, OFFER = 1;
/** The rank of a value that is not retained. */
const PASSING = 1;
/** In place of a piece's number. */
const HAS_ALL = 0xffff;

/** A holder has sent something else than the body. */
export class Lie extends Error {}

/** @type {(stream: Stream, message: Uint8Array) => void} */
const send = (stream, message) => stream.write(concat(bigEndian(message.length, 2), message));
/** @type {(stream: Stream) => Promise<Uint8Array>} */
const receive = (stream) => timeout(limits.BODY_SILENCE, stream.read(2).then((length) => stream.read(number(length))));

/** @type {WeakMap<Connection, { running: number, waiting: (() => void)[] }>} */
const turns = new WeakMap();

/**
 * Asks a question, and returns what `work` makes of the answer. A node ends a peer's oldest stream for one too many, so
 * questions wait for their turn.
 * @template T
 * @param {Connection} connection
 * @param {Room} room
 * @param {Uint8Array} question
 * @param {(answer: Uint8Array, stream: Stream) => T | Promise<T>} work
 * @returns {Promise<T>}
 */
async function ask(connection, room, question, work) {
  const turn = turns.get(connection) ?? { running: 0, waiting: [] };
  turns.set(connection, turn);
  while (turn.running >= limits.STREAMS_PER_PEER) await new Promise((resolve) => turn.waiting.push(() => resolve(0)));
  turn.running++;
  const exchange = async (/** @type {Stream} */ stream) => {
    const { access, topic } = room;
    ensure(topic, "the room is closed");
    send(stream, concat(writeShort(utf8(topic)), writeShort(access?.proof(connection.peer) ?? EMPTY)));
    const proof = await receive(stream);
    ensure(!access || access.accepts(connection.peer, proof), "the peer is no member");
    send(stream, question);
    const result = await work(await receive(stream), stream);
    stream.close();
    // The holder's slot is free when the stream ends.
    await timeout(limits.CHECK_TIMEOUT, stream.hasMore()).catch(debug);
    return result;
  };
  try {
    return await connection.ask(PROTOCOL, exchange, limits.BODY_TURN + 2 * limits.BODY_SILENCE);
  } finally {
    turn.running--;
    turn.waiting.shift()?.();
  }
}

/**
 * Adds pieces to a body until it is whole, or the holder's turn is over. Returns the status of the body at that peer.
 * @param {Connection} connection
 * @param {Room} room
 * @param {Body} body
 * @param {() => void} onPiece
 * @returns {Promise<number>}
 */
export function get(connection, room, body, onPiece) {
  const hasHashes = body.hashes.length > 0;
  return ask(connection, room, concat([GET], writeId(body), [Number(hasHashes)]), async (answer, stream) => {
    if (answer[0] !== HOLDS) return answer[0];
    if (!hasHashes && !body.begin(answer.subarray(1))) throw new Lie("the hashes of a body are forged");
    await pull(stream, body, onPiece);
    send(stream, body.isWhole ? bigEndian(HAS_ALL, 2) : EMPTY);
    return HOLDS;
  });
}

/**
 * Asks for fewer pieces at once while they queue on the path, where chat and pings would wait behind them.
 * @param {Stream} stream
 * @param {Body} body
 * @param {() => void} onPiece
 */
async function pull(stream, body, onPiece) {
  /** @type {number[]} When each piece that is under way was asked for. */
  const asked = [], end = Date.now() + limits.BODY_TURN;
  for (let window = 2, fastest = Infinity; ; ) {
    while (Date.now() < end && asked.length < window && body.count + asked.length < body.total) {
      send(stream, bigEndian(body.count + asked.length, 2));
      asked.push(Date.now());
    }
    if (!asked.length) return;
    if (!body.add(await receive(stream))) throw new Lie("a piece of a body is forged");
    const took = Date.now() - Number(asked.shift());
    fastest = Math.min(fastest, took);
    window = took < fastest + limits.BODY_QUEUE ? Math.min(window + 1, limits.BODY_WINDOW) : Math.max(window - 1, 2);
    onPiece();
  }
}

/**
 * Names bodies to a peer, and returns the status of each there. A keeper, which cannot read references, then fetches them.
 * @param {Connection} connection
 * @param {Room} room
 * @param {(BodyId & { time: bigint })[]} bodies
 * @returns {Promise<Uint8Array>}
 */
export function offer(connection, room, bodies) {
  const offered = bodies.map((body) => concat(writeId(body), bigEndian(body.time, 8), [PASSING]));
  return ask(connection, room, concat([OFFER], ...offered), (statuses) => statuses);
}

/**
 * @typedef {object} Holder
 * @property {(room: Room, id: BodyId) => Promise<Body | undefined>} held
 * @property {(room: Room, id: BodyId) => number} status
 * @property {(room: Room, id: BodyId, from: Connection) => void} onOffered
 * @property {(room: Room, id: BodyId, to: Connection, bytes: number) => void} onServed With the bytes that the peer has.
 */

/**
 * @param {Stream} stream
 * @param {Connection} connection
 * @param {Room[]} rooms
 * @param {Holder} holder
 */
export async function answer(stream, connection, rooms, holder) {
  const hello = new Cursor(await receive(stream)), topic = text(readShort(hello));
  const room = rooms.find((room) => room.topic === topic), proof = readShort(hello);
  if (!room || (room.access && !room.access.sharesWith(connection.peer, proof))) return;
  send(stream, room.access?.proof(connection.peer) ?? EMPTY);
  const question = new Cursor(await receive(stream)), [kind] = question.take(1);
  if (kind === OFFER) {
    const statuses = [];
    while (question.rest.length && statuses.length < limits.BODY_OFFERED) {
      const id = readId(question);
      question.take(9); // Its time and its rank are for keepers.
      holder.onOffered(room, id, connection);
      statuses.push(holder.status(room, id));
    }
    return send(stream, concat(statuses));
  }
  ensure(kind === GET, "an unknown question about a body");
  const id = readId(question), [hasHashes] = question.take(1), body = await holder.held(room, id);
  if (!body) return send(stream, concat([holder.status(room, id)]));
  send(stream, concat([HOLDS], hasHashes ? EMPTY : body.hashes));
  // A member that is removed meanwhile gets no more, since the topic changes with the key.
  for (let served = 0; served <= body.total && room.topic === topic; served++) {
    const asked = await receive(stream), at = asked.length === 2 ? number(asked) : Infinity;
    if (at === HAS_ALL) holder.onServed(room, id, connection, body.size);
    if (at >= body.total) return;
    holder.onServed(room, id, connection, at * limits.BODY_PIECE_BYTES);
    send(stream, body.piece(at));
  }
}
