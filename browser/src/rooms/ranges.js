// Range-based set reconciliation: negentropy, version 1 (NIP-77). Items and bounds are `{ ms, id }`, in that order.
import { Cursor, EMPTY, chunks, compare, concat, ensure, equal, fromLittleEndian, hex, littleEndian } from "../bytes.js";
import { hash } from "../keys.js";
import * as limits from "../limits.js";

const VERSION = 0x61, SKIP = 0, FINGERPRINT = 1, LIST = 2;
const BUCKETS = 16, ID_BYTES = 32, FINGERPRINT_BYTES = 16;
/** More than one split range and the end of a message take. */
const RESERVE = 2048;
const END = { ms: Infinity, id: EMPTY };

export const order = (a, b) => a.ms - b.ms || compare(a.id, b.id);

// Unlike protobuf's, these varints begin with their highest digit.
const varint = (value, more = 0) => [...(value < 128 ? [] : varint(Math.floor(value / 128), 128)), value % 128 | more];

function readVarint(cursor) {
  for (let value = 0; ; ) {
    const [byte] = cursor.take(1);
    value = value * 128 + (byte & 127);
    if (byte < 128) return value;
  }
}

function fingerprint(items) {
  const sum = items.reduce((sum, { id }) => sum + fromLittleEndian(id), 0n);
  return hash(littleEndian(sum, ID_BYTES), varint(items.length)).subarray(0, FINGERPRINT_BYTES);
}

class Writer {
  bytes = concat([VERSION]);
  #ms = 0;

  get space() {
    return limits.HISTORY_RANGE_BYTES - RESERVE - this.bytes.length;
  }

  range({ ms, id }, mode, ...payload) {
    this.bytes = concat(this.bytes, varint(ms === Infinity ? 0 : ms - this.#ms + 1), [id.length], id, [mode], ...payload);
    this.#ms = ms;
  }

  list(items, bound) {
    this.range(bound, LIST, varint(items.length), ...items.map(({ id }) => id));
  }

  split(items, bound) {
    if (items.length < 2 * BUCKETS) return this.list(items, bound);
    const edge = (bucket) => Math.floor((items.length * bucket) / BUCKETS);
    for (let bucket = 1; bucket <= BUCKETS; bucket++) {
      this.range(items[edge(bucket)] ?? bound, FINGERPRINT, fingerprint(items.slice(edge(bucket - 1), edge(bucket))));
    }
  }
}

function* read(message) {
  const cursor = new Cursor(message);
  ensure(cursor.take(1)[0] === VERSION && message.length <= limits.HISTORY_RANGE_BYTES, "malformed ranges");
  for (let ms = 0; cursor.rest.length; ) {
    ms += (readVarint(cursor) || Infinity) - 1;
    const id = cursor.take(readVarint(cursor)), mode = readVarint(cursor);
    ensure(id.length <= ID_BYTES && mode <= LIST, "malformed ranges");
    const size = mode === LIST ? ID_BYTES * readVarint(cursor) : mode === FINGERPRINT ? FINGERPRINT_BYTES : 0;
    yield { bound: { ms, id }, mode, payload: cursor.take(size) };
  }
}

export function initiate(items) {
  const writer = new Writer();
  writer.split(items, END);
  return writer.bytes;
}

/** Answers a message. The initiator passes `found`, whose lists `have` and `need` get IDs; its last answer is empty. */
export function reconcile(items, message, found) {
  const writer = new Writer();
  let upper = 0, skipped;
  for (const { bound, mode, payload } of read(message)) {
    const lower = upper;
    while (upper < items.length && order(items[upper], bound) < 0) upper++;
    const own = items.slice(lower, upper);
    if (mode === LIST && found) noteDifference(own.map(({ id }) => id), [...chunks(payload, ID_BYTES)], found);
    if (mode === SKIP || (mode === LIST ? found : equal(payload, fingerprint(own)))) {
      skipped = bound;
      continue;
    }
    const fitting = Math.ceil(writer.space / ID_BYTES);
    if (skipped) writer.range(skipped, SKIP);
    skipped = undefined;
    if (mode === LIST) {
      writer.list(own.slice(0, fitting), own[fitting] ?? bound);
      upper = Math.min(upper, lower + fitting);
    } else writer.split(own, bound);
    if (writer.space <= 0) {
      writer.range(END, FINGERPRINT, fingerprint(items.slice(upper)));
      break;
    }
  }
  return found && writer.bytes.length === 1 ? EMPTY : writer.bytes;
}

function noteDifference(ours, theirs, { have, need }) {
  const [here, there] = [ours, theirs].map((ids) => new Set(ids.map(hex)));
  have.push(...ours.filter((id) => !there.has(hex(id))));
  need.push(...theirs.filter((id) => !here.has(hex(id))));
}
