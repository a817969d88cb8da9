// The reference to a large value, and its bytes as peers exchange them: crates/model/src/large.rs and
// crates/engine/src/api/payload.rs.
import { chacha20 } from "@noble/ciphers/chacha.js";
import { Cursor, EMPTY, bigEndian, chunks, concat, ensure, equal, number, text, utf8 } from "../bytes.js";
import { hash } from "../keys.js";
import * as limits from "../limits.js";
import { pause } from "../tasks.js";

/**
 * @typedef {{ size: number, hash: Uint8Array }} BodyId The hash is that of the hashes of the pieces.
 * @typedef {BodyId & { key: Uint8Array, mediaType: string, name: string }} Reference Only in a private room has the key any
 *   bytes. The media type and the name are the author's words.
 */

const HASH_BYTES = 32;
export const KEY_BYTES = 32;

/** @type {(bytes: Uint8Array) => Uint8Array} */
export const writeShort = (bytes) => concat([bytes.length], bytes);
/** @type {(cursor: Cursor) => Uint8Array} */
export const readShort = (cursor) => cursor.take(cursor.take(1)[0]);
/** @type {(id: BodyId) => Uint8Array} */
export const writeId = (id) => concat(bigEndian(id.size, 4), id.hash);

/** @type {(cursor: Cursor) => BodyId} */
export function readId(cursor) {
  const size = number(cursor.take(4));
  ensure(size > 0, "a body is empty");
  return { size, hash: cursor.take(HASH_BYTES).slice() };
}

/** @type {(reference: Reference) => Uint8Array} */
export const writeReference = (reference) =>
  concat(writeId(reference), ...[reference.key, utf8(reference.mediaType), utf8(reference.name)].map(writeShort));

/**
 * Throws if it is malformed. Later versions may append more.
 * @type {(bytes: Uint8Array) => Reference}
 */
export function readReference(bytes) {
  const cursor = new Cursor(bytes), id = readId(cursor), key = readShort(cursor).slice();
  ensure([0, KEY_BYTES].includes(key.length), "the key of a body is malformed");
  return { ...id, key, mediaType: text(readShort(cursor)), name: text(readShort(cursor)) };
}

/**
 * Encrypts a piece, or decrypts it. The AEAD of RFC 8439 begins its key stream at block 1.
 * @type {(key: Uint8Array, at: number, piece: Uint8Array) => Uint8Array}
 */
const applyKey = (key, at, piece) => (key.length ? chacha20(key, bigEndian(at, 12), piece, undefined, 1) : piece);

/**
 * Calls `work` with each piece, and lets the page draw in between.
 * @param {Uint8Array} bytes
 * @param {(piece: Uint8Array, at: number) => void} work
 */
async function eachPiece(bytes, work) {
  let at = 0;
  for (const piece of chunks(bytes, limits.BODY_PIECE_BYTES)) {
    work(piece, at++);
    if (at % limits.PIECES_PER_TURN === 0) await pause(0);
  }
}

/** A body, or its first pieces. It has only verified ones, and in a private room only encrypted ones. */
export class Body {
  /** Of the pieces that it has. */
  count = 0;
  /** @type {Uint8Array} Of each piece. */
  hashes = EMPTY;
  /** @type {Uint8Array} */
  bytes = EMPTY;

  /** @param {BodyId} id */
  constructor({ size, hash }) {
    this.size = size;
    this.hash = hash;
    this.total = Math.ceil(size / limits.BODY_PIECE_BYTES);
  }

  /**
   * Makes a body of clear bytes, which it takes over.
   * @param {Uint8Array} bytes
   * @param {Uint8Array} key
   */
  static async seal(bytes, key) {
    /** @type {Uint8Array[]} */
    const each = [];
    await eachPiece(bytes, (piece, at) => {
      piece.set(applyKey(key, at, piece));
      each.push(hash(piece));
    });
    const hashes = concat(...each);
    return Object.assign(new Body({ size: bytes.length, hash: hash(hashes) }), { hashes, bytes, count: each.length });
  }

  /**
   * Makes a body of stored bytes, or throws if they are damaged.
   * @param {BodyId} id
   * @param {Uint8Array} bytes
   */
  static async verify(id, bytes) {
    const body = await Body.seal(bytes, EMPTY);
    ensure(body.size === id.size && equal(body.hash, id.hash), "a stored body is damaged");
    return body;
  }

  get isWhole() {
    return this.count === this.total;
  }

  /** Bytes that it has. */
  get done() {
    return Math.min(this.size, this.count * limits.BODY_PIECE_BYTES);
  }

  /**
   * Returns whether these are the hashes of its pieces.
   * @param {Uint8Array} hashes
   */
  begin(hashes) {
    if (hashes.length !== this.total * HASH_BYTES || !equal(hash(hashes), this.hash)) return false;
    this.hashes = hashes;
    this.bytes = new Uint8Array(this.size);
    return true;
  }

  /**
   * Returns whether this is the next piece.
   * @param {Uint8Array} piece
   */
  add(piece) {
    const place = this.piece(this.count), from = this.count * HASH_BYTES;
    if (piece.length !== place.length || !equal(hash(piece), this.hashes.subarray(from, from + HASH_BYTES))) return false;
    place.set(piece);
    this.count++;
    return true;
  }

  /** @param {number} at */
  piece(at) {
    return this.bytes.subarray(at * limits.BODY_PIECE_BYTES, (at + 1) * limits.BODY_PIECE_BYTES);
  }

  /**
   * A copy of the clear bytes.
   * @param {Uint8Array} key
   */
  async open(key) {
    const clear = this.bytes.slice();
    if (key.length) await eachPiece(clear, (piece, at) => piece.set(applyKey(key, at, piece)));
    return clear;
  }
}
