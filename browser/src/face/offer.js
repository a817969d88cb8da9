// The invitation of a link. Any site can send the user to one, so nothing is joined, stored or dialled before `accept`.
import { ensure } from "../bytes.js";
import { Access } from "../rooms/access.js";
import { isRoomName } from "../rooms/envelope.js";
import { readInvitation } from "../rooms/invitation.js";
import * as notices from "../rooms/notices.js";
import { attempt, debug } from "../tasks.js";

export class Offer {
  #client;
  #line;
  /** Opens the room's roster, only to read the name that an owner has given. */
  #access;
  #asked = new WeakSet();

  /**
   * Throws if the invitation is damaged.
   * @param {import("../client.js").Client} client
   * @param {string} line
   */
  constructor(client, line) {
    const { name = "", secret } = attempt(() => readInvitation(line)) ?? {};
    ensure(isRoomName(name), "the invitation in this link is damaged; copy the whole line again");
    this.#client = client;
    this.#line = line;
    this.#access = secret && new Access(client.own, secret);
    this.room = name;
    this.isPrivate = Boolean(secret);
    /** The page has joined by this very invitation, as when the user keeps the link as a bookmark. */
    this.isUsed = Boolean(client.rooms.get(name)?.access?.secrets.some(({ word }) => word === secret?.word));
  }

  /** The user's name, if the invitation or an earlier visit has one. */
  get name() {
    const { isUnnamed, nick, rooms } = this.#client;
    return this.#access?.person || (isUnnamed ? [...rooms.values()].map(({ access }) => access?.person).find(Boolean) : nick);
  }

  /** Whether the invitation may yet turn out to have a name. */
  get isUnread() {
    return this.isPrivate && !this.#access?.notice.length;
  }

  /** Asks the peers that are connected anyway for the roster. */
  async lookUp() {
    const access = this.#access;
    for (const connection of this.#client.swarm.connections) {
      if (!this.isUnread || this.#asked.has(connection) || !connection.protocols.includes(notices.PROTOCOL)) continue;
      this.#asked.add(connection);
      const room = { access, onNews: access?.receive.bind(access), onProof() {} };
      const mayApply = false;
      await connection.ask(notices.PROTOCOL, (/** @type {object} */ stream) => notices.ask(stream, connection, room, mayApply)).catch(debug);
    }
  }

  /**
   * Joins, and returns the name of the room; or throws.
   * @param {string} typed The answer to the question for a name.
   */
  accept(typed) {
    // A roster calls a device PERSON/NICKNAME, so the person's name would stand there twice.
    if (!this.#access?.person) this.#client.rename(this.name ?? typed.trim());
    return this.#client.join(this.#line).name;
  }
}
