// All connections: which peers to dial, at which addresses, and when to try again.
import { base64url, ensure, fromBase64url } from "../bytes.js";
import * as limits from "../limits.js";
import { debug, pause, timeout } from "../tasks.js";
import { endpoint, peerOf, relayOf, wayOf } from "./address.js";
import { Book, NAMED, RELAY } from "./book.js";
import * as circuits from "./circuits.js";
import { Connection, basicProtocols } from "./connection.js";
import { canDial, dial, upgrade } from "./transports.js";

const withTraffic = (sum, { isRelayed, traffic }) =>
  (isRelayed ? sum : { bytesIn: sum.bytesIn + traffic.bytesIn, bytesOut: sum.bytesOut + traffic.bytesOut });

export class Swarm {
  isRunning = false;
  #all = new Set();
  #dials = new Map();
  #inbound = 0;
  /** Of the connections that have ended. */
  #past = { bytesIn: 0, bytesOut: 0 };
  #own;
  #events;

  /** `events` has `onConnected(connection)`, `onAddresses()`, `onChange()` and `lacksNeighbours(room)`. */
  constructor(own, events) {
    this.#own = own;
    this.#events = events;
    this.book = new Book(own.peer);
    this.reservations = new circuits.Reservations(() => events.onAddresses());
    this.handlers = basicProtocols(own, () => this.reservations.addrs());
    this.handlers.set(circuits.STOP, (stream, relay) => this.#onCircuit(stream, relay));
  }

  get connections() {
    return [...this.#all].filter((connection) => connection.isOpen);
  }

  /**
   * The peers that are being dialled, or have yet to identify themselves.
   * @returns {{ peer: string, isConnected: boolean }[]}
   */
  get pendingPeers() {
    const dialled = [...this.#dials.keys()].filter((peer) => !this.#to(peer).length);
    const silent = this.connections.filter(({ protocols }) => !protocols.length);
    return [...dialled.map((peer) => ({ peer, isConnected: false })), ...silent.map(({ peer }) => ({ peer, isConnected: true }))];
  }

  /** Bytes since the start. Those of a circuit count at its relay. */
  get traffic() {
    return [...this.#all].reduce(withTraffic, this.#past);
  }

  /** Starts, or makes sure of all connections after the device may have slept. */
  wake() {
    this.isRunning = true;
    this.hurry();
    for (const connection of this.connections) connection.check(limits.CHECK_TIMEOUT);
  }

  /** Ends the pauses between dials, because the user waits. */
  hurry() {
    for (const entry of this.book.values()) {
      entry.due = 0;
      if (entry.reasons.includes(NAMED)) entry.failures = 0;
    }
  }

  stop() {
    this.isRunning = false;
    for (const connection of this.connections) connection.close();
  }

  /** Pings where that is due. A relay watches the other half of its circuits. */
  check(now) {
    const isDue = ({ isRelayed, checked }) => !isRelayed && now - checked >= limits.PING_INTERVAL;
    for (const connection of this.connections.filter(isDue)) connection.check(limits.PING_TIMEOUT);
  }

  poll(now) {
    this.reservations.poll(this.connections, now);
    const lacksRelay = this.reservations.relays.size < limits.RESERVATIONS;
    const holds = (reason) => reason === NAMED || (reason === RELAY ? lacksRelay : this.#events.lacksNeighbours(reason));
    const rank = ({ failures, reasons }) => failures - Number(reasons.includes(NAMED));
    for (const [peer, entry] of [...this.book].reverse().sort(([, a], [, b]) => rank(a) - rank(b))) {
      if (!this.isRunning || this.#all.size >= limits.CONNECTIONS) return;
      if (this.#dials.size >= (entry.error && !entry.reasons.includes(NAMED) ? limits.DIALS / 2 : limits.DIALS)) continue;
      if (now >= entry.due && entry.reasons.some(holds) && !this.#dials.has(peer) && !this.#to(peer).length) {
        this.#connect(peer).catch(debug);
      }
    }
  }

  #to(peer) {
    return this.connections.filter((connection) => connection.peer === peer);
  }

  async #connect(peer) {
    const entry = this.book.get(peer);
    const dialling = this.#race(peer, entry);
    this.#dials.set(peer, dialling);
    try {
      await dialling;
      entry.error = undefined;
      entry.wasReached = true;
    } catch (error) {
      entry.error = error.errors[0]?.message ?? "this browser can use none of its addresses";
    }
    entry.due = Date.now() + Math.min(limits.REDIAL_MOST, limits.REDIAL_FIRST * 1.5 ** entry.failures++);
    this.#dials.delete(peer);
    this.#events.onChange();
  }

  // Tries one address after the other, without waiting for slow ones.
  async #race(peer, { addrs, hearsay }) {
    const hasRelay = (addr) => relayOf(addr) && this.#to(peerOf(relayOf(addr))).length > 0;
    const rank = (addr) => (relayOf(addr) ? (hasRelay(addr) ? 2 : 3) : endpoint(addr).hashes ? 0 : 1);
    const usable = addrs.filter((addr) => (relayOf(addr) ? this.book.has(peerOf(relayOf(addr))) : canDial(addr)));
    const way = (addr) => (relayOf(addr) ? peerOf(relayOf(addr)) : wayOf(addr));
    const preferred = this.book.preferred.filter((addr) => peerOf(addr) === peer && canDial(addr));
    const attempts = new Map();
    let winner;
    for (const addr of [...preferred, ...usable.sort((a, b) => rank(a) - rank(b)), ...hearsay.filter(canDial)]) {
      if (winner || !this.isRunning || attempts.has(way(addr))) continue;
      const attempt = this.#dial(addr).then((session) => (winner ? session.close() : (winner = this.#add(session, addr))));
      attempts.set(way(addr), attempt);
      await Promise.race([attempt.catch(debug), pause(limits.DIAL_STAGGER)]);
    }
    await Promise.any(attempts.values());
  }

  async #dial(addr) {
    if (!relayOf(addr)) return this.#dialDirectly(addr);
    const id = peerOf(relayOf(addr));
    // Peers may name each other as their relays: the pause lets this dial be noted, and the wait is bounded.
    await pause(0);
    if (!this.#to(id).length) {
      const dialling = this.#dials.get(id) ?? (Date.now() >= this.book.get(id)?.due && this.#connect(id));
      await timeout(limits.PING_TIMEOUT, Promise.allSettled([dialling]));
    }
    const relay = this.#to(id).find((connection) => !connection.isRelayed);
    ensure(relay, "its relay is unreachable");
    return upgrade(await circuits.connect(relay, peerOf(addr)), this.#own, peerOf(addr), true);
  }

  // Any certificate that is known of the peer will do. It confirms later ones than its addresses name, which outlast a holiday.
  async #dialDirectly(addr) {
    const entry = this.book.get(peerOf(addr)) ?? {}, latest = entry.addrs?.map((known) => endpoint(known)?.hashes).find(Boolean);
    const session = await dial(addr, this.#own, [...(latest ?? []), ...(entry.hashes ?? []).map(fromBase64url)]);
    if (session.hashes) entry.hashes = session.hashes.map(base64url);
    return session;
  }

  async #onCircuit(stream, relay) {
    ensure(this.reservations.relays.has(relay) && this.#inbound < limits.CONNECTIONS / 2, "a circuit is refused");
    this.#inbound++;
    try {
      const peer = await circuits.accept(stream);
      const connection = this.#add(await upgrade(stream, this.#own, peer, false), `${relay.addr}/p2p-circuit/p2p/${peer}`);
      connection.isInbound = true;
      await connection.closed;
    } finally {
      this.#inbound--;
    }
  }

  #add(session, addr) {
    const connection = new Connection(session, addr, this.handlers), began = Date.now();
    for (const older of this.#to(connection.peer)) older.check(limits.PING_TIMEOUT);
    this.#all.add(connection);
    if (!this.isRunning) connection.close();
    connection.identified.then(() => {
      if (!connection.isOpen) return;
      // Certificates change: the next visit needs today's addresses.
      if (!connection.isRelayed) this.book.learn([addr, ...connection.addrs], circuits.isRelay(connection) && RELAY, connection);
      this.#events.onConnected(connection);
    });
    connection.closed.then(() => {
      this.#all.delete(connection);
      this.#past = withTraffic(this.#past, connection);
      const entry = this.book.get(connection.peer);
      if (entry && Date.now() - began > limits.REDIAL_SETTLED) entry.failures = 0;
      this.poll(Date.now());
      this.#events.onChange();
    });
    return connection;
  }
}
