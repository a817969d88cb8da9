// How far back a room's history reaches. Pure.
//
// Its start moves on only when the page has caught up with a node, so a page that was away asks for all that it has missed.
// It moves in steps of HISTORY_AGE and one step behind, so the user has that long to read what was fetched.
import { ensure } from "../bytes.js";
import * as limits from "../limits.js";

export class Reach {
  #start;
  /** When the start last moved, which is where it moves next. */
  #moved;

  /** @param {number} now */
  constructor(now) {
    this.#start = now - limits.HISTORY_AGE;
    this.#moved = now;
  }

  save() {
    return [this.#start, this.#moved];
  }

  /** @param {number[]} saved Pages before 0.4 did not note when they had caught up, so they may have missed anything. */
  restore([start, moved] = [0, 0]) {
    ensure(Number.isSafeInteger(start) && Number.isSafeInteger(moved), "a saved time is damaged");
    this.#start = start;
    this.#moved = moved;
  }

  /**
   * The earliest time, in milliseconds. The clock may have been set back since the start was noted.
   * @param {number} now
   */
  since(now) {
    return Math.max(0, now - limits.ABSENCE, Math.min(this.#start, now - limits.HISTORY_AGE));
  }

  /** @param {number} now */
  onCaughtUp(now) {
    if (Math.abs(now - this.#moved) < limits.HISTORY_AGE) return;
    this.#start = Math.min(this.#moved, now - limits.HISTORY_AGE);
    this.#moved = now;
  }
}
