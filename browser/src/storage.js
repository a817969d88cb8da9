// What the browser keeps of the page. Data that the page cannot read is never overwritten, because it may hold the keys
// of private rooms. Without that data, the page cannot tell which names were private.
import { base64url, ensure, fromBase64url, hex, random } from "./bytes.js";
import * as limits from "./limits.js";
import { attempt } from "./tasks.js";

const KEY = "warren.key", STATE = "warren.state", PROBE = "warren.probe";
/** Of the state. Release 0.2 wrote this version without naming it, and ignores fields that it does not know. */
const VERSION = 1;
/** Of a state with a succession or a hold. Older pages leave it alone, and so cannot write to a removed device. */
const LINEAGE_VERSION = 2;

const PROBLEMS = {
  damaged: "What this browser kept of your key and rooms is damaged. Until you set it aside, nothing is saved and no public "
    + "room is joined, since its name may have been private. Afterwards, join your private rooms by their invitations",
  later: "A later version of this page has saved your rooms in this browser. This version leaves them alone: it saves "
    + "nothing and joins no public room. Open the page of the later version",
  unwritable: "This browser does not let the page save: your key and your rooms may end with this tab. Keep the invitations "
    + "to your private rooms, and free or allow the site's storage",
};

/** @typedef {{ rooms: object[], version?: number, accepted?: string[], current?: string, isNew?: boolean }} State */

export class Store {
  /** @type {"damaged" | "later" | undefined} */
  unreadable;
  #isWritable;
  #open;

  /** @param {() => Storage} open Throws in a browser that forbids storage. */
  constructor(open) {
    this.#open = open;
    this.#isWritable = this.#hasRoom();
    const kept = this.#read(KEY), word = /^"([\w-]{43})"$/.exec(kept ?? "")?.[1];
    /** The 32 bytes of the page's key. */
    this.secret = word ? fromBase64url(word) : random(32);
    // The key and the state are written together, so a key alone means that the state is lost.
    if (kept !== undefined && (!word || this.#read(STATE) === undefined)) this.unreadable = "damaged";
  }

  /** What the user must know, or undefined. */
  get problem() {
    if (this.unreadable) return PROBLEMS[this.unreadable];
    return this.#isWritable ? undefined : PROBLEMS.unwritable;
  }

  /**
   * Hands the saved state to `restore`, and returns it if that has worked.
   * @param {(state: State) => void} restore Throws if the state is damaged.
   * @returns {State | undefined}
   */
  load(restore) {
    const text = this.#read(STATE);
    if (text === undefined) return undefined;
    try {
      const state = JSON.parse(text), { version = VERSION, accepted = [] } = state;
      if (version > LINEAGE_VERSION) {
        this.unreadable = "later";
        return undefined;
      }
      ensure([VERSION, LINEAGE_VERSION].includes(version) && Array.isArray(accepted), "the state has another shape");
      restore(state);
      return state;
    } catch {
      this.unreadable = "damaged";
      return undefined;
    }
  }

  /** @param {State & { isBeyondOldPages?: boolean }} state */
  save({ isBeyondOldPages, ...state }) {
    if (this.unreadable) return;
    const version = isBeyondOldPages ? LINEAGE_VERSION : VERSION;
    const write = (/** @type {object[]} */ rooms) => this.write(STATE, { ...state, rooms, version });
    // Members can send the chat again, but not the keys.
    const isSaved = write(state.rooms) || write(state.rooms.map((room) => ({ ...room, messages: [] })));
    this.#isWritable = isSaved && this.write(KEY, base64url(this.secret)) && (this.#isWritable || this.#hasRoom());
  }

  /** Copies damaged data to names that the page never writes again, and so allows saving. Throws if there is no room. */
  setAside() {
    const suffix = `.damaged-${hex(random(4))}`;
    for (const name of [KEY, STATE]) {
      const text = this.#read(name);
      try {
        if (text !== undefined) this.#open().setItem(name + suffix, text);
      } catch {
        throw new Error("the damaged data stays, because the browser has no room for a copy; free the site's storage");
      }
    }
    this.unreadable = undefined;
  }

  /**
   * Returns whether the browser has taken the value.
   * @param {string} name
   * @param {unknown} value
   */
  write(name, value) {
    try {
      this.#open().setItem(name, JSON.stringify(value));
      return true;
    } catch {
      return false;
    }
  }

  // A full storage still takes a value in place of an equally long one, so only a new value shows that there is room.
  #hasRoom() {
    const hasRoom = this.write(PROBE, "0".repeat(limits.STORAGE_PROBE_CHARS));
    attempt(() => this.#open().removeItem(PROBE));
    return hasRoom;
  }

  /**
   * @param {string} name
   * @returns {string | undefined}
   */
  #read(name) {
    return attempt(() => this.#open().getItem(name)) ?? undefined;
  }
}
