// Signed messages, their names and their times: crates/model/src/envelope.rs, plain.rs and clock.rs.
import { readReference, writeReference } from "../bodies/body.js";
import { EMPTY, base58, bigEndian, concat, ensure, fromBase58, hex, text, utf8 } from "../bytes.js";
import { verify } from "../keys.js";
import * as limits from "../limits.js";
import { Message } from "../net/gossip.js";
import { bool, bytes, canonical, fixed64, message, repeated, string, uint } from "../protobuf.js";
import { attempt } from "../tasks.js";

export const TEXT = 1, ACTION = 2, HERE = 3, GONE = 4, DATA = 5, TYPING = 7, MISSING = 8;
/** The subject of a large value that belongs to the conversation. */
export const ATTACHMENT = "attachment";
const DOMAIN = "warren-envelope:", PLAIN_DOMAIN = "libp2p-pubsub:";
const UNPRINTABLE = /[\p{Cc}\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff]/u;
const Sealed = message({ content: [1, bytes], signature: [2, bytes] });
// With the fields that a page does not use: it must not forward what nodes find malformed.
const Content = message({
  version: [1, uint],
  key: [2, bytes],
  topic: [3, string],
  nick: [4, string],
  time: [5, fixed64],
  kind: [6, uint],
  text: [7, string],
  addrs: [8, repeated(bytes)],
  subject: [9, string],
  value: [10, bytes],
  retain: [11, bool],
  card: [12, bytes],
  place: [13, bytes],
  large: [14, bytes],
  series: [15, bytes],
  lead: [16, uint],
  echoes: [19, bytes],
  borrowed: [21, bool],
  links: [22, bytes],
  release: [25, string],
});

const isName = (word, most) => word !== "" && utf8(word).length <= most && !UNPRINTABLE.test(word);
export const isNick = (word) => isName(word.trim(), limits.NICK_BYTES);
export const isRoomName = (word) => isName(word, limits.ROOM_NAME_BYTES) && !/\s/.test(word);

/** Milliseconds since 1970 of a timestamp. */
export const msOf = (time) => Number(time >> 16n);

/**
 * The time to show for a timestamp whose author says that it is `lead` seconds ahead.
 * @type {(time: bigint, lead?: number) => number}
 */
export const shownMs = (time, lead = 0) => Math.max(0, msOf(time) - 1000 * lead);

/** A hybrid logical clock. It trusts the device's own. */
export class Clock {
  #latest = 0n;

  tick(now) {
    this.follow(BigInt(now) << 16n, now);
    return ++this.#latest;
  }

  follow(time, now) {
    if (time > this.#latest && msOf(time) <= now + limits.CLOCK_FOLLOWED) this.#latest = time;
  }
}

export function seal(own, fields) {
  const content = Content.encode({ version: 1, key: own.key, ...fields });
  return Sealed.encode({ content, signature: own.sign(concat(DOMAIN, content)) });
}

/** Returns the content with its `author`, or throws. */
export function open(data, topic) {
  const sealed = canonical(Sealed, data, limits.ENVELOPE_BYTES), content = Content.decode(sealed.content);
  ensure(content.version === 1 && content.topic === topic, "a message is of another version or room");
  ensure(isNick(content.nick) && utf8(content.text).length <= limits.TEXT_BYTES, "a message is malformed");
  return { ...content, nick: content.nick.trim(), author: verify(content.key, concat(DOMAIN, sealed.content), sealed.signature) };
}

/** The fields of an attachment. They hide its subject from 0.2: crates/model/src/envelope/large.rs. */
export const packAttachment = (reference) => ({ kind: DATA, subject: "$batch", text: ATTACHMENT, large: writeReference(reference) });

/** The reference of an attachment. Undefined for other messages, and for a malformed one, as at a node. */
export function attachmentOf({ kind, subject, text, retain, large }) {
  const isAttachment = kind === DATA && large?.length && (retain ? subject : text) === ATTACHMENT;
  return isAttachment ? attempt(() => readReference(large)) : undefined;
}

/** A gossipsub message under the policy StrictSign. Its number is a time in nanoseconds. */
export function sealPlain(own, { topic, time, text }) {
  const seqno = bigEndian((time >> 16n) * 1_000_000n + (time & 0xffffn), 8);
  const unsigned = { from: fromBase58(own.peer), data: utf8(text), seqno, topic };
  return { ...unsigned, signature: own.sign(concat(PLAIN_DOMAIN, Message.encode(unsigned))) };
}

export function openPlain(message) {
  const { from, data, seqno, key, signature } = message;
  const signed = concat(PLAIN_DOMAIN, Message.encode({ ...message, signature: EMPTY, key: EMPTY }));
  const author = verify(key.length ? key : from.subarray(2), signed, signature);
  ensure(author === base58(from) && seqno.length === 8 && data.length <= limits.TEXT_BYTES, "a message is malformed");
  return { author, seqno: hex(seqno), kind: TEXT, text: text(data) };
}
