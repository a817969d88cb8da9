// Collects the numbers of one device over a long time, for its plots. Only the node's page has this part.
import { PAGE, keyOf, readingsIn } from "./readings.js";
import { ask, emit } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Author } from "./readings.js" */

/** Messages that are read from the history, and points that are kept of one value. A reading each minute fills about a week. */
export const MESSAGES = 10_000;
/** Values whose points are kept. A device that makes up subjects must not fill the memory. */
const VALUES = 64;
/** Messages in the first request. The node searches all messages of a fleet for them, so the requests grow only as needed. */
const FIRST_PAGE = 64;

export class Series {
  /** @type {"whole" | "loading" | "cut" | "failed"} Whether the wanted time is covered. It is `cut` after `MESSAGES`. */
  state = "whole";
  /** @type {Map<string, Map<number, number>>} The numbers by author and name, and then by time. */
  #numbers = new Map();
  /** @type {{author: Author, beforeMs: number}[]} For each author, the time before which the history is unread, or 0. */
  #sources;
  #messageCount = 0;
  #fromMs = Infinity;
  #isReading = false;

  /** @param {Author[]} authors */
  constructor(authors) {
    this.#sources = authors.map((author) => ({ author, beforeMs: Infinity }));
  }

  /**
   * Adds the numbers of a message, if it is the device's.
   * @param {Fields} message
   */
  add(message) {
    const key = keyOf(message);
    if (!this.#sources.some(({ author }) => keyOf(author) === key)) return;
    for (const { name, takenMs, number } of readingsIn(message)) {
      const numbers = this.#numbers.get(`${key} ${name}`) || (this.#numbers.size < VALUES && new Map());
      if (!numbers || !Number.isFinite(number)) continue;
      this.#numbers.set(`${key} ${name}`, numbers.set(takenMs, number));
      if (numbers.size > 2 * MESSAGES) this.#numbers.set(`${key} ${name}`, new Map(this.pointsOf(message, name)?.slice(-MESSAGES)));
    }
  }

  /**
   * Returns the times and numbers of a value, the oldest first, or nothing if it has no numbers.
   * @param {Author | Fields} author
   * @param {string} name
   */
  pointsOf(author, name) {
    const numbers = this.#numbers.get(`${keyOf(author)} ${name}`);
    return numbers && [...numbers].sort(([a], [b]) => a - b);
  }

  /**
   * Reads the history back to a time, and emits `readings` after each page. After a failure, the next call tries again.
   * @param {number} fromMs
   */
  async reach(fromMs) {
    this.#fromMs = fromMs;
    if (this.#isReading) return;
    this.#isReading = true;
    this.state = await this.#readPages();
    this.#isReading = false;
  }

  /** @returns {Promise<typeof this.state>} */
  async #readPages() {
    for (let source; (source = this.#sources.find(({ beforeMs }) => beforeMs > this.#fromMs));) {
      if (this.#messageCount >= MESSAGES) return "cut";
      if (this.state !== "failed") this.state = "loading";
      const { author: { room, device }, beforeMs } = source;
      const limit = Math.min(PAGE, FIRST_PAGE + this.#messageCount, MESSAGES - this.#messageCount);
      const { messages } = await ask("history", { room, subject: device ? device + "/#" : "#", limit, before: beforeMs < Infinity ? beforeMs : undefined });
      emit("readings");
      if (!messages) return "failed";
      for (const message of messages) this.add(message);
      this.#messageCount += messages.length;
      source.beforeMs = messages.length < limit ? 0 : messages[0].timeMs;
    }
    return "whole";
  }

  /** Asks for no further pages. */
  stop() {
    this.#fromMs = Infinity;
  }
}
