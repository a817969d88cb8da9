// Replies, edits and deletions: docs/use/editing.md. Pure.
//
// An author changes a line by signing a replacement, which has the line's time and place. The replacement travels inside a
// correction, which is a new message that is not shown.
import { EMPTY, bigEndian, chunks, compare, concat, equal, fromHex, hex, number, utf8 } from "../bytes.js";
import * as limits from "../limits.js";
import { bytes, message, repeated, uint } from "../protobuf.js";
import { attempt, refuseUnless } from "../tasks.js";
import { ACTION, DATA, TEXT, shownMs } from "./envelope.js";
import { runOf } from "./order.js";

/**
 * @typedef {object} Links
 * @property {Uint8Array} reply A reference: the ID of a line, and its time in 8 bytes.
 * @property {Uint8Array} corrects A reference.
 * @property {number} revision
 * @property {Uint8Array} original The ID that the line had at first.
 * @property {Uint8Array} corrections Time, place and lead of each correction that has an edit of the line.
 * @property {Uint8Array[]} replacements
 *
 * @typedef {{ id: Uint8Array, revision: number, place?: Uint8Array }} Version
 * @typedef {Record<string, any>} Entry Of the log.
 */

/** The revision that no other one replaces. */
export const DELETED = 255;
const ID_BYTES = 32, REFERENCE_BYTES = 40, CORRECTION_BYTES = 24;
const EDITED = "edited a message";
const Wire = message({
  reply: [1, bytes],
  corrects: [2, bytes],
  revision: [3, uint],
  original: [4, bytes],
  corrections: [5, bytes],
  replacements: [6, repeated(bytes)],
});
const NONE = Wire.decode(EMPTY);

/** @type {(field: Uint8Array, length: number) => Uint8Array} */
const exactly = (field, length) => (field.length === length ? field : EMPTY);

/**
 * A malformed field counts as absent, as in crates/model/src/envelope/links.rs. Only a numbered line has revisions, and an
 * attachment can only be a reply.
 * @param {{ kind: number, links?: Uint8Array, place?: Uint8Array, large?: Uint8Array }} message
 * @returns {Links}
 */
export function linksOf({ kind, links, place, large }) {
  const all = (links?.length && attempt(() => Wire.decode(links))) || NONE;
  const fields = [TEXT, ACTION].includes(kind) ? all : kind === DATA && large?.length ? { ...NONE, reply: all.reply } : NONE;
  const revision = fields.revision <= DELETED && runOf({ place }) ? fields.revision : 0;
  return {
    reply: exactly(fields.reply, REFERENCE_BYTES),
    corrects: exactly(fields.corrects, REFERENCE_BYTES),
    revision,
    original: revision ? exactly(fields.original, ID_BYTES) : EMPTY,
    corrections: fields.corrections,
    replacements: fields.replacements.slice(0, limits.EDITS + 1),
  };
}

/** @type {(messageId: string, timeMs?: number) => Uint8Array} */
const referenceTo = (messageId, timeMs = 0) => concat(fromHex(messageId), bigEndian(timeMs, 8));

/** @type {(reply: Uint8Array) => { replyTo: string, replyTimeMs: number }} */
export const readReply = (reply) => ({ replyTo: hex(reply.subarray(0, ID_BYTES)), replyTimeMs: number(reply.subarray(ID_BYTES)) });

/**
 * The fields of an envelope that make it a reply, if it is one.
 * @type {(body: { replyTo?: string, replyTimeMs?: number }) => object}
 */
export const packReply = ({ replyTo, replyTimeMs }) => (replyTo ? { links: Wire.encode({ reply: referenceTo(replyTo, replyTimeMs) }) } : {});

/**
 * Whether one envelope takes the place of another that has its author and time. All members choose alike, in any order.
 * @type {(one: Version, other: Version) => boolean}
 */
export const replaces = ({ id, revision, place = EMPTY }, other) =>
  revision > 0 && equal(place, other.place ?? EMPTY) && (revision - other.revision || compare(id, other.id)) > 0;

/**
 * The entry of a line that an author may change; or throws.
 * @param {Entry[]} entries
 * @param {string} author
 * @param {string} messageId
 * @param {string} [text] The new one. Without it the line is to be deleted.
 * @returns {Entry}
 */
export function changeable(entries, author, messageId, text) {
  const named = entries.filter((entry) => entry.messageId === messageId && !entry.isCorrection);
  refuseUnless(named.length, "no_such_message", `this page does not have the message '${messageId}'`);
  const [line] = named.filter((entry) => entry.author === author);
  refuseUnless(line, "not_author", "only the device that wrote a message can change it");
  refuseUnless(line.place?.length, "not_changeable", "a message without a number, as in a plain room, cannot be changed");
  refuseUnless(line.revision < DELETED, "not_changeable", "the message was deleted; write a new one");
  if (text === undefined) return line;
  const size = utf8(text).length;
  refuseUnless(!line.large, "not_changeable", "an attachment cannot be edited, only deleted");
  refuseUnless(line.revision < limits.EDITS, "not_changeable", `the message was edited ${limits.EDITS} times; delete it and write a new one`);
  refuseUnless(size <= limits.EDIT_BYTES, "too_long", `the edited message has ${size} bytes; shorten it to ${limits.EDIT_BYTES}`);
  return line;
}

/**
 * The fields of the correction that edits or deletes a line.
 * @param {Entry} line
 * @param {string | undefined} text
 * @param {{ time: bigint, place: Uint8Array }} own Of the correction. A page's messages have no lead.
 * @param {(fields: object) => Uint8Array} sign Makes a message of the room.
 */
export function correction({ nick, time, lead, place, kind, messageId, revision, reply, corrections }, text, own, sign) {
  const original = fromHex(messageId), corrects = referenceTo(messageId, shownMs(time, lead));
  /** @type {(fields: object, links: Partial<Links>) => Uint8Array} */
  const replacement = (fields, links) => sign({ nick, time, lead, place, kind, ...fields, links: Wire.encode(links) });
  if (text !== undefined) {
    const all = concat(corrections, bigEndian(own.time, 8), own.place, bigEndian(0, 4));
    const replacements = [replacement({ text }, { reply, revision: revision + 1, original, corrections: all })];
    return { text: `${EDITED}: ${text}`, links: Wire.encode({ corrects, replacements }) };
  }
  // Earlier corrections have the edited texts, so blanks replace those.
  const blanks = [...chunks(corrections, CORRECTION_BYTES)].map((one) => {
    const where = { time: BigInt(`0x${hex(one.subarray(0, 8))}`), place: one.subarray(8, 20), lead: number(one.subarray(20)) };
    return replacement({ ...where, kind: ACTION, text: EDITED }, { corrects, revision: DELETED });
  });
  const replacements = [replacement({ kind: TEXT, text: "(deleted)" }, { revision: DELETED, original }), ...blanks];
  return { text: "deleted a message", links: Wire.encode({ corrects, replacements }) };
}
