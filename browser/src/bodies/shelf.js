// The whole bodies that the page has: the latest in memory, and more in the browser's database, if that can be used.
import { hex } from "../bytes.js";
import * as limits from "../limits.js";
import { debug, timeout } from "../tasks.js";
import { Body } from "./body.js";

/** @typedef {import("./body.js").BodyId} BodyId */

const DATABASE = "warren.bodies", VERSION = 1, TABLE = "bodies";

/** @type {(room: string, id: BodyId) => string} */
export const nameOf = (room, id) => `${id.size} ${hex(id.hash)} ${room}`;

/** @type {(request: IDBRequest) => Promise<any>} */
const result = (request) => new Promise((resolve, reject) => {
  request.onsuccess = () => resolve(request.result);
  request.onerror = () => reject(request.error);
});

export class Shelf {
  /** @type {Map<string, Body>} By name, the least recently used first. */
  #memory = new Map();
  /** @type {Map<string, number>} When each stored body arrived, the oldest first. Its key is `[that time, name]`. */
  #stored = new Map();
  /** @type {IDBDatabase | undefined} */
  #database;
  /** Settles when the database has opened or failed, which may be never. */
  #opening;
  /** Settles at the same time, or earlier if that takes too long. */
  #waiting;
  #isPinned;

  /** @param {(name: string) => boolean} isPinned Whether a body must stay, because no other peer has it yet. */
  constructor(isPinned) {
    this.#isPinned = isPinned;
    this.#opening = this.#open().catch(debug);
    this.#waiting = timeout(limits.CHECK_TIMEOUT, this.#opening).catch(debug);
  }

  async #open() {
    if (!globalThis.indexedDB) return;
    const request = indexedDB.open(DATABASE, VERSION);
    request.onupgradeneeded = () => request.result.createObjectStore(TABLE);
    this.#database = await result(request);
    for (const [time, name] of (await this.#use((table) => table.getAllKeys())) ?? []) this.#stored.set(name, time);
    this.#tidy();
  }

  /**
   * Gives undefined if the database fails: peers have the bodies, too.
   * @param {(table: IDBObjectStore) => IDBRequest} work
   */
  async #use(work) {
    try {
      return this.#database && (await result(work(this.#database.transaction(TABLE, "readwrite").objectStore(TABLE))));
    } catch (error) {
      debug(error);
    }
  }

  /**
   * Changes the database once it is open, however late that is. The caller does not wait for a late one.
   * @param {() => unknown} work
   */
  async #change(work) {
    const done = this.#opening.then(work);
    await this.#waiting;
    if (this.#database) await done;
  }

  /** @param {string} name */
  has(name) {
    return this.#memory.has(name) || this.#stored.has(name);
  }

  /**
   * @param {string} name
   * @param {BodyId} id
   * @returns {Promise<Body | undefined>}
   */
  async get(name, id) {
    await this.#waiting;
    let body = this.#memory.get(name);
    const time = this.#stored.get(name);
    if (!body && time) body = await Body.verify(id, await this.#use((table) => table.get([time, name]))).catch(() => undefined);
    if (body) this.#hold(name, body);
    else this.#drop(name);
    return body;
  }

  /**
   * @param {string} name
   * @param {Body} body
   */
  put(name, body) {
    this.#hold(name, body);
    return this.#change(() => this.#store(name));
  }

  /** @param {string} name */
  async #store(name) {
    const body = this.#memory.get(name), time = Date.now();
    if (!body || !this.#database || this.#stored.has(name)) return;
    this.#stored.set(name, time);
    this.#tidy();
    if (!(await this.#use((table) => table.put(body.bytes, [time, name])))) this.#stored.delete(name);
  }

  /** @param {string} name */
  remove(name) {
    return this.#forget((other) => other === name);
  }

  /** @param {string} room */
  dropRoom(room) {
    return this.#forget((name) => name.endsWith(` ${room}`));
  }

  /** @param {(name: string) => boolean} isUnwanted */
  #forget(isUnwanted) {
    for (const name of this.#memory.keys()) if (isUnwanted(name)) this.#memory.delete(name);
    return this.#change(() => {
      for (const name of this.#stored.keys()) if (isUnwanted(name)) this.#unstore(name);
    });
  }

  /**
   * @param {string} name
   * @param {Body} body
   */
  #hold(name, body) {
    this.#memory.delete(name);
    this.#memory.set(name, body);
    for (const old of this.#beyond(this.#memory, limits.BODY_MEMORY_BYTES)) this.#memory.delete(old);
  }

  // No history has the reference to a body that is older than its age.
  #tidy() {
    for (const [name, time] of this.#stored) if (time < Date.now() - limits.HISTORY_AGE) this.#drop(name);
    for (const name of this.#beyond(this.#stored, limits.BODY_STORED_BYTES)) this.#drop(name);
  }

  /**
   * The names of the oldest bodies, for which a budget has no room.
   * @param {Map<string, unknown>} bodies
   * @param {number} bytes
   */
  #beyond(bodies, bytes) {
    const isBeyond = (/** @type {string} */ name) => (bytes -= Math.max(parseInt(name), limits.BODY_PIECE_BYTES)) < 0;
    return [...bodies.keys()].reverse().filter((name) => isBeyond(name) && !this.#isPinned(name));
  }

  /** @param {string} name */
  #drop(name) {
    this.#memory.delete(name);
    this.#unstore(name);
  }

  /** @param {string} name */
  #unstore(name) {
    const time = this.#stored.get(name);
    this.#stored.delete(name);
    if (time) this.#use((table) => table.delete([time, name]));
  }
}
