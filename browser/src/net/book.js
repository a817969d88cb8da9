// The address book. What the user has named, and what a peer says of itself, is not for other peers to displace.
import * as limits from "../limits.js";
import { endpoint, nearness, peerOf, relayOf } from "./address.js";

/** Reasons to dial a peer, beside the name of a room, which has no space. */
export const NAMED = "by name", RELAY = "a relay";

const withFirst = (item, list) => [...new Set([item, ...list])];
const newEntry = (fields) => ({ addrs: [], hearsay: [], reasons: [], namedFor: [], wasReached: false, failures: 0, due: 0, ...fields });

// How near to this machine an address may be that has come by way of the connection `from`. No peer can point the page nearer
// than that connection is. Anybody can announce in a public room, so there a forwarded address must also look like a node's.
function nearestFor(addr, from, isMember) {
  if (from.isRelayed) return 0;
  if (isMember || from.peer === peerOf(addr)) return nearness(from.addr);
  const port = Number(addr.split("/")[4]);
  return port === limits.RELAY_PORT || port >= limits.FREE_PORTS_FROM ? Math.min(1, nearness(from.addr)) : 0;
}

/**
 * Entries by peer. `addrs` are from the user or the peer, and `hearsay` from those that name it as their relay. `namedFor` has the
 * `reasons` that the user gave. `share` is the room that led to the peer. The swarm sets `wasReached`, `failures`, `due` and `error`,
 * and in `hashes` the certificates that the peer has confirmed.
 */
export class Book extends Map {
  /** Addresses at the host that has served the page. They are tried first, and nothing displaces them. */
  preferred = [];
  #own;

  constructor(ownPeer) {
    super();
    this.#own = ownPeer;
  }

  save() {
    return [...this.values()].map(({ failures, due, error, ...lasting }) => lasting);
  }

  restore(saved) {
    for (const entry of saved.map(newEntry)) this.set(peerOf(entry.addrs[0] ?? entry.hearsay[0]), entry);
  }

  /** Whether the page's file, the user or an invitation to this room has named a peer. */
  isNamed(peer, room) {
    return [NAMED, room].some((reason) => this.get(peer)?.namedFor.includes(reason));
  }

  /**
   * Notes addresses, the best first. They are from the user, or their peer has sent them by way of the connection `from`.
   * `isMember`: that peer was invited to a private room of this page.
   */
  learn(addrs, reason, from, isMember = false) {
    const share = reason && reason !== RELAY ? reason : this.get(from?.peer)?.share;
    for (const addr of addrs.filter(({ length }) => length <= limits.ADDRESS_CHARS).reverse()) {
      const isAllowed = !from || nearness(addr) <= nearestFor(addr, from, isMember);
      const relay = relayOf(addr), source = { share, isNamed: !from };
      if (relay && isAllowed && endpoint(relay)) this.#note(relay, RELAY, { ...source, isHearsay: Boolean(from) });
      // Of a circuit only the peer IDs are used.
      if (relay || (isAllowed && endpoint(addr))) this.#note(addr, reason, source);
    }
  }

  #note(addr, reason, { share, isNamed, isHearsay }) {
    const peer = peerOf(addr);
    if (peer === this.#own) return;
    const entry = this.get(peer) ?? newEntry({ share });
    if (isHearsay) {
      entry.hearsay = withFirst(addr, entry.hearsay).slice(0, limits.BOOK_HEARSAY);
    } else {
      if (isNamed || !entry.addrs.includes(addr)) entry.due = 0;
      entry.addrs = withFirst(addr, entry.addrs).slice(0, limits.BOOK_ADDRESSES);
    }
    if (reason) entry.reasons = withFirst(reason, entry.reasons);
    if (isNamed) entry.namedFor = withFirst(reason, entry.namedFor);
    this.set(peer, entry);
    if (this.size > limits.BOOK_PEERS) this.delete(this.#leastNeeded(peer));
  }

  // The room with the most peers loses its oldest, if possible one that never answered. A share for each author would not do: keys are free.
  #leastNeeded(newcomer) {
    const named = [], shares = new Map();
    for (const [peer, { namedFor, share }] of this) {
      if (peer === newcomer) continue;
      if (namedFor.length) named.push(peer);
      else shares.set(share, [...(shares.get(share) ?? []), peer]);
    }
    if (named.length > limits.BOOK_NAMED) return named.find((peer) => !this.isNamed(peer)) ?? named[0];
    const [largest] = [...shares.values()].sort((a, b) => b.length - a.length);
    return largest.find((peer) => !this.get(peer).wasReached) ?? largest[0];
  }
}
