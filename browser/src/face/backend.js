// The peer as a back end of the interface: src/app/frontend/web/page/backend.js.
import { readReference } from "../bodies/body.js";
import { fromBase64url, hex } from "../bytes.js";
import * as limits from "../limits.js";
import { refuseUnless } from "../tasks.js";
import { COMMANDS, adviceOn, replyIn, roomOf, troubleIn } from "./commands.js";
import { Events, inRoom } from "./events.js";
import { lineState } from "./outbox.js";

/**
 * @typedef {import("../../../src/app/frontend/web/page/backend.js").Fields} Fields
 * @typedef {import("../../../src/app/frontend/web/page/backend.js").Attachment} Attachment
 * @typedef {import("../client.js").Client} Client
 */

/** @type {(text: string) => string} */
const capital = (text) => text[0].toUpperCase() + text.slice(1);

export class Backend {
  /** @type {"member"} */
  kind = "member";
  /** Another tab has taken over. */
  isReplaced = false;
  /** @type {(event: Fields) => void} */
  emit = () => {};
  #client;
  #events;
  #retry;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  #link = "";
  /** @type {string[]} Each is told when it begins, and withdrawn when it ends. */
  #troubles = [];
  /** @type {Fields[]} Changes of the outboxes since the last report. */
  #lineStates = [];

  /**
   * @param {Client} client
   * @param {() => void} retry Connects at once.
   */
  constructor(client, retry) {
    this.#client = client;
    this.#events = new Events(client);
    this.#retry = retry;
    client.onTyping = (room, peerId, nick) => this.emit({ event: "room_typing", room: room.name, peerId, nick });
    client.onLineState = (room, line, state) => this.#lineStates.push(lineState(room, line, state));
  }

  /** @param {string} cmd */
  can(cmd) {
    return Object.hasOwn(COMMANDS, cmd) || cmd === "send_large" || cmd === "read";
  }

  /** @param {(event: Fields) => void} onEvent */
  listen(onEvent) {
    this.emit = onEvent;
    this.report();
    this.emit({ event: "started", ...COMMANDS.status(this.#client, {}) });
  }

  /**
   * @param {Fields} command
   * @returns {Promise<Fields>}
   */
  ask(command) {
    const { cmd } = command;
    return this.#answer(cmd, () => {
      refuseUnless(Object.hasOwn(COMMANDS, cmd), "bad_command", `this page has no command '${cmd}'; a node has`);
      if (["send", "unsend", "edit", "delete", "join", "leave", "nick", "connect"].includes(cmd)) this.#mustBePeer();
      return COMMANDS[cmd](this.#client, command);
    });
  }

  /**
   * Resolves when the page may be closed, and the progress reaches the size only then.
   * @param {Attachment} file
   * @param {(bytes: number) => void} onProgress
   */
  upload(file, onProgress) {
    return this.#answer("send_large", async () => {
      this.#mustBePeer();
      const room = roomOf(this.#client, file.room);
      refuseUnless(!room.isCutOff || !adviceOn(this.#client), "no_peers", "there is no connection, and files cannot wait");
      const { id } = await this.#client.bodies.send(room, { ...file, reply: replyIn(room, file) }, onProgress);
      return { ...inRoom(room), messageId: hex(id) };
    });
  }

  /**
   * @param {Fields} large
   * @param {(bytes: number) => void} onProgress
   * @returns {Promise<Uint8Array<ArrayBuffer>>}
   */
  async download({ room, reference }, onProgress) {
    const read = async () => {
      const large = readReference(fromBase64url(reference));
      return { bytes: await this.#client.bodies.read(roomOf(this.#client, room), large, onProgress) };
    };
    return (await this.#answer("read", read)).bytes;
  }

  #mustBePeer() {
    refuseUnless(!this.isReplaced, "ended", "this page is open in another tab; use that one");
  }

  /**
   * @param {string} cmd
   * @param {() => Fields | void | Promise<Fields>} work
   * @returns {Promise<Fields>}
   */
  async #answer(cmd, work) {
    try {
      return { event: "ok", cmd, ...(await work()) };
    } catch (thrown) {
      const { error = "bad_value", message } = /** @type {Fields} */ (thrown);
      throw { event: "error", cmd, error, message };
    }
  }

  /**
   * Shows a sentence until the user closes it.
   * @param {string} message
   */
  warn(message) {
    this.emit({ event: "error", error: "trouble", message });
  }

  /**
   * Takes a sentence of `warn` out of sight, since it is no longer true.
   * @param {string} message
   */
  withdraw(message) {
    this.emit({ event: "trouble_ended", message });
  }

  /**
   * Joins a room and shows it. Returns whether that has worked; if not, the user is told.
   * @param {string} line
   */
  enter(line) {
    try {
      this.#mustBePeer();
      this.emit({ event: "show", room: this.#client.join(line).name });
      return true;
    } catch (error) {
      this.warn(`${capital(/** @type {Error} */ (error).message)}.`);
      return false;
    }
  }

  reportSoon() {
    this.#timer ??= setTimeout(() => this.report(), limits.REPORT_DELAY);
  }

  /** Turns what has changed into events. */
  report() {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const link = this.#linkNow(), before = this.#troubles;
    if (link.text !== this.#link) this.emit({ event: "link", ...link });
    this.#link = link.text;
    // As at a node, a line is said after it has got its ID, and before it is delivered.
    const states = this.#lineStates.splice(0);
    for (const event of states) if (event.state === "waiting") this.emit(event);
    for (const event of this.#events.take(Date.now())) this.emit(event);
    for (const event of states) if (event.state !== "waiting") this.emit(event);
    this.#troubles = [...this.#client.rooms.values()].map((room) => troubleIn(this.#client, room)).filter(Boolean);
    for (const trouble of before) if (!this.#troubles.includes(trouble)) this.withdraw(trouble);
    for (const trouble of this.#troubles) if (!before.includes(trouble)) this.warn(trouble);
  }

  #linkNow() {
    const { connections, isRunning } = this.#client.swarm, retry = this.#retry;
    if (this.isReplaced) return { state: "off", text: "This page is open in another tab", retry };
    if (connections.length) return { state: "on", text: "Connected" };
    if (!isRunning) return { state: "off", text: "Resting", retry };
    return { state: "trying", text: capital(adviceOn(this.#client) || "connecting …"), retry };
  }
}
