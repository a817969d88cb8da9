// Who is in one room, and who may be gone: crates/rooms/src/members.rs. Pure.
//
// A member whose connection has ended is a suspect. The page then asks the room for it, and doubts it until it announces
// itself. Those that hear the question doubt it, too.
import * as limits from "../limits.js";
import { remember } from "../tasks.js";
import { GONE, HERE, msOf } from "./envelope.js";
import { runOf } from "./order.js";

/**
 * @typedef {object} Member
 * @property {string} nick
 * @property {bigint} time Of its latest message.
 * @property {number} heard When that arrived.
 * @property {boolean} isGone
 * @property {string} [run] Of its latest announcement. Only a member with a run answers when it is asked for.
 * @property {bigint} [announced] The time of that announcement.
 * @property {number} [askAt] It is a suspect, and is asked for then.
 * @property {number} [goneAt] It is doubted until then.
 * @property {{ time: bigint, heard: number }} [typed] Its latest typing mark that was shown.
 *
 * @typedef {{ author: string, nick: string, time: bigint, kind: number, place?: Uint8Array }} Heard
 */

/** @extends {Map<string, Member>} By peer. */
export class Members extends Map {
  /** @type {string[]} */
  #neighbours = [];

  /**
   * Takes a message that is later than the author's others.
   * @param {Heard} message
   * @param {number} now
   */
  hear({ author, nick, time, kind }, now) {
    const member = { ...this.get(author), nick, time, heard: now, isGone: kind === GONE };
    if (!member.run || member.isGone) member.askAt = member.goneAt = undefined;
    remember(this, limits.MEMBERS, author, member);
  }

  /**
   * Takes any message of a known member. A later line may have overtaken an announcement.
   * @param {Heard} message
   */
  confirm(message) {
    const member = this.get(message.author), { time, kind } = message;
    if (!member || kind !== HERE || time <= (member.announced ?? 0n)) return;
    Object.assign(member, { run: runOf(message), announced: time, askAt: undefined, goneAt: undefined });
  }

  /**
   * Returns whether a typing mark is shown.
   * @param {Heard} mark
   * @param {number} now
   */
  onTyping({ author, time }, now) {
    const member = this.get(author), { typed } = member ?? {};
    if (!member || member.isGone || time < member.time) return false;
    if (typed && (time <= typed.time || now - typed.heard < limits.TYPING_SHOWN)) return false;
    member.typed = { time, heard: now };
    return true;
  }

  /**
   * Another member has asked for these.
   * @param {string[]} peers
   * @param {bigint} time
   * @param {number} now
   */
  onMissing(peers, time, now) {
    if (this.#present().length > limits.DOUBT_MEMBERS || Math.abs(now - msOf(time)) > limits.CLOCK_FOLLOWED) return;
    for (const [peer, member] of this.#present()) {
      if (!peers.includes(peer) || !member.run || this.#neighbours.includes(peer) || time <= (member.announced ?? 0n)) continue;
      member.askAt = undefined;
      member.goneAt ??= now + limits.DOUBT_PATIENCE;
    }
  }

  /**
   * Returns the peers to ask for now, and whether a member has gone.
   * @param {string[]} neighbours
   * @param {number} now
   * @param {number} chance From 0 to 1, so that not all witnesses ask at once.
   */
  poll(neighbours, now, chance) {
    const present = this.#present(), isSmall = present.length <= limits.DOUBT_ALL_MEMBERS;
    const lost = present.filter(([peer]) => this.#neighbours.includes(peer) && !neighbours.includes(peer));
    this.#neighbours = neighbours;
    /** @type {string[]} */
    const missing = [];
    let hasNews = false;
    for (const [peer, member] of present) {
      // Others may have hung on the lost one.
      const isLost = lost.some(([other]) => other === peer), isSuspect = member.run ? isLost || isSmall : isLost && isSmall;
      if (neighbours.includes(peer)) member.askAt = member.goneAt = undefined;
      else if (lost.length && isSuspect && !member.goneAt && present.length <= limits.DOUBT_MEMBERS) {
        member.askAt ??= now + limits.DOUBT_DELAY + chance * limits.DOUBT_JITTER;
      }
      if (member.askAt && now >= member.askAt) {
        if (member.run) missing.push(peer);
        Object.assign(member, { askAt: undefined, goneAt: now + limits.DOUBT_PATIENCE });
      }
      const isSilent = now - member.heard >= limits.MEMBER_SILENCE && !neighbours.includes(peer);
      if (isSilent || (member.goneAt && now >= member.goneAt)) {
        Object.assign(member, { askAt: undefined, goneAt: undefined, isGone: true });
        hasNews = true;
      }
    }
    return { missing, hasNews };
  }

  #present() {
    return [...this].filter(([, { isGone }]) => !isGone);
  }
}
