// The client of circuit relay v2. Source: libp2p/specs, relay/circuit-v2.md.
import { base58, ensure, fromBase58 } from "../bytes.js";
import * as limits from "../limits.js";
import { bytes, explicit, message, uint } from "../protobuf.js";
import { debug, timeout } from "../tasks.js";
import { nearness, relayOf } from "./address.js";

export const HOP = "/libp2p/circuit/relay/0.2.0/hop", STOP = "/libp2p/circuit/relay/0.2.0/stop";
const HOP_RESERVE = 0, HOP_CONNECT = 1, STOP_STATUS = 1, OK = 100;
const Peer = message({ id: [1, bytes] });
const Hop = message({ type: [1, explicit], peer: [2, Peer], reservation: [3, message({ expires: [1, uint] })], status: [5, uint] });
const Stop = message({ type: [1, explicit], peer: [2, Peer], status: [4, uint] });

export const isRelay = (connection) => !connection.isRelayed && connection.protocols.includes(HOP);

async function request(stream, hop) {
  stream.send(Hop, hop);
  const answer = await stream.receive(Hop);
  ensure(answer.status === OK, `the relay refuses with status ${answer.status}`);
  return answer;
}

/** Returns a stream that ends at `peer`. */
export const connect = (relay, peer) =>
  relay.open(HOP, (stream) => request(stream, { type: HOP_CONNECT, peer: { id: fromBase58(peer) } }).then(() => stream));

/** Accepts a circuit. Returns the peer that the relay names. */
export async function accept(stream) {
  const { peer } = await timeout(limits.HANDSHAKE_TIMEOUT, stream.receive(Stop));
  stream.send(Stop, { type: STOP_STATUS, status: OK });
  return base58(peer.id);
}

export class Reservations {
  /** Connections to relays at which this page has one, or asks for one. */
  relays = new Set();
  #granted = new Set();
  #due = new WeakMap();
  #onChange;

  constructor(onChange) {
    this.#onChange = onChange;
  }

  /** Makes what is missing, and renews what is due. */
  poll(connections, now) {
    for (const relay of this.relays) if (!relay.isOpen) this.#drop(relay);
    for (const relay of connections.filter(isRelay)) {
      const isWanted = this.relays.has(relay) || this.relays.size < limits.RESERVATIONS;
      if (isWanted && now >= (this.#due.get(relay) ?? 0)) this.#reserve(relay, now);
    }
  }

  /** Addresses of this page, without its peer ID. Each relay comes once before any comes twice. */
  addrs() {
    const ways = [/\/tcp\/\d+\/p2p/, /\/webtransport\//, /\/wss?\//, /\/quic-v1\/p2p/];
    const usable = (relay) => [relay.addr, ...relay.addrs].filter((addr) => !relayOf(addr) && nearness(addr) <= nearness(relay.addr));
    const found = ways.flatMap((way) => [...this.#granted].flatMap((relay) => usable(relay).find((addr) => way.test(addr)) ?? []));
    return found.map((addr) => addr + "/p2p-circuit");
  }

  async #reserve(relay, now) {
    this.relays.add(relay);
    this.#due.set(relay, now + limits.REDIAL_MOST);
    try {
      const { reservation } = await relay.ask(HOP, (stream) => request(stream, { type: HOP_RESERVE }));
      const half = (reservation.expires * 1000 - now) / 2;
      this.#due.set(relay, now + (half < 0 ? limits.RELAY_RENEW : Math.min(limits.RELAY_RENEW, Math.max(half, limits.RELAY_RENEW_LEAST))));
      if (this.#granted.has(relay) || !relay.isOpen) return;
      this.#granted.add(relay);
      this.#onChange();
    } catch (error) {
      debug(error);
      this.#drop(relay);
    }
  }

  #drop(relay) {
    this.relays.delete(relay);
    if (this.#granted.delete(relay)) this.#onChange();
  }
}
