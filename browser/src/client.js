// The peer as a whole, without a document: connections, gossip and rooms.
import { Bodies } from "./bodies/bodies.js";
import { PROTOCOL as BODY } from "./bodies/wire.js";
import { base64url, ensure, equal, fromBase64url } from "./bytes.js";
import { identity } from "./keys.js";
import * as limits from "./limits.js";
import { encode, relayOf } from "./net/address.js";
import { NAMED } from "./net/book.js";
import { Gossip } from "./net/gossip.js";
import { Swarm } from "./net/swarm.js";
import { canDial } from "./net/transports.js";
import { Access } from "./rooms/access.js";
import { Clock, isNick, isRoomName } from "./rooms/envelope.js";
import * as history from "./rooms/history.js";
import { MEMBER, hasSecret, isInvitation, readInvitation, readSecret, writeInvitation } from "./rooms/invitation.js";
import * as notices from "./rooms/notices.js";
import { Room } from "./rooms/room.js";
import { attempt, debug, timeout } from "./tasks.js";

export class Client {
  rooms = new Map();
  clock = new Clock();
  bodies = new Bodies();
  /** Names of the private rooms that were left, the latest last: a public room of such a name gets a warning. */
  leftPrivate = [];
  /** Is called with the name before a public room is joined, and throws to prevent that. */
  checkPublic = () => {};
  /** @type {(room: Room, peer: string, nick: string) => void} */
  onTyping = () => {};
  /** @type {(room: Room, line: import("./rooms/outbox.js").Line, state: string) => void} */
  onLineState = () => {};
  /** Counts the changes of all outboxes that must be saved at once, or a crash would lose a line or send it twice. */
  outboxChanges = 0;
  /** When the page was last known to be awake. */
  #awake = Date.now();

  /** `secret`: 32 bytes. `onChange()`: there is something to show and to save. */
  constructor(secret, onChange) {
    this.own = identity(secret);
    this.nick = this.own.peer.slice(-6);
    this.onChange = onChange;
    this.swarm = new Swarm(this.own, this);
    this.gossip = new Gossip(this.swarm.handlers, onChange);
    for (const [protocol, answer] of [[history.PROTOCOL, history.answer], [notices.PROTOCOL, notices.answer]]) {
      const serve = (stream, connection) => timeout(limits.HISTORY_TIMEOUT, answer(stream, connection, [...this.rooms.values()]));
      this.swarm.handlers.set(protocol, serve);
    }
    this.swarm.handlers.set(BODY, (stream, connection) => this.bodies.answer(stream, connection, [...this.rooms.values()]));
  }

  get isUnnamed() {
    return this.nick === this.own.peer.slice(-6);
  }

  /** The lines of all outboxes, each room's in their order. */
  get waiting() {
    return [...this.rooms.values()].flatMap((room) => room.outbox.lines.map((line) => ({ room, line })));
  }

  onLine(room, line, state) {
    if (state !== "delivered") this.outboxChanges++;
    this.onLineState(room, line, state);
    this.onChange();
  }

  /** What outlasts the page, as JSON can hold it. */
  save(now) {
    const rooms = [...this.rooms.values()].map(({ name, isPlain, access, log, outbox }) => ({
      name,
      isPlain,
      secrets: access?.secrets.map(({ word }) => word) ?? [],
      notice: access && base64url(access.notice),
      lineage: access && base64url(access.lineage.encode()),
      forks: access?.forks.map(base64url),
      messages: log.latest(limits.SAVED_BYTES / this.rooms.size, now).map(base64url),
      reach: log.reach.save(),
      outbox: outbox.lines,
    }));
    const isBeyondOldPages = [...this.rooms.values()].some(({ access }) => access?.isBeyondOldPages);
    return { nick: this.nick, rooms, book: this.swarm.book.save(), leftPrivate: this.leftPrivate, isBeyondOldPages };
  }

  restore({ nick, rooms, book, leftPrivate = [] }) {
    this.leftPrivate = leftPrivate.filter(isRoomName);
    this.rename(nick);
    this.swarm.book.restore(book);
    for (const { name, isPlain, secrets, notice, lineage, forks = [], messages, reach, outbox = [] } of rooms) {
      // Only a private room has a notice, which may be empty. Without its secret it must not come back as a public one.
      ensure(isRoomName(name) && (notice === undefined) === (secrets.length === 0), "a saved room is damaged");
      const [secret, ...others] = secrets.map(readSecret), room = this.#add(name, secret);
      room.isPlain = isPlain;
      for (const other of others) room.access.offer(other);
      if (notice) {
        room.access.restore(fromBase64url(notice), lineage && fromBase64url(lineage), forks.map(fromBase64url));
        room.enter(room.access);
      }
      room.log.reach.restore(reach);
      room.recover([...messages.map(fromBase64url), ...room.outbox.restore(outbox)]);
    }
  }

  /** Joins by a name or an invitation, and returns the room. */
  join(line) {
    ensure(isInvitation(line) || !hasSecret(line), "the invitation is damaged; it begins with 'warren:'");
    const { name, addrs = [], secret, lifetimeMs } = isInvitation(line) ? readInvitation(line) : { name: line };
    ensure(isRoomName(name), `'${name}' is no room name: use up to ${limits.ROOM_NAME_BYTES} bytes without spaces`);
    if (!secret && !this.rooms.has(name)) this.checkPublic(name);
    const room = secret ? this.#accept(name, secret, lifetimeMs) : (this.rooms.get(name) ?? this.#add(name));
    this.swarm.book.learn(addrs, room.name);
    this.onChange();
    return room;
  }

  #accept(name, secret, lifetimeMs) {
    ensure(secret.role === MEMBER, "this invitation is for an owner or a keeper, which needs a node; ask for a member's");
    const isSame = ({ access }) => access && equal(access.secret.room, secret.room);
    const room = [...this.rooms.values()].find(isSame);
    ensure(secret.issued <= Date.now() + limits.CLOCK_AHEAD, `the invitation to '${name}' is from the future; check this device's clock`);
    ensure(room || Date.now() < secret.issued + lifetimeMs, `the invitation to '${name}' has expired; ask for a new one`);
    if (!room) return this.#add(name, secret);
    room.access.offer(secret);
    room.enter(room.access);
    return room;
  }

  #add(name, secret) {
    ensure(!this.rooms.has(name), `you are in another room called '${name}'; leave it first`);
    ensure(this.rooms.size < limits.ROOMS, `you are in ${limits.ROOMS} rooms; leave one first`);
    const room = new Room(this, name);
    this.rooms.set(name, room);
    room.enter(secret && new Access(this.own, secret));
    return room;
  }

  leave(room) {
    room.leave();
    this.bodies.onLeft(room);
    this.rooms.delete(room.name);
    if (room.access) this.leftPrivate = [...this.leftPrivate.filter((name) => name !== room.name), room.name].slice(-limits.ROOMS);
    this.onChange();
  }

  rename(nick) {
    ensure(isNick(nick), `'${nick}' is no name: use 1 to ${limits.NICK_BYTES} bytes of visible characters`);
    this.nick = nick;
    this.onAddresses();
  }

  connect(addr) {
    const isUsable = attempt(() => encode(addr)) && canDial(relayOf(addr) ?? addr);
    ensure(isUsable, `this page cannot dial '${addr}'; use an address as /ip4/192.168.1.1/tcp/4001/ws/p2p/PEER`);
    this.swarm.book.learn([addr], NAMED);
  }

  /** An invitation to a public room, by way of a neighbour and of this page's relays. */
  invite(room) {
    const direct = room.neighbours.filter(({ isRelayed }) => !isRelayed).slice(0, 2).map(({ addr }) => addr);
    const addrs = [...direct, ...this.swarm.reservations.addrs().map((addr) => `${addr}/p2p/${this.own.peer}`)];
    ensure(addrs.length, "others cannot reach you: connect to a relay, or to a node in this room");
    return writeInvitation(room.name, addrs);
  }

  /** Public rooms of connected peers that this page is not in. The topic of a private one is a key. */
  nearby() {
    return this.gossip.nearby().filter((topic) => isRoomName(topic) && !/^[\w-]{43}$|^warren:/i.test(topic) && !this.rooms.has(topic));
  }

  /** Is called at each tick of a visible page. A browser need not report that the device has slept, but the clock shows it. */
  check(/** @type {number} */ now) {
    if (now - this.#awake > limits.TICK + limits.SLEPT) this.wake();
    this.#awake = now;
    this.swarm.check(now);
  }

  wake() {
    this.#awake = Date.now();
    this.swarm.wake();
    for (const room of this.rooms.values()) room.onWake();
    this.poll(Date.now());
    this.onChange();
  }

  /** Does what is due. */
  poll(now) {
    this.swarm.poll(now);
    this.gossip.poll(now);
    for (const room of this.rooms.values()) room.poll(now);
  }

  // ---- for the swarm ----

  onConnected(connection) {
    this.gossip.add(connection).catch(debug);
    for (const room of this.rooms.values()) room.ask(connection);
    this.onChange();
  }

  onAddresses() {
    for (const room of this.rooms.values()) room.announceSoon();
    this.onChange();
  }

  lacksNeighbours(name) {
    return this.rooms.get(name)?.neighbours.length < limits.NEIGHBOURS;
  }
}
