// Two members compare what they remember of a room, and send each other what is missing: crates/history/src/sync.rs.
import { Cursor, EMPTY, bigEndian, chunks, concat, ensure, equal, hex, number, random } from "../bytes.js";
import { hash } from "../keys.js";
import * as limits from "../limits.js";
import { bytes, fixed64, message, string, uint } from "../protobuf.js";
import { msOf } from "./envelope.js";
import { initiate, order, reconcile } from "./ranges.js";

export const PROTOCOL = "/warren/history/1.0.0";
const Hello = message({
  topic: [1, string], nonce: [2, bytes], since: [3, fixed64], digest: [4, bytes], proof: [6, bytes], window: [7, bytes],
});
const Step = message({ ranges: [1, bytes], wanted: [2, bytes], envelopes: [3, bytes], handled: [4, uint] });

const UNLIMITED = 2n ** 64n - 1n;

/**
 * All messages from a time on: crates/history/src/window.rs. Without a window, a node reads its whole history, and
 * concludes afterwards that the page has nothing more for it. `waiting` asks the peer to accept messages of that age.
 */
function windowFrom(ms) {
  const from = BigInt(ms) << 16n;
  const words = { from, until: UNLIMITED, needed: 0, budget: UNLIMITED, bytes: 0, flags: 0, run: 0, numbers: 0, waiting: from };
  return concat(...Object.values(words).map((word) => bigEndian(word, 8)));
}

const hello = (room, peer, since = 0) => ({
  topic: room.topic,
  nonce: random(16),
  since: BigInt(since || room.log.since(Date.now())),
  proof: room.access?.proof(peer),
  window: since ? windowFrom(since) : EMPTY,
});
const mayRead = (room, peer, { proof }) => !room.access || room.access.sharesWith(peer, proof);

/** The messages of this page under the IDs of one exchange, and those that it has received. */
class Side {
  received = [];
  receivedBytes = 0;
  #steps = 0;
  #data;

  constructor(log, first, second) {
    const nonces = concat(first.nonce, second.nonce);
    const common = log.compared.filter(({ time }) => msOf(time) >= first.since && msOf(time) >= second.since);
    this.items = common.map(({ id, time, data }) => ({ ms: msOf(time), id: hash(nonces, id), messageId: id, data }));
    this.digest = hash(nonces, ...this.items.map(({ id }) => id));
    this.items.sort(order);
    this.#data = new Map(this.items.map(({ id, data }) => [hex(id), data]));
  }

  /** The message IDs of all items but these. */
  except(ids) {
    const lacking = new Set(ids.map(hex));
    return this.items.filter(({ id }) => !lacking.has(hex(id))).map(({ messageId }) => messageId);
  }

  /** As many of these messages as fit into a step. */
  pack(ids) {
    const parts = [];
    let handled = 0;
    for (let size = 0; handled < ids.length; handled++) {
      const data = this.#data.get(hex(ids[handled]));
      if (!data) continue;
      size += data.length;
      if (size > limits.HISTORY_STEP_BYTES) break;
      parts.push(bigEndian(data.length, 2), data);
    }
    return { envelopes: concat(...parts), handled };
  }

  async receive(stream) {
    const step = await stream.receive(Step, limits.HISTORY_MESSAGE_BYTES);
    this.receivedBytes += step.envelopes.length;
    ensure(++this.#steps <= limits.HISTORY_STEPS && this.receivedBytes <= limits.LOG_BYTES, "the peer sends too much");
    for (const cursor = new Cursor(step.envelopes); cursor.rest.length; ) {
      ensure(this.received.push(cursor.take(number(cursor.take(2)))) <= limits.HISTORY_ENTRIES, "the peer sends too much");
    }
    return step;
  }
}

/** Compares the messages from the time `since` on. Returns whether both have the same now: one exchange carries only so much. */
export async function ask(stream, connection, room, since) {
  const own = hello(room, connection.peer, since);
  stream.send(Hello, own);
  const other = await stream.receive(Hello);
  ensure(mayRead(room, connection.peer, other), "the peer is no member");
  const side = new Side(room.log, own, other), have = [], need = [], pushed = [];
  try {
    let ranges = equal(side.digest, other.digest) ? EMPTY : initiate(side.items), sent = 0;
    const mayPush = () => have.length > 0 && sent <= limits.HISTORY_STEP_BYTES;
    while ((ranges.length || need.length || mayPush()) && side.receivedBytes < limits.HISTORY_SYNC_BYTES) {
      const { envelopes, handled } = side.pack(mayPush() ? have : []);
      pushed.push(...have.splice(0, handled));
      sent += envelopes.length;
      stream.send(Step, { ranges, wanted: concat(...need.slice(0, limits.HISTORY_WANTED)), envelopes });
      const step = await side.receive(stream);
      need.splice(0, step.handled);
      ranges = step.ranges.length ? reconcile(side.items, step.ranges, { have, need }) : EMPTY;
    }
    // The peer may yet refuse what it was sent just now. But it never lists a line that has expired there after it arrived.
    const expired = since ? side.items.filter(({ ms }) => ms < Date.now() - limits.HISTORY_AGE).map(({ id }) => hex(id)) : [];
    if (!ranges.length) room.outbox.confirm(side.except([...have, ...pushed.filter((id) => !expired.includes(hex(id)))]));
    return !ranges.length && !need.length && !have.length;
  } finally {
    stream.close();
    await room.recover(side.received, connection);
  }
}

export async function answer(stream, connection, rooms) {
  const other = await stream.receive(Hello);
  const room = rooms.find(({ topic }) => topic === other.topic);
  if (!room || !mayRead(room, connection.peer, other)) return;
  const own = hello(room, connection.peer);
  // Another page asks for the sake of its outbox, whose lines may be older than this page's history.
  if (other.since < own.since && equal(other.window, windowFrom(other.since))) own.since = other.since;
  const side = new Side(room.log, other, own);
  stream.send(Hello, { ...own, digest: side.digest });
  try {
    while (await stream.hasMore()) {
      const { ranges, wanted } = await side.receive(stream);
      stream.send(Step, { ranges: ranges.length ? reconcile(side.items, ranges) : EMPTY, ...side.pack([...chunks(wanted, 32)]) });
    }
  } finally {
    await room.recover(side.received, connection, Number(own.since));
  }
}
