// The typed lines of one room that no other member is known to have. Pure.
//
// A line is signed only when a member is connected, because the room's key may change before that. From then on only those
// signed bytes travel, by gossip or by the history, so a member that gets them twice shows them once.
import { base64url, ensure, fromBase64url, hex, random } from "../bytes.js";
import * as limits from "../limits.js";

/**
 * @typedef {{ kind: number, text: string, replyTo?: string, replyTimeMs?: number }} Body
 *
 * @typedef {object} Line
 * @property {string} outboxId
 * @property {number} timeMs When it was typed.
 * @property {Body} body
 * @property {Signed} [signed]
 *
 * @typedef {object} Signed
 * @property {string} messageId
 * @property {string} data The message, in base64url.
 * @property {number} ms When it was signed.
 *
 * @typedef {"waiting" | "delivered" | "dropped"} State
 */

export class Outbox {
  /** @type {Line[]} The oldest first. JSON can hold them. */
  lines = [];
  /** @type {WeakMap<Signed, object[]>} The connections on which a line went out. */
  #ways = new WeakMap();
  /** @type {WeakMap<Signed, number>} How many comparisons of the history have ended without confirming a line. */
  #misses = new WeakMap();
  #tell;

  /** @param {(line: Line, state: State) => void} tell Is called with each change. */
  constructor(tell) {
    this.#tell = tell;
  }

  /**
   * Takes back what the browser has kept, and returns the signed messages. Throws if it is damaged.
   * @param {Line[]} lines
   */
  restore(lines) {
    ensure(lines.every(({ outboxId, body }) => outboxId && Number.isInteger(body.kind) && typeof body.text === "string"), "an outbox is damaged");
    this.lines = lines;
    return this.unconfirmed.map(({ data }) => fromBase64url(data));
  }

  get unconfirmed() {
    return this.lines.flatMap(({ signed }) => signed ?? []);
  }

  /** The signed lines for whose sake neighbours are still asked. The regular comparisons may confirm the others. */
  get inDoubt() {
    return this.unconfirmed.filter((signed) => (this.#misses.get(signed) ?? 0) < limits.OUTBOX_COMPARISONS);
  }

  /**
   * @param {Body} body
   * @param {number} now
   */
  add(body, now) {
    const line = { outboxId: hex(random(8)), timeMs: now, body };
    this.lines.push(line);
    this.#tell(line, "waiting");
    return line;
  }

  /**
   * The lines to sign now. They must not overtake one that may have been lost with its connection.
   * @param {object[]} neighbours
   */
  due(neighbours) {
    const isUnderWay = (/** @type {Signed} */ signed) => this.#ways.get(signed)?.some((way) => neighbours.includes(way));
    return this.inDoubt.every(isUnderWay) ? this.lines.filter(({ signed }) => !signed) : [];
  }

  /**
   * @param {Line} line
   * @param {{ id: Uint8Array, data?: Uint8Array }} entry Of the log. Without `data` the room is plain, where nobody confirms.
   * @param {object[]} neighbours
   * @param {number} now
   */
  onSent(line, { id, data }, neighbours, now) {
    line.signed = { messageId: hex(id), data: base64url(data ?? []), ms: now };
    this.#ways.set(line.signed, neighbours);
    this.#tell(line, "waiting");
    if (!data) this.remove(line, "delivered");
  }

  /**
   * Another member has these messages.
   * @param {Uint8Array[]} ids
   */
  confirm(ids) {
    if (!this.lines.length) return;
    const known = new Set(ids.map((id) => hex(id)));
    for (const line of this.lines) if (line.signed && known.has(line.signed.messageId)) this.remove(line, "delivered");
  }

  /**
   * Those of these lines that went out on a connection have reached its other end.
   * @param {Signed[]} unconfirmed
   * @param {object} connection
   */
  onPassed(unconfirmed, connection) {
    for (const line of this.lines) {
      const { signed } = line;
      if (signed && unconfirmed.includes(signed) && this.#ways.get(signed)?.includes(connection)) this.remove(line, "delivered");
    }
  }

  /**
   * A comparison has ended. A line is never signed anew, since a member that is offline may have it.
   * @param {Signed[]} unconfirmed As it was when the comparison began.
   */
  onCompared(unconfirmed) {
    for (const signed of unconfirmed) this.#misses.set(signed, (this.#misses.get(signed) ?? 0) + 1);
  }

  /**
   * Whether a message is one of the signed lines.
   * @param {Uint8Array} data
   */
  holds(data) {
    return this.unconfirmed.some((signed) => signed.data === base64url(data));
  }

  /**
   * @param {Line} line
   * @param {State} state
   */
  remove(line, state) {
    this.lines = this.lines.filter((other) => other !== line);
    this.#tell(line, state);
  }
}
