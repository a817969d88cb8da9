// Bytes, and their forms as text and as numbers.
import { bytesToHex, concatBytes, hexToBytes, randomBytes } from "@noble/hashes/utils.js";

export { bytesToHex as hex, hexToBytes as fromHex, randomBytes as random };
export const EMPTY = new Uint8Array();

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
export const utf8 = (string) => encoder.encode(string);
export const text = (bytes) => decoder.decode(bytes);

/** Joins byte arrays, lists of numbers and strings. */
export const concat = (...parts) => concatBytes(...parts.map(asBytes));
const asBytes = (part) => (typeof part === "string" ? utf8(part) : Array.isArray(part) ? Uint8Array.from(part) : part);

export function compare(a, b) {
  for (let at = 0; at < a.length && at < b.length; at++) if (a[at] !== b[at]) return a[at] - b[at];
  return a.length - b.length;
}
export const equal = (a, b) => compare(a, b) === 0;

export function* chunks(bytes, size) {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}

export const bigEndian = (value, size) => littleEndian(value, size).reverse();
export const littleEndian = (value, size) =>
  Uint8Array.from({ length: size }, (_, at) => Number((BigInt(value) >> BigInt(8 * at)) & 255n));
export const fromLittleEndian = (bytes) => bytes.reduceRight((sum, byte) => (sum << 8n) | BigInt(byte), 0n);
/** Big-endian, of up to six bytes. */
export const number = (bytes) => bytes.reduce((sum, byte) => sum * 256 + byte, 0);

export const varint = (value) => (value < 128 ? [value] : [value % 128 | 128, ...varint(Math.floor(value / 128))]);
/** Bytes behind their length as a varint. */
export const delimited = (bytes) => concat(varint(bytes.length), bytes);

export function base64url(bytes) {
  const standard = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
  return standard.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}
export const fromBase64url = (word) =>
  Uint8Array.from(atob(word.replaceAll("-", "+").replaceAll("_", "/")), (letter) => letter.charCodeAt(0));

const BASE58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz";
export const base58 = (bytes) => rebase(bytes, 256n, 58n).map((digit) => BASE58[digit]).join("");
export const fromBase58 = (word) => concat(rebase([...word].map((letter) => BASE58.indexOf(letter)), 58n, 256n));

// Leading zeros stay. The time grows with the square of the length.
function rebase(digits, from, to) {
  ensure(digits.length <= 64 && !digits.includes(-1), "this is no peer ID");
  const result = [];
  let value = digits.reduce((sum, digit) => sum * from + BigInt(digit), 0n);
  for (; value; value /= to) result.unshift(Number(value % to));
  for (let at = 0; digits[at] === 0; at++) result.unshift(0);
  return result;
}

export function ensure(condition, message) {
  if (!condition) throw new Error(message);
}

/** Reads bytes from the front, and throws at their end. */
export class Cursor {
  constructor(bytes) {
    this.rest = bytes;
  }

  take(count) {
    ensure(count <= this.rest.length, "a message is cut off");
    const taken = this.rest.subarray(0, count);
    this.rest = this.rest.subarray(count);
    return taken;
  }

  varint() {
    for (let value = 0, shift = 0; shift < 70; shift += 7) {
      const [byte] = this.take(1);
      value += (byte & 127) * 2 ** shift;
      if (byte < 128) return value;
    }
    throw new Error("a number is too long");
  }
}
