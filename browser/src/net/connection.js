// One connection, and the protocols that every peer has: identify and ping.
import { ensure, equal, hex, random } from "../bytes.js";
import * as limits from "../limits.js";
import { bytes, message, repeated, string } from "../protobuf.js";
import { attempt, debug, pause, timeout } from "../tasks.js";
import * as address from "./address.js";
import { Unsupported, choose, propose } from "./stream.js";

const IDENTIFY = "/ipfs/id/1.0.0", PING = "/ipfs/ping/1.0.0";
const PING_BYTES = 32;
const AGENT = "warren-page/";
const Identify = message({
  key: [1, bytes],
  addrs: [2, repeated(bytes)],
  protocols: [3, repeated(string)],
  version: [5, string],
  agent: [6, string],
});

/** Handlers by protocol. `addrs()`: where this page is reached. */
export function basicProtocols(own, addrs) {
  // Nodes tell a restart from a lost connection by the agent.
  const constant = { key: own.key, version: "/warren/1.0.0", agent: AGENT + hex(random(4)) };
  const handlers = new Map();
  handlers.set(IDENTIFY, (stream) =>
    stream.send(Identify, { ...constant, addrs: addrs().map(address.encode), protocols: [...handlers.keys()] }));
  handlers.set(PING, async (stream) => {
    while (await stream.hasMore()) stream.write(await stream.read(PING_BYTES));
  });
  return handlers;
}

/** The readable ones of the addresses that a peer names as its own. */
export function addressesOf(peer, encoded) {
  const decoded = encoded.flatMap((bytes) => attempt(() => address.decode(bytes)) || []);
  return decoded.map((addr) => address.withPeer(addr, peer)).filter((addr) => address.peerOf(addr) === peer);
}

export class Connection {
  protocols = [];
  addrs = [];
  isPage = false;
  isOpen = true;
  isInbound = false;
  checked = Date.now();
  /** Milliseconds that the latest ping took. */
  rtt;
  #session;

  constructor(session, addr, handlers) {
    this.#session = session;
    this.addr = addr;
    this.traffic = session.traffic;
    this.peer = address.peerOf(addr);
    this.isRelayed = address.relayOf(addr) !== undefined;
    this.closed = session.run((stream) => this.#serve(stream, handlers)).catch((error) => this.close(error));
    this.identified = this.#identify().catch((error) => this.close(error));
  }

  close(error) {
    if (!this.isOpen) return;
    if (error) debug(error);
    this.isOpen = false;
    this.#session.close();
  }

  /** Opens a stream, and returns what `work(stream)` returns within `ms`. The stream stays open. */
  async open(protocol, work, ms = limits.HANDSHAKE_TIMEOUT) {
    const stream = await timeout(ms, this.#session.open());
    try {
      return await timeout(ms, propose(stream, protocol).then(() => work(stream)));
    } catch (error) {
      stream.reset();
      throw error;
    }
  }

  /** The same for a stream that ends with the work. */
  ask(protocol, work, ms) {
    return this.open(protocol, (stream) => work(stream).finally(() => finish(stream)), ms);
  }

  /** Closes the connection unless the peer answers within `ms`. */
  check(ms) {
    this.checked = Date.now();
    const ping = async (stream) => {
      const sent = random(PING_BYTES), began = performance.now();
      stream.write(sent);
      ensure(equal(await stream.read(PING_BYTES), sent), "the answer to a ping is wrong");
      this.rtt = performance.now() - began;
    };
    return this.ask(PING, ping, ms).catch((error) => error instanceof Unsupported || this.close(error));
  }

  async #identify() {
    const { protocols, addrs, agent } = await this.ask(IDENTIFY, (stream) => stream.receive(Identify));
    this.protocols = protocols;
    this.addrs = addressesOf(this.peer, addrs);
    this.isPage = agent.startsWith(AGENT);
  }

  async #serve(stream, handlers) {
    try {
      const protocol = await timeout(limits.HANDSHAKE_TIMEOUT, choose(stream, [...handlers.keys()]));
      await handlers.get(protocol)(stream, this);
      finish(stream);
    } catch (error) {
      debug(error);
      stream.reset();
    }
  }
}

// A peer that leaves its half open must not use up the streams.
function finish(stream) {
  stream.close();
  pause(limits.HANDSHAKE_TIMEOUT).then(() => stream.reset());
}
