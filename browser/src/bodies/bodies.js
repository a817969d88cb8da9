// Attachments: the page fetches a body when it is wanted, and hands on its own until a node has it.
import { EMPTY, ensure, equal, random, utf8 } from "../bytes.js";
import * as limits from "../limits.js";
import { msOf } from "../rooms/envelope.js";
import { hasSecret } from "../rooms/invitation.js";
import { Refusal, debug, pause, refuseUnless } from "../tasks.js";
import { Body, KEY_BYTES } from "./body.js";
import { withoutLocation } from "./location.js";
import { Shelf, nameOf } from "./shelf.js";
import * as wire from "./wire.js";

/**
 * @typedef {import("./body.js").BodyId} BodyId
 * @typedef {import("./body.js").Reference} Reference
 * @typedef {import("../net/connection.js").Connection} Connection
 * @typedef {import("../rooms/room.js").Room} Room
 * @typedef {(bytes: number) => void} OnProgress
 * @typedef {{ body: Body, whole: Promise<Body>, watchers: Set<OnProgress> }} Fetch
 * @typedef {{ isTaken: boolean, active: number, bytes: number, onProgress: OnProgress }} Upload `active`: when a neighbour
 *   last worked on it. `bytes`: the most that one has.
 */

const MIB = 2 ** 20;

/** @type {(room: Room) => Connection[]} */
const holdersIn = (room) => room.neighbours.filter(({ protocols }) => protocols.includes(wire.PROTOCOL));
/** @type {(room: Room) => Connection[]} */
const nodesIn = (room) => holdersIn(room).filter(({ isPage }) => !isPage);
/** @type {(room: Room, id: BodyId) => { time: bigint } | undefined} */
const lineOf = (room, id) => room.log.entries.findLast(({ large }) => large?.size === id.size && equal(large.hash, id.hash));

export class Bodies {
  /** @type {Map<string, Fetch>} */
  #fetches = new Map();
  /** @type {Map<string, Upload>} */
  #uploads = new Map();
  #shelf = new Shelf((name) => this.#uploads.has(name));
  /** Bytes of the files that are being sent. */
  #sending = 0;

  /** Whether an attachment would be lost if the page were closed. */
  get isSending() {
    return this.#sending > 0;
  }

  /**
   * Publishes an attachment, and returns its line when the page may be closed: a node has the body, or another page if no
   * node is in the room. The progress reaches the size only then.
   * @param {Room} room
   * @param {{ name: string, mediaType: string, blob: Blob, original?: boolean, reply?: object }} file
   * @param {OnProgress} onProgress
   */
  async send(room, { name, mediaType, blob, original, reply }, onProgress) {
    const { size } = blob, isLabel = (/** @type {string} */ label) => utf8(label).length <= limits.LARGE_LABEL_BYTES;
    refuseUnless(size > 0, "empty", `'${name}' is empty`);
    refuseUnless(size <= limits.LARGE_BYTES, "too_long", `'${name}' has ${size} bytes; a room takes ${limits.LARGE_BYTES / MIB} MiB`);
    refuseUnless(isLabel(name) && isLabel(mediaType), "too_long", `the name '${name}' or its type is too long; rename the file`);
    refuseUnless(this.#sending + size <= limits.BODY_MEMORY_BYTES, "publish", `'${name}' is not sent: wait for the other files`);
    this.#sending += size;
    try {
      const whole = new Uint8Array(await blob.arrayBuffer());
      const bytes = original ? whole : withoutLocation(whole, name, mediaType);
      const isLeak = !room.access && (hasSecret(name) || hasSecret(new TextDecoder().decode(bytes)));
      refuseUnless(!isLeak, "publish", `'${name}' has an invitation to a private room, and this room is public`);
      const key = room.access ? random(KEY_BYTES) : EMPTY, body = await Body.seal(bytes, key);
      return await this.#share(room, body, { size: bytes.length, hash: body.hash, key, mediaType, name }, reply, onProgress);
    } finally {
      this.#sending -= size;
    }
  }

  /**
   * @param {Room} room
   * @param {Body} body
   * @param {Reference} reference
   * @param {object | undefined} reply
   * @param {OnProgress} onProgress
   */
  async #share(room, body, reference, reply, onProgress) {
    const name = nameOf(room.name, body), upload = this.#uploads.get(name) ?? { isTaken: false, active: 0, bytes: 0, onProgress };
    this.#uploads.set(name, upload);
    try {
      await this.#shelf.put(name, body);
      const line = await room.attach(reference, reply), began = (upload.active = Date.now()), asked = new Set();
      while (!upload.isTaken) {
        const giveUp = Math.min(upload.active + limits.PUBLISH_PATIENCE, began + limits.BODY_PATIENCE_MOST);
        refuseUnless(Date.now() < giveUp && room.topic, "undelivered", `'${reference.name}' is posted, but no member has taken it, `
          + "so others get it only while this page is open; a node may need more --keep-bytes");
        // A silent neighbour must not delay the answers of the others.
        for (const connection of holdersIn(room).filter((connection) => !asked.has(connection))) {
          asked.add(connection);
          wire.offer(connection, room, [{ ...reference, time: line.time }]).then(([status]) => {
            if (status === wire.HOLDS) this.onServed(room, body, connection, body.size);
            if (status === wire.FETCHES) upload.active = Date.now();
          }, debug).then(() => pause(limits.BODY_OFFER_REPEAT)).then(() => asked.delete(connection));
        }
        await pause(limits.BODY_LOOK);
      }
      onProgress(body.size);
      return line;
    } finally {
      this.#uploads.delete(name);
    }
  }

  /**
   * The clear bytes of an attachment.
   * @param {Room} room
   * @param {Reference} reference
   * @param {OnProgress} onProgress
   */
  async read(room, reference, onProgress) {
    const { size, name, key } = reference;
    refuseUnless(size <= limits.LARGE_BYTES, "too_long", `'${name}' has ${size} bytes; a page takes ${limits.LARGE_BYTES / MIB} MiB`);
    let body = await this.held(room, reference);
    if (!body) {
      const fetch = this.#fetch(room, reference);
      fetch.watchers.add(onProgress);
      body = await fetch.whole;
    }
    onProgress(size);
    return body.open(key);
  }

  /**
   * @param {Room} room
   * @param {BodyId} id
   * @returns {Fetch}
   */
  #fetch(room, id) {
    const name = nameOf(room.name, id), known = this.#fetches.get(name);
    if (known) return known;
    const body = new Body(id), watchers = new Set();
    const whole = this.#search(room, body, () => watchers.forEach((watcher) => watcher(body.done))).then((found) => {
      this.#shelf.put(name, found);
      return found;
    }).finally(() => this.#fetches.delete(name));
    this.#fetches.set(name, { body, whole, watchers });
    return { body, whole, watchers };
  }

  /**
   * Asks one neighbour after the other, in rounds, until a body is whole.
   * @param {Room} room
   * @param {Body} body
   * @param {() => void} onPiece
   */
  async #search(room, body, onPiece) {
    const liars = new Set(), began = Date.now(), said = msOf(lineOf(room, body)?.time ?? 0n);
    const cost = (/** @type {Connection} */ { isRelayed, isPage }) => 2 * Number(isRelayed) + Number(isPage);
    for (let active = began, idle = 0; ; ) {
      const holders = holdersIn(room).filter(({ peer }) => !liars.has(peer)).sort((a, b) => cost(a) - cost(b));
      const before = body.count, statuses = [];
      for (const connection of holders) {
        const onError = (/** @type {Error} */ error) => (error instanceof wire.Lie ? void liars.add(connection.peer) : debug(error));
        statuses.push(await wire.get(connection, room, body, onPiece).catch(onError));
        if (body.isWhole) return body;
      }
      // On a busy device, the browser's database may have opened only now.
      const stored = await this.held(room, body);
      if (stored) return stored;
      const now = Date.now();
      if (body.count > before || statuses.includes(wire.FETCHES)) active = now;
      idle = body.count > before ? 0 : idle + 1;
      // An old body is where it is, but a young one may be on its way, and so may the neighbours.
      const mayCome = now < said + limits.BODY_YOUNG || !holders.length || statuses.some((status) => status !== wire.LACKS);
      const isOver = idle > 1 && now >= active + (mayCome ? limits.BODY_PATIENCE : limits.BODY_PATIENCE_OLD);
      if (isOver || now >= began + limits.BODY_PATIENCE_MOST) {
        throw new Refusal("no_body", "no member that is connected has this file; try again when its sender is here");
      }
      await pause(Math.min(limits.BODY_LOOK * idle, limits.HISTORY_RETRY));
    }
  }

  /**
   * A new neighbour may be a keeper, which learns of bodies only from offers.
   * @param {Room} room
   * @param {Connection} connection
   */
  onNeighbour(room, connection) {
    if (!room.access || !nodesIn(room).includes(connection)) return;
    const held = room.log.entries.filter(({ large }) => large && this.#shelf.has(nameOf(room.name, large)));
    const bodies = held.slice(-limits.BODY_OFFERED).map(({ large, time }) => ({ ...large, time }));
    if (bodies.length) wire.offer(connection, room, bodies).catch(debug);
  }

  /**
   * Drops the body of a deleted attachment, also one that is still arriving, unless another line has it too.
   * @param {Room} room
   * @param {BodyId} id
   */
  async onDeleted(room, id) {
    const name = nameOf(room.name, id);
    await this.#fetches.get(name)?.whole.catch(debug);
    if (!lineOf(room, id)) await this.#shelf.remove(name);
  }

  /** @param {Room} room */
  onLeft(room) {
    this.#shelf.dropRoom(room.name);
  }

  // ---- for the questions of peers ----

  /** @type {WeakMap<Connection, number>} */
  #served = new WeakMap();

  /**
   * @param {import("../net/stream.js").Stream} stream
   * @param {Connection} connection
   * @param {Room[]} rooms
   */
  async answer(stream, connection, rooms) {
    const count = (/** @type {number} */ step) => this.#served.set(connection, (this.#served.get(connection) ?? 0) + step);
    ensure((this.#served.get(connection) ?? 0) < limits.BODY_STREAMS, "a peer asks for too many bodies at once");
    count(1);
    await wire.answer(stream, connection, rooms, this).finally(() => count(-1));
  }

  /** @type {wire.Holder["held"]} */
  held(room, id) {
    return this.#shelf.get(nameOf(room.name, id), id);
  }

  /** @type {wire.Holder["status"]} */
  status(room, id) {
    const name = nameOf(room.name, id);
    if (this.#shelf.has(name)) return wire.HOLDS;
    // Two peers that both only look for a body must not keep each other waiting.
    return this.#fetches.get(name)?.body.count ? wire.FETCHES : wire.LACKS;
  }

  /**
   * In a room of pages alone, the others take a body so that its sender may leave.
   * @type {wire.Holder["onOffered"]}
   */
  onOffered(room, id, from) {
    const isNeeded = from.isPage && !nodesIn(room).length && this.status(room, id) === wire.LACKS;
    const hasRoom = id.size <= limits.LARGE_BYTES && this.#fetches.size < limits.STREAMS_PER_PEER;
    if (isNeeded && hasRoom && lineOf(room, id)) this.#fetch(room, id).whole.catch(debug);
  }

  /** @type {wire.Holder["onServed"]} */
  onServed(room, id, to, bytes) {
    const upload = this.#uploads.get(nameOf(room.name, id));
    if (!upload || (to.isPage && nodesIn(room).length)) return;
    upload.active = Date.now();
    if (bytes === id.size) upload.isTaken = true;
    else if (bytes > upload.bytes) upload.onProgress((upload.bytes = bytes));
  }
}
