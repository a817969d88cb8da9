// The numbers of one room's messages: those that this page gives, and those that have not arrived. Pure.
//
// A node holds a message until its turn. A page need not: it can put a late line in its place, and take a notice back.
// An author's clock rises with its numbers, so the time gives that place.
import { Cursor, bigEndian, concat, hex, number, text } from "../bytes.js";
import * as limits from "../limits.js";
import { attempt, remember } from "../tasks.js";
import { DATA, GONE, HERE, msOf, shownMs } from "./envelope.js";

/**
 * @typedef {object} Numbered A verified message.
 * @property {string} author
 * @property {string} nick
 * @property {bigint} time
 * @property {number} [lead]
 * @property {number} kind
 * @property {Uint8Array} [place] A run of 8 bytes, of which 6 are the time of its beginning, and a number of 4.
 * @property {string} subject
 * @property {Uint8Array} value
 * @property {boolean} retain
 * @property {Uint8Array} series
 *
 * @typedef {object} Hole Numbers of one run that have not arrived.
 * @property {string} author
 * @property {number} from
 * @property {number} to The first number after it. The last hole of a run has no end: nobody knows that it lacks anything.
 * @property {boolean} isOwed Whether it lies after the reader's start.
 * @property {boolean} [isTold] The wait for it is over.
 * @property {number} since When it last changed, or the page last had no neighbour.
 * @property {Dated} next The message after it.
 *
 * @typedef {{ author: string, nick: string, time: bigint, lead?: number, shownAt: number }} Dated
 * @typedef {Dated & { kind?: number, missing?: number, hole?: Hole, parts?: Line[] }} Line A message, the `parts` that
 *   share an envelope, or a notice of `missing` ones.
 */

const RUN_BYTES = 8, PLACE_BYTES = 12;

/** @type {(message: { place?: Uint8Array }) => string | undefined} */
export const runOf = ({ place }) => (place?.length === PLACE_BYTES ? hex(place.subarray(0, RUN_BYTES)) : undefined);

/**
 * A line from the future stands where it arrived, or it would stay below all later ones.
 * @type {(time: bigint, now: number, lead?: number) => number}
 */
export const shownAt = (time, now, lead) => (shownMs(time, lead) > now + limits.CLOCK_FOLLOWED ? now : shownMs(time, lead));

export class Order {
  /** The number of this page's next line. */
  next = 0;
  /** @type {Uint8Array | undefined} */
  #run;
  /** @type {Map<string, Hole[]>} By author and run, each in the order of the numbers. */
  #holes = new Map();
  #start;
  #asked = 0;
  /** Lines may be missing that no number shows: the last ones of a killed run, or those around the reader's start. */
  #isInDoubt = false;

  /** @param {number} start When the room was joined, or the page opened. What was said earlier is not missed. */
  constructor(start) {
    this.#start = start;
  }

  /**
   * The place of this page's next envelope.
   * @param {bigint} time
   * @param {Uint8Array} salt Two random bytes.
   */
  place(time, salt) {
    this.#run ??= concat(bigEndian(msOf(time), 6), salt);
    return concat(this.#run, bigEndian(this.next, 4));
  }

  /**
   * Takes a message of another peer, in any order.
   * @param {Numbered} message
   * @param {number} now
   * @param {boolean} [isLive] It was said just now, whatever its author's clock says.
   */
  add(message, now, isLive = false) {
    const { author, nick, time, lead, place } = message, run = runOf(message);
    if (!place || !run) return;
    const first = number(place.subarray(RUN_BYTES));
    const next = { author, nick, time, lead, shownAt: shownAt(time, now, lead) };
    // Once runs are being forgotten, the beginning of one that looks new may well have arrived.
    const isOwed = number(place.subarray(0, 6)) >= this.#start && this.#holes.size < limits.RUNS;
    const known = this.#holes.get(author + run), holes = known ?? [{ author, from: 0, to: Infinity, isOwed, since: now, next }];
    const at = holes.findIndex(({ from, to }) => from <= first && first < to), hole = holes[at];
    if (!hole) return;
    this.#isInDoubt ||= isLive && !(known && hole.isOwed);
    const parts = [
      { ...hole, to: first, since: now, next },
      { ...hole, from: first + linesOf(message), since: now, isOwed: hole.isOwed || isLive || msOf(time) >= this.#start },
    ];
    holes.splice(at, 1, ...parts.filter(({ from, to }) => from < to));
    remember(this.#holes, limits.RUNS, author + run, holes.slice(-limits.HOLES));
  }

  /**
   * Ends waits that were in vain. Returns whether one has ended, and whether to compare histories now, best with `author`.
   * @param {number} now
   * @param {boolean} hasNeighbours
   * @returns {{ hasNews: boolean, isDue: boolean, author?: string }}
   */
  poll(now, hasNeighbours) {
    if (!hasNeighbours) for (const hole of this.#missed(false)) hole.since = now;
    const hasNews = this.giveUp(now - limits.GAP_PATIENCE);
    const author = this.#missed(false).find(({ since }) => now - since >= limits.GAP_DELAY)?.author;
    const isDue = hasNeighbours && (this.#isInDoubt || Boolean(author)) && now - this.#asked >= limits.HISTORY_RETRY;
    if (isDue) {
      this.#asked = now;
      this.#isInDoubt = false;
    }
    return { hasNews, isDue, author };
  }

  /**
   * Ends the wait for holes that have not changed since a time. Returns whether there were any.
   * @param {number} time
   * @param {string} [author] Only for those of this author, who has handed over all that it had at that time.
   */
  giveUp(time, author) {
    const holes = this.#missed(false).filter((hole) => hole.since < time && hole.author === (author ?? hole.author));
    for (const hole of holes) hole.isTold = true;
    return holes.length > 0;
  }

  /**
   * The lines for the screen, each author's in its order, with a notice in place of those that did not arrive.
   * @param {Line[]} messages Sorted by time.
   * @returns {Line[]}
   */
  lines(messages) {
    /** @type {Line[]} */
    const notices = this.#missed(true).map((hole) => ({ ...hole.next, hole, missing: hole.to - hole.from }));
    const all = [...notices, ...messages.filter(({ kind }) => kind !== DATA)].sort((a, b) => Number(a.time - b.time));
    // A late line from the future would else stand below its author's later ones.
    const later = new Map();
    for (const line of [...all].reverse()) {
      const next = later.get(line.author) ?? Infinity, isFromFuture = line.shownAt < shownMs(line.time, line.lead);
      // A larger step is a clock that was set back. It must not take all other lines of its author into the past.
      if (isFromFuture || line.shownAt - next <= limits.CLOCK_FOLLOWED) line.shownAt = Math.min(line.shownAt, next);
      later.set(line.author, line.shownAt);
    }
    /** @type {Line[]} */
    const lines = [];
    for (const line of all.sort((a, b) => a.shownAt - b.shownAt)) {
      const last = lines.at(-1);
      // Announcements and data divide a hole, but are not shown.
      if (line.missing && last?.missing && last.author === line.author) last.missing += line.missing;
      else lines.push(line);
    }
    return lines.flatMap((line) => line.parts ?? line);
  }

  /** @param {boolean} isTold */
  #missed(isTold) {
    return [...this.#holes.values()].flat().filter((hole) => hole.isOwed && hole.to < Infinity && !hole.isTold !== isTold);
  }
}

/**
 * The values of a batch, up to its first malformed record, as in crates/model/src/series.rs.
 * @param {Numbered} message
 * @returns {Uint8Array[]}
 */
function valuesOf({ kind, subject, value, retain, series }) {
  /** @type {Uint8Array[]} */
  const values = [];
  if (kind === DATA && subject === "$batch" && series.length && !retain) {
    attempt(() => {
      for (const cursor = new Cursor(value); cursor.rest.length; ) {
        const [, name, properties, bytes] = [1, 2, 2, 2].map((size) => number(cursor.take(size)));
        text(cursor.take(name));
        cursor.take(properties);
        values.push(cursor.take(bytes));
      }
    });
  }
  return values;
}

/**
 * How many numbers a message takes.
 * @param {Numbered} message
 * @returns {number}
 */
function linesOf(message) {
  return message.kind === HERE || message.kind === GONE ? 0 : valuesOf(message).length || 1;
}

/**
 * The texts that share an envelope, if it is a batch of texts.
 * @param {Numbered} message
 * @returns {string[] | undefined}
 */
export function textsOf(message) {
  const values = message.series?.length === 1 && message.series[0] === 1 ? valuesOf(message) : [];
  return values.length ? values.map((bytes) => attempt(() => text(bytes)) ?? "\ufffd") : undefined;
}
