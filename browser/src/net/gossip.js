// gossipsub 1.1 for a peer with few connections: it accepts each GRAFT, keeps no scores, and offers messages at once.
import { ensure, hex } from "../bytes.js";
import { hash } from "../keys.js";
import * as limits from "../limits.js";
import { bytes, explicit, message, repeated, string, uint } from "../protobuf.js";
import { attempt, remember } from "../tasks.js";
import { isRelay } from "./circuits.js";

const PROTOCOL = "/meshsub/1.1.0";
export const Message = message({
  from: [1, bytes],
  data: [2, bytes],
  seqno: [3, bytes],
  topic: [4, string],
  signature: [5, bytes],
  key: [6, bytes],
});
const Control = message({
  ihave: [1, repeated(message({ topic: [1, string], ids: [2, repeated(bytes)] }))],
  iwant: [2, repeated(message({ ids: [1, repeated(bytes)] }))],
  graft: [3, repeated(message({ topic: [1, string] }))],
  prune: [4, repeated(message({ topic: [1, string], backoff: [3, uint] }))],
});
const Subscription = message({ isOn: [1, explicit], topic: [2, string] });
const Rpc = message({ subscriptions: [1, repeated(Subscription)], messages: [2, repeated(Message)], control: [3, Control] });

export class Gossip {
  /** Joined topics, each with `onNeighbour(connection)`, `mayRead(connection)`, and `validate(message, connection)`, which is true to forward. */
  #topics = new Map();
  /** By connection: `{ ready, stream, topics }`, and by each of the peer's topics `{ isMesh, backoff }`. */
  #links = new Map();
  #seen = new Map();
  #stored = new Map();
  #onChange;

  constructor(handlers, onChange) {
    this.#onChange = onChange;
    handlers.set(PROTOCOL, async (stream, connection) => {
      const link = await this.add(connection);
      while (link && (await stream.hasMore())) this.#onRpc(link, await stream.receive(Rpc, limits.GOSSIP_RPC_BYTES));
    });
  }

  /** Opens the stream for sending, once. */
  async add(connection) {
    await connection.identified;
    if (!connection.protocols.some((protocol) => protocol.startsWith("/meshsub/"))) return;
    if (!this.#links.has(connection)) {
      const link = { connection, topics: new Map() };
      this.#links.set(connection, link);
      connection.closed.then(() => this.#links.delete(connection));
      link.ready = connection.open(PROTOCOL, (stream) => this.#greet(link, stream)).catch((error) => connection.close(error));
    }
    return this.#links.get(connection).ready;
  }

  #greet(link, stream) {
    link.stream = stream;
    for (const topic of this.#topics.keys()) this.#tell(link, topic, true);
    // Nothing arrives here but the end, after which messages would be lost.
    stream.hasMore().then(() => link.connection.close(new Error("the stream of gossipsub has ended")));
    return link;
  }

  // A relay learns only of the rooms that it names itself.
  #tell({ connection, topics, stream }, topic, isOn) {
    if (!isRelay(connection) || topics.has(topic)) stream?.send(Rpc, { subscriptions: [{ isOn, topic }] });
  }

  subscribe(topic, listener) {
    this.#topics.set(topic, listener);
    for (const link of this.#links.values()) this.#tell(link, topic, true);
    for (const connection of this.neighbours(topic)) listener.onNeighbour(connection);
  }

  unsubscribe(topic) {
    if (!this.#topics.delete(topic)) return;
    for (const link of this.#links.values()) this.#tell(link, topic, false);
    for (const link of this.#in(topic)) link.topics.get(topic).isMesh = false;
  }

  #in(topic) {
    return [...this.#links.values()].filter((link) => link.connection.isOpen && link.topics.has(topic));
  }

  #audience(topic) {
    return this.#in(topic).filter(({ connection }) => this.#topics.get(topic)?.mayRead(connection));
  }

  neighbours(topic) {
    return this.#in(topic).map((link) => link.connection);
  }

  /** The topics of all peers. */
  nearby() {
    return [...new Set([...this.#links.values()].flatMap((link) => [...link.topics.keys()]))];
  }

  publish(message) {
    const id = hash(message.data);
    ensure(!this.#hasSeen(message.topic, id), "the same text was sent a moment ago, and peers would drop it; change it");
    this.#keep(message, id);
    for (const { stream } of this.#audience(message.topic)) stream.send(Rpc, { messages: [message] });
  }

  /** No peer gets this message any more by asking for its ID. */
  forget(id) {
    this.#stored.delete(hex(id));
  }

  /** Fills the meshes. */
  poll(now) {
    for (const topic of this.#topics.keys()) {
      let missing = limits.NEIGHBOURS - this.#in(topic).filter((link) => link.topics.get(topic).isMesh).length;
      for (const { stream, topics } of this.#in(topic)) {
        const state = topics.get(topic);
        if (state.isMesh || now < state.backoff || missing-- <= 0) continue;
        state.isMesh = true;
        stream.send(Rpc, { control: { graft: [{ topic }] } });
      }
    }
  }

  #hasSeen(topic, id) {
    return Date.now() < this.#seen.get(hex(id) + topic) + limits.SEEN_TIME;
  }

  #keep(message, id) {
    remember(this.#seen, limits.SEEN_IDS, hex(id) + message.topic, Date.now());
    remember(this.#stored, limits.STORED, hex(id), { message, askers: new WeakSet() });
  }

  #onRpc(link, { subscriptions, messages, control }) {
    for (const { isOn, topic } of subscriptions) {
      if (!isOn) link.topics.delete(topic);
      else if (!link.topics.has(topic)) this.#onSubscribed(link, topic);
    }
    if (subscriptions.length) this.#onChange();
    for (const message of messages) this.#onMessage(link, message);
    if (control) this.#onControl(link, control);
  }

  #onSubscribed(link, topic) {
    const listener = this.#topics.get(topic);
    if (!listener && (link.topics.size >= 2 * limits.ROOMS || topic.length > limits.ROOM_NAME_BYTES)) return;
    link.topics.set(topic, { isMesh: false, backoff: 0 });
    if (listener && isRelay(link.connection)) this.#tell(link, topic, true);
    listener?.onNeighbour(link.connection);
  }

  #onMessage(from, message) {
    const { topic } = message, id = hash(message.data);
    if (this.#hasSeen(topic, id) || !attempt(() => this.#topics.get(topic)?.validate(message, from.connection))) return;
    this.#keep(message, id);
    for (const { connection, stream, topics } of this.#audience(topic)) {
      if (connection.peer === from.connection.peer) continue;
      stream.send(Rpc, topics.get(topic).isMesh ? { messages: [message] } : { control: { ihave: [{ topic, ids: [id] }] } });
    }
  }

  #onControl({ connection, stream, topics }, { ihave, iwant, graft, prune }) {
    const isShared = ({ topic }) => topics.has(topic) && this.#topics.has(topic);
    for (const { topic } of graft.filter(isShared)) topics.get(topic).isMesh = true;
    for (const { topic, backoff } of prune.filter(isShared)) {
      topics.set(topic, { isMesh: false, backoff: Date.now() + (backoff * 1000 || limits.PRUNE_BACKOFF) + limits.BACKOFF_SLACK });
    }
    const missing = ihave.filter(isShared).flatMap(({ topic, ids }) => ids.filter((id) => !this.#hasSeen(topic, id)));
    while (missing.length) stream.send(Rpc, { control: { iwant: [{ ids: missing.splice(0, limits.IDS_PER_REQUEST) }] } });
    for (const id of iwant.flatMap(({ ids }) => ids)) {
      const stored = this.#stored.get(hex(id));
      if (!stored || stored.askers.has(stream) || !isShared(stored.message)) continue;
      if (!this.#topics.get(stored.message.topic).mayRead(connection)) continue;
      stored.askers.add(stream);
      stream.send(Rpc, { messages: [stored.message] });
    }
  }
}
