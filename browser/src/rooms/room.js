// One room: it validates and publishes messages, knows the members, and keeps up with its neighbours.
import { ensure, random, utf8 } from "../bytes.js";
import * as limits from "../limits.js";
import * as address from "../net/address.js";
import { addressesOf } from "../net/connection.js";
import { attempt, debug, pause, remember } from "../tasks.js";
import { ACTION, DATA, GONE, HERE, TEXT, msOf, open, openPlain, seal, sealPlain } from "./envelope.js";
import * as history from "./history.js";
import { Log } from "./log.js";
import * as notices from "./notices.js";
import { Order, runOf } from "./order.js";

const isSaid = (kind) => [TEXT, ACTION, DATA].includes(kind);

export class Room {
  log = new Log();
  /** Its name on the wire. Undefined: it is closed, or left. */
  topic;
  /** Undefined for a public room. */
  access;
  /** Whether it has bare text in place of envelopes. */
  isPlain = false;
  /** The nickname of a neighbour whose messages are dropped because of their time. */
  outOfTime;
  #client;
  #order = new Order(Date.now());
  /** By peer, from its latest message: `{ nick, time, heard, isGone }`, and the `run` of its latest announcement. */
  #members = new Map();
  /** When the peers of connections proved that they have the present key. */
  #proven = new WeakMap();
  #comparing = new WeakSet();
  /** Counts the times that a neighbour was asked for missing messages, so that each has its turn. */
  #rounds = 0;
  #saying = Promise.resolve();
  #asking = 0;
  #asked = 0;
  #announced = 0;
  #isAnnouncementDue = false;
  #isLeft = false;

  constructor(client, name) {
    this.#client = client;
    this.name = name;
  }

  enter(access) {
    this.access = access;
    this.#setTopic(access ? access.topic : this.name);
    this.askAll();
  }

  leave() {
    this.sayGoodbye();
    this.#isLeft = true;
    this.#setTopic(undefined);
  }

  sayGoodbye() {
    if (this.isReady && !this.isPlain) this.#publish({ kind: GONE });
  }

  #setTopic(topic) {
    if (topic === this.topic) return;
    this.#client.gossip.unsubscribe(this.topic);
    this.topic = topic;
    this.#proven = new WeakMap();
    if (topic) this.#client.gossip.subscribe(topic, this);
  }

  /** Connections to members. In a private room a subscription proves nothing. */
  get neighbours() {
    return this.#client.gossip.neighbours(this.topic).filter((connection) => !this.access || this.#proven.has(connection));
  }

  // Every node that knows envelopes offers history; one with `--plain` and other programs do not. Strangers have no say.
  #chooseFormat() {
    const nodes = this.neighbours.filter(({ isPage, peer }) => !isPage && this.#client.swarm.book.isNamed(peer, this.name));
    if (!this.access && nodes.length) this.isPlain = !nodes.some(({ protocols }) => protocols.includes(history.PROTOCOL));
  }

  /** Whether a message may go out. Peers that have not answered yet may know a later key. */
  get isReady() {
    return this.neighbours.some((connection) => !this.#asking || Date.now() >= this.#proven.get(connection) + limits.NOTICE_SETTLE);
  }

  /** Nicknames by peer, without this page. */
  members(now) {
    const all = new Map(this.access ? [] : this.neighbours.map(({ peer }) => [peer, undefined]));
    for (const [peer, { nick, heard, isGone }] of this.#members) {
      if (all.has(peer) || (!isGone && now - heard < limits.MEMBER_SILENCE && !this.access?.isRemoved(peer))) all.set(peer, nick);
    }
    return all;
  }

  /** The conversation as it is shown. */
  lines() {
    return this.#order.lines(this.log.entries);
  }

  /** Publishes chat as soon as a member is connected, or throws. */
  async say(text, kind) {
    const size = utf8(text).length, giveUp = Date.now() + limits.PUBLISH_PATIENCE;
    ensure(size <= limits.TEXT_BYTES, `the message has ${size} bytes; shorten it to ${limits.TEXT_BYTES}`);
    // Each waits for the one before it, or whichever looks first would go first.
    const sent = this.#saying.then(() => this.#sayWhenReady(text, kind, giveUp));
    this.#saying = sent.catch(debug);
    await sent;
  }

  async #sayWhenReady(text, kind, giveUp) {
    while (!this.isReady) {
      ensure(!this.access?.isRefused && !this.#isLeft, `not sent: you are no member of '${this.name}'`);
      ensure(Date.now() < giveUp, `not sent: no member of '${this.name}' is connected`);
      await pause(limits.TICK / 10);
    }
    ensure(kind === TEXT || !this.isPlain, "a plain room carries only text");
    this.#publish({ kind, text });
    this.#client.onChange();
  }

  #publish(body) {
    const { own, nick, clock, gossip } = this.#client, { topic } = this;
    const content = { topic, nick, time: clock.tick(Date.now()), author: own.peer, ...body };
    if (this.isPlain) {
      gossip.publish(sealPlain(own, content));
      this.log.add(content);
      return;
    }
    const envelope = seal(own, { ...content, place: this.#order.place(content.time, random(2)) });
    const data = this.access ? this.access.seal(envelope, content.time, isSaid(body.kind)) : envelope;
    gossip.publish({ topic, data });
    if (!isSaid(body.kind)) return;
    this.#order.next++;
    this.log.add(content, data);
  }

  announceSoon() {
    this.#isAnnouncementDue = true;
  }

  poll(now) {
    this.#chooseFormat();
    this.#mend(now);
    const isStranded = !this.neighbours.length && !this.access?.isRefused;
    if (now - this.#asked >= (isStranded ? limits.NOTICE_RETRY : limits.PRESENCE_REPEAT)) this.askAll();
    const interval = this.#isAnnouncementDue ? limits.PRESENCE_DELAY : limits.PRESENCE_REPEAT;
    if (now - this.#announced < interval || !this.isReady || this.isPlain) return;
    if (!this.#isAnnouncementDue) this.#compare(this.neighbours[now % this.neighbours.length]);
    this.#announced = now;
    this.#isAnnouncementDue = false;
    this.#publish({ kind: HERE, addrs: this.#client.swarm.reservations.addrs().map(address.encode) });
  }

  // Asks for missing messages: their author if it is free, or else one neighbour after the other.
  #mend(now) {
    const { neighbours } = this, { hasNews, isDue, author } = this.#order.poll(now, neighbours.length > 0);
    if (hasNews) this.#client.onChange();
    const free = neighbours.filter((connection) => !this.#comparing.has(connection));
    if (isDue && free.length) this.#compare(free.find(({ peer }) => peer === author) ?? free[this.#rounds++ % free.length]);
  }

  onNeighbour(connection) {
    if (this.access && !this.#proven.has(connection)) return this.ask(connection);
    this.#chooseFormat();
    this.announceSoon();
    this.#compare(connection);
  }

  /** Takes a message of gossipsub. Returns whether it is new; throws if it is invalid. */
  validate(raw, from) {
    const { own, clock, swarm } = this.#client, now = Date.now(), { isPlain } = this;
    // Nodes would hold these fields against the page that forwards them.
    ensure(isPlain || ![raw.from, raw.seqno, raw.signature, raw.key].some((field) => field?.length), "an envelope is not bare");
    if (!isPlain && this.log.has(raw.data)) return false;
    const message = isPlain ? { ...openPlain(raw), time: clock.tick(now) } : this.#open(raw.data, now);
    const { author, nick, time, kind } = message, known = this.#members.get(author);
    const isTimely = this.#isTimely(message, now), isLatest = !known || time > known.time;
    if (author === from.peer) this.outOfTime = isTimely ? undefined : nick;
    this.#client.onChange();
    if (author === own.peer || !isTimely) return false;
    const isFresh = isLatest && (author === from.peer || msOf(time) > now - limits.STALE_AFTER);
    if (!(isSaid(kind) ? this.log.add(message, isPlain ? undefined : raw.data) : isFresh)) return false;
    clock.follow(time, now);
    this.#order.add(message, now, isFresh);
    const run = kind === HERE ? runOf(message) : known?.run;
    if (isFresh) remember(this.#members, limits.MEMBERS, author, { nick, time, run, heard: now, isGone: kind === GONE });
    if (kind === HERE) {
      // A member with a new run has restarted, and knows nobody.
      if (!known || known.isGone || run !== known.run) this.announceSoon();
      swarm.book.learn(addressesOf(author, message.addrs.slice(0, limits.PRESENCE_ADDRESSES)), this.name, from);
    }
    return true;
  }

  #open(data, now) {
    return this.access ? this.access.open(data, now) : open(data, this.name);
  }

  #isTimely({ time }, now) {
    return msOf(time) >= this.log.since(now) && msOf(time) <= now + limits.CLOCK_AHEAD;
  }

  /** Takes messages that the browser remembers, or a neighbour: then the others may lack them, too. */
  async recover(all, from) {
    let checked = 0, hasNews = false;
    for (const data of all) {
      if (this.log.has(data)) continue;
      const message = attempt(() => this.#open(data));
      if (message && isSaid(message.kind) && this.#isTimely(message, Date.now()) && this.log.add(message, data)) {
        this.#order.add(message, Date.now());
        hasNews = true;
      }
      if (from && ++checked % limits.VALIDATED_PER_TURN === 0) await pause(0);
    }
    if (!hasNews) return;
    this.#client.onChange();
    for (const connection of this.neighbours) if (connection.peer !== from?.peer) this.#compare(connection);
  }

  async #compare(connection) {
    if (!connection.protocols.includes(history.PROTOCOL) || this.#comparing.has(connection)) return;
    this.#comparing.add(connection);
    const exchange = (stream) => history.ask(stream, connection, this);
    for (let tries = 0; tries < limits.HISTORY_TRIES && connection.isOpen && this.topic; tries++) {
      const began = Date.now();
      if (await connection.ask(history.PROTOCOL, exchange, limits.HISTORY_TIMEOUT).catch(debug)) {
        if (this.#order.giveUp(began, connection.peer)) this.#client.onChange();
        break;
      }
      await pause(limits.HISTORY_RETRY);
    }
    this.#comparing.delete(connection);
  }

  askAll() {
    this.#asked = Date.now();
    for (const connection of this.#client.swarm.connections) this.ask(connection);
  }

  /** Asks a peer whether a private room has a newer notice. */
  async ask(connection) {
    if (!this.access || !connection.protocols.includes(notices.PROTOCOL)) return;
    this.#asking++;
    await connection.ask(notices.PROTOCOL, (stream) => notices.ask(stream, connection, this)).catch(debug);
    this.#asking--;
  }

  /** The device may have slept while an owner changed the key. */
  onWake() {
    this.#proven = new WeakMap();
    this.askAll();
  }

  onNotice(notice) {
    if (this.#isLeft || !notice.length || !this.access.update(notice)) return;
    this.enter(this.access);
    this.#client.onChange();
  }

  onProof(connection, proof) {
    if (this.#proven.has(connection) || !this.access.accepts(connection.peer, proof)) return;
    this.#proven.set(connection, Date.now());
    if (this.neighbours.includes(connection)) this.onNeighbour(connection);
    this.#client.onChange();
  }
}
