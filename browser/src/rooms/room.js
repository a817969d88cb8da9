// One room: it validates and publishes messages, knows the members, and keeps up with its neighbours.
import { ensure, hex, random, utf8 } from "../bytes.js";
import { hash } from "../keys.js";
import * as limits from "../limits.js";
import * as address from "../net/address.js";
import { addressesOf } from "../net/connection.js";
import { attempt, debug, pause, refuseUnless, remember } from "../tasks.js";
import { ACTION, DATA, GONE, HERE, MISSING, TEXT, TYPING, msOf, open, openPlain, packAttachment, seal, sealPlain } from "./envelope.js";
import * as history from "./history.js";
import { Log } from "./log.js";
import { Members } from "./members.js";
import * as notices from "./notices.js";
import { Order, runOf } from "./order.js";
import { Outbox } from "./outbox.js";
import { changeable, correction, linksOf, packReply } from "./revisions.js";

const isSaid = (kind) => [TEXT, ACTION, DATA].includes(kind);
/** Such a message has no place, and makes nobody a member. */
const isMark = (kind) => kind === TYPING || kind === MISSING;
const HOLDS = {
  removal: "a removed device has the room's present key; an owner has to be online to change it",
  succession: "an owner was removed and this page has yet to get the new key; another member has to be online",
  dispute: "two owners claim the room and one may be a thief; an owner has to use the recovery code, or move to a new room",
  code: "its recovery code was replaced twice and one of the new codes may be a thief's; open a new invitation from an owner whom you trust",
};

function checkSize(text) {
  const size = utf8(text).length;
  refuseUnless(size <= limits.TEXT_BYTES, "too_long", `the message has ${size} bytes; shorten it to ${limits.TEXT_BYTES}`);
}

export class Room {
  log = new Log((replaced) => this.#forget(replaced));
  outbox = new Outbox((line, state) => this.#client.onLine(this, line, state));
  /** Its name on the wire. Undefined: it is closed, or left. */
  topic;
  /** Undefined for a public room. */
  access;
  /** Whether it has bare text in place of envelopes. */
  isPlain = false;
  /** `{ author, nick }` of a neighbour whose messages are dropped because of their time. */
  outOfTime;
  #client;
  #order = new Order(Date.now());
  #members = new Members();
  /** The times of the messages that were dropped as unreadable, by their IDs. */
  #unreadable = new Map();
  /** When the peers of connections proved that they have the present key. */
  #proven = new WeakMap();
  /** The connections whose proof was that of a keeper. */
  #keeping = new WeakSet();
  #comparing = new WeakSet();
  /** The connections on which only the time since the outbox's oldest line is being compared. */
  #inquiring = new WeakSet();
  /** Counts the times that a neighbour was asked for missing messages, so that each has its turn. */
  #rounds = 0;
  /** When histories were last compared for the sake of the outbox. */
  #inquired = 0;
  #saying = Promise.resolve();
  #recovering = Promise.resolve();
  /** @type {Set<{ connection: { peer: string } }>} The questions for a notice that have not ended. */
  #questions = new Set();
  #asked = 0;
  #announced = 0;
  /** The time between the last announcement and the next one. */
  #interval = limits.PRESENCE_REPEAT;
  /** Members were dropped while nobody could be asked for them. */
  #owesQuestion = false;
  #hasSaidGoodbye = false;
  #typed = 0;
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
    for (const line of this.outbox.lines) this.outbox.remove(line, "dropped");
    this.#setTopic(undefined);
  }

  sayGoodbye() {
    this.#hasSaidGoodbye = true;
    if (this.isReady && !this.isPlain) this.#publish({ kind: GONE });
  }

  sayTyping(now) {
    if (now - this.#typed < limits.TYPING_SENT || !this.isReady || this.isPlain) return;
    this.#typed = now;
    this.#publish({ kind: TYPING });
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
    const isProven = (connection) => !this.access || this.#proven.has(connection);
    return this.#client.gossip.neighbours(this.topic).filter((connection) => isProven(connection) && this.mayRead(connection));
  }

  /** Whether the page reaches nobody at all, so that it cannot know who is online. */
  get isCutOff() {
    return !this.neighbours.length && !this.#client.swarm.connections.length;
  }

  /** Whether the peer of a connection may get messages. */
  mayRead(connection) {
    return !this.access?.bars(connection.peer) || this.#keeping.has(connection);
  }

  // Every node that knows envelopes offers history; one with `--plain` and other programs do not. Strangers have no say.
  #chooseFormat() {
    const nodes = this.neighbours.filter(({ isPage, peer }) => !isPage && this.#client.swarm.book.isNamed(peer, this.name));
    if (!this.access && nodes.length) this.isPlain = !nodes.some(({ protocols }) => protocols.includes(history.PROTOCOL));
  }

  /** Whether a message may go out. Peers that have not answered yet may know a later key. */
  get isReady() {
    if (this.access?.hold) return false;
    const patience = this.access ? this.#patience : 0;
    return this.neighbours.some((connection) => !patience || Date.now() >= this.#proven.get(connection) + patience);
  }

  /** How long answers are awaited after the first proof. A peer that the invitation names may be a keeper. */
  get #patience() {
    const { pendingPeers, book } = this.#client.swarm;
    const mayHaveNotice = (/** @type {{ peer: string }} */ { peer }) => this.access.lists(peer) || book.isNamed(peer, this.name);
    const expected = pendingPeers.filter(mayHaveNotice);
    const asked = [...this.#questions].map(({ connection }) => connection).filter((connection) => !this.#proven.has(connection));
    if (asked.some(mayHaveNotice) || expected.some(({ isConnected }) => isConnected)) return limits.NOTICE_TIMEOUT;
    return asked.length || expected.length ? limits.NOTICE_SETTLE : 0;
  }

  /** Why nothing may go out, whoever is connected. Undefined if there is no such reason. */
  get whyHeld() {
    return this.access?.hold && `nothing is sent in '${this.name}', since ${HOLDS[this.access.hold]}`;
  }

  /** Why the lines of the outbox wait. Undefined while all goes well. */
  get whyWaiting() {
    if (this.access?.isRefused) return `you are no member of '${this.name}'`;
    if (this.access?.awaitsOwner) return `an owner of '${this.name}' has to be online to admit you`;
    return this.whyHeld ?? (this.neighbours.length ? undefined : `no member of '${this.name}' is connected`);
  }

  /** The peer IDs of the connected keepers. */
  get keepers() {
    return this.neighbours.filter((connection) => this.#keeping.has(connection)).map(({ peer }) => peer);
  }

  /** What was last heard of a peer since the page was loaded. */
  lastHeard(peer) {
    return this.#members.get(peer);
  }

  /** Nicknames by peer, without this page. */
  members() {
    const all = new Map(this.access ? [] : this.neighbours.map(({ peer }) => [peer, undefined]));
    for (const [peer, { nick, isGone }] of this.#members) {
      if (all.has(peer) || (!isGone && !this.access?.isRemoved(peer))) all.set(peer, nick);
    }
    return all;
  }

  /** The conversation as it is shown. */
  lines() {
    return this.#order.lines(this.log.entries.filter(({ isCorrection }) => !isCorrection));
  }

  /** Whether the conversation may lack messages that this page cannot read. */
  get hasGap() {
    return this.#unreadable.values().some((time) => msOf(time) >= this.log.since(Date.now()));
  }

  /** Puts chat into the outbox, and returns its line there; or throws. */
  post(body) {
    checkSize(body.text);
    this.#mustBeOpen();
    const texts = [body.text, ...this.#client.waiting.map(({ line }) => line.body.text)];
    const fits = texts.length <= limits.OUTBOX_LINES && utf8(texts.join("")).length <= limits.OUTBOX_BYTES;
    refuseUnless(fits, "no_queue", `not sent: ${texts.length - 1} messages wait already; send it when a member has got those`);
    const line = this.outbox.add(body, Date.now());
    if (!this.neighbours.length) this.#client.swarm.hurry();
    this.#flush(Date.now());
    return line;
  }

  #flush(now) {
    const { neighbours, outbox } = this;
    for (const line of this.isReady ? outbox.due(neighbours) : []) {
      // A plain room refuses the same text twice within a short time.
      const entry = attempt(() => this.#publish(line.body));
      if (!entry) return;
      outbox.onSent(line, entry, neighbours, now);
    }
  }

  // Finds out whether a neighbour has the lines of the outbox, once gossip has had its time.
  #inquire(now) {
    const { neighbours } = this, isDue = this.outbox.inDoubt.some(({ ms }) => Math.abs(now - ms) >= limits.GAP_DELAY);
    if (!isDue || !neighbours.length || Math.abs(now - this.#inquired) < limits.HISTORY_RETRY) return;
    this.#inquired = now;
    const able = neighbours.filter(({ protocols }) => protocols.includes(history.PROTOCOL));
    if (able.length) this.#inquireByHistory(able[this.#rounds++ % able.length]);
    else this.#inquireByPing(neighbours[0]);
  }

  // Leaves out what is older than the outbox, since a node needs megabytes to compare all that a page remembers.
  async #inquireByHistory(connection) {
    if (this.#comparing.has(connection) || this.#inquiring.has(connection)) return;
    this.#inquiring.add(connection);
    await this.#exchange(connection, Math.min(...this.outbox.unconfirmed.map(({ ms }) => ms)));
    this.#inquiring.delete(connection);
  }

  // A neighbour that keeps no history can only show that its connection has outlasted the lines.
  async #inquireByPing(connection) {
    const { unconfirmed } = this.outbox;
    await connection.check(limits.PING_TIMEOUT);
    if (!connection.isOpen) return;
    this.outbox.onPassed(unconfirmed, connection);
    this.outbox.onCompared(unconfirmed);
  }

  #mustBeOpen() {
    refuseUnless(!this.access?.isRefused && !this.#isLeft, "not_in_room", `not sent: you are no member of '${this.name}'`);
    refuseUnless(!this.whyHeld, "closed", this.whyHeld);
  }

  /** Publishes chat as soon as a member is connected, and returns its line; or throws. */
  async say(text, kind, reply) {
    checkSize(text);
    return this.#sayInTurn({ kind, text, ...reply });
  }

  /** Edits a line of this page, or without `text` deletes it. A page that is alone may have a key that is outdated. */
  async change(messageId, text) {
    const line = () => changeable(this.log.entries, this.#client.own.peer, messageId, text);
    line();
    refuseUnless(this.neighbours.length, "no_peers", `not changed: ${this.whyWaiting}; try again later`);
    return this.#sayInTurn({ kind: ACTION, correct: (own) => correction(line(), text, own, (fields) => this.#sign(fields)) });
  }

  #forget({ id, large }) {
    this.#client.gossip.forget(id);
    if (large) this.#client.bodies.onDeleted(this, large);
    for (const line of this.outbox.lines) if (line.signed?.messageId === hex(id)) this.outbox.remove(line, "dropped");
  }

  /** The same for the reference to a body that the page holds. */
  attach(reference, reply) {
    return this.#sayInTurn({ ...packAttachment(reference), ...reply });
  }

  /** @returns {Promise<any>} The entry of the log, to which a message of this page is always new. */
  #sayInTurn(body) {
    const giveUp = Date.now() + limits.PUBLISH_PATIENCE;
    // Each waits for the one before it, or whichever looks first would go first.
    const sent = this.#saying.then(() => this.#sayWhenReady(body, giveUp));
    this.#saying = sent.catch(debug);
    return sent;
  }

  async #sayWhenReady(body, giveUp) {
    while (!this.isReady || this.outbox.lines.some(({ signed }) => !signed)) {
      this.#mustBeOpen();
      refuseUnless(Date.now() < giveUp, "no_peers", `not sent: no member of '${this.name}' is connected`);
      await pause(limits.TICK / 10);
    }
    refuseUnless(body.kind === TEXT || !this.isPlain, "no_actions", "a plain room carries only text");
    const line = this.#publish(body);
    this.#client.onChange();
    return line;
  }

  #publish(body) {
    const { own, nick, clock, gossip } = this.#client, { topic } = this;
    const content = { topic, nick, time: clock.tick(Date.now()), author: own.peer, ...body };
    if (this.isPlain) {
      gossip.publish(sealPlain(own, content));
      return this.log.add(content);
    }
    content.place = isMark(body.kind) ? undefined : this.#order.place(content.time, random(2));
    const data = this.#sign(Object.assign(content, body.correct?.(content) ?? packReply(body)));
    gossip.publish({ topic, data });
    if (!isSaid(body.kind)) return;
    this.#order.next++;
    for (const replacement of this.#carried(content)) this.log.add(...replacement);
    return this.log.add(content, data);
  }

  #sign(content) {
    const envelope = seal(this.#client.own, { topic: this.topic, ...content });
    return this.access ? this.access.seal(envelope, content.time, isSaid(content.kind)) : envelope;
  }

  /** The valid replacements in a correction, as `[message, data]`. A line that is here is replaced however old it is. */
  #carried(carrier) {
    return linksOf(carrier).replacements.flatMap((data) => {
      const message = !this.log.has(data) && attempt(() => this.#open(data));
      const isValid = message && message.author === carrier.author && linksOf(message).revision;
      return isValid && (this.log.knows(message) || this.#isTimely(message, Date.now())) ? [[message, data]] : [];
    });
  }

  /** Adds verified messages that were said earlier. Returns whether any is new. */
  #addEarlier(opened) {
    const news = opened.filter(([message, data]) => this.log.add({ ...message, isRecovered: true }, data));
    for (const [message] of news) this.#order.add(message, Date.now());
    return news.length > 0;
  }

  announceSoon(interval = limits.PRESENCE_DELAY) {
    this.#interval = Math.min(this.#interval, interval);
  }

  poll(now) {
    this.#chooseFormat();
    this.#mend(now);
    const isStranded = this.access?.hold || (!this.neighbours.length && !this.access?.isRefused);
    if (now - this.#asked >= (isStranded ? limits.NOTICE_RETRY : limits.PRESENCE_REPEAT)) this.askAll();
    this.#doubt(now);
    this.#announce(now);
    this.#inquire(now);
    this.#flush(now);
  }

  #announce(now) {
    if (now - this.#announced < this.#interval || !this.isReady || this.isPlain) return;
    if (this.#interval === limits.PRESENCE_REPEAT) this.#compare(this.neighbours[now % this.neighbours.length]);
    this.#announced = now;
    this.#interval = limits.PRESENCE_REPEAT;
    // Nodes keep this word in the roster as the device's version, and so know that it takes no direct messages.
    const release = this.access ? "page" : "";
    this.#publish({ kind: HERE, release, addrs: this.#client.swarm.reservations.addrs().map(address.encode) });
    if (this.#owesQuestion) this.#publish({ kind: MISSING });
    this.#owesQuestion = false;
  }

  // Asks the room for lost members. A neighbour that has yet to prove itself again is not lost.
  #doubt(now) {
    const peers = this.#client.gossip.neighbours(this.topic).map(({ peer }) => peer);
    const { missing, hasNews } = this.#members.poll(peers, now, Math.random());
    if (hasNews) this.#client.onChange();
    if (missing.length && !this.isReady) this.#owesQuestion = true;
    else {
      const addrs = missing.map((peer) => address.encode(`/p2p/${peer}`));
      for (let at = 0; at < addrs.length; at += limits.PRESENCE_ADDRESSES) {
        this.#publish({ kind: MISSING, addrs: addrs.slice(at, at + limits.PRESENCE_ADDRESSES) });
      }
    }
  }

  #onMark(message, now) {
    const { author, nick, time, kind, addrs } = message;
    if (kind === TYPING) {
      if (this.#members.onTyping(message, now)) this.#client.onTyping(this, author, nick);
      return;
    }
    const named = addrs.slice(0, limits.PRESENCE_ADDRESSES).map((addr) => attempt(() => address.peerOf(address.decode(addr))));
    this.#members.onMissing(named, time, now);
    if (named.length && !named.includes(this.#client.own.peer)) return;
    this.announceSoon(limits.ANSWER_DELAY);
    // The timers of a hidden tab are slow.
    this.#announce(now);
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
    this.#client.bodies.onNeighbour(this, connection);
  }

  /** Takes a message of gossipsub. Returns whether it is new; throws if it is invalid. */
  validate(raw, from) {
    const { own, clock, swarm } = this.#client, now = Date.now(), { isPlain } = this;
    // Nodes would hold these fields against the page that forwards them.
    ensure(isPlain || ![raw.from, raw.seqno, raw.signature, raw.key].some((field) => field?.length), "an envelope is not bare");
    if (!isPlain && this.log.has(raw.data)) return false;
    const message = isPlain ? { ...openPlain(raw), time: clock.tick(now) } : this.#open(raw.data, now);
    const { author, nick, time, kind } = message, known = this.#members.get(author);
    const isTimely = this.#isTimely(message, now, now - limits.HISTORY_AGE), isLatest = !known || time > known.time;
    if (author === from.peer && !isTimely) this.outOfTime = { author, nick };
    else if (author === from.peer && author === this.outOfTime?.author) this.outOfTime = undefined;
    this.#client.onChange();
    if (author === own.peer || !isTimely) return false;
    const isRecent = author === from.peer || msOf(time) > now - limits.STALE_AFTER, isFresh = isLatest && isRecent;
    if (isMark(kind)) {
      if (isRecent) this.#onMark(message, now);
      return isRecent;
    }
    if (isRecent && !isLatest) this.#members.confirm(message);
    if (!(isSaid(kind) ? this.log.add(message, isPlain ? undefined : raw.data) : isFresh)) return false;
    clock.follow(time, now);
    this.#order.add(message, now, isFresh);
    this.#addEarlier(this.#carried(message));
    if (isFresh) this.#members.hear(message, now);
    this.#members.confirm(message);
    if (kind === HERE) {
      // A member with a new run has restarted, and knows nobody.
      if (!known || known.isGone || runOf(message) !== known.run) this.announceSoon();
      const addrs = address.withWebTransport(addressesOf(author, message.addrs.slice(0, limits.PRESENCE_ADDRESSES)));
      swarm.book.learn(addrs, this.name, from, Boolean(this.access));
    }
    return true;
  }

  #open(data, now) {
    return this.access ? this.access.open(data, now) : open(data, this.name);
  }

  #isTimely({ time }, now, since = this.log.since(now)) {
    return msOf(time) >= since && msOf(time) <= now + limits.CLOCK_AHEAD;
  }

  /** Takes messages that the browser remembers, or a neighbour: then the others may lack them, too. `since` overrides the log's. */
  recover(all, from, since) {
    if (!from || !all.length) return this.#recover(all, from);
    // In turn, or the same messages from two exchanges would be verified twice.
    return (this.#recovering = this.#recovering.catch(debug).then(() => this.#recover(all, from, since)));
  }

  async #recover(all, from, since) {
    const opened = [], { hasGap } = this;
    let checked = 0;
    for (const data of all) {
      if (this.log.has(data)) continue;
      const message = attempt(() => this.#open(data));
      const id = hex(hash(data)), missedAt = message ? undefined : this.access?.missedAt(data);
      if (missedAt === undefined) this.#unreadable.delete(id);
      else remember(this.#unreadable, limits.HISTORY_ENTRIES, id, missedAt);
      const isWanted = message && (this.#isTimely(message, Date.now(), since) || this.outbox.holds(data));
      if (isWanted && isSaid(message.kind)) opened.push([message, data], ...this.#carried(message));
      if (from && ++checked % limits.VALIDATED_PER_TURN === 0) await pause(0);
    }
    if (hasGap !== this.hasGap) this.#client.onChange();
    // All at once, so that no text is shown whose deletion is among them.
    if (!this.#addEarlier(opened)) return;
    this.#client.onChange();
    for (const connection of this.neighbours) if (connection.peer !== from?.peer) this.#compare(connection);
  }

  async #compare(connection) {
    if (!connection.protocols.includes(history.PROTOCOL) || this.#comparing.has(connection)) return;
    this.#comparing.add(connection);
    const began = await this.#exchange(connection, 0);
    if (began) {
      if (this.#order.giveUp(began, connection.peer)) this.#client.onChange();
      if (!connection.isPage) this.log.reach.onCaughtUp(began);
    }
    this.#comparing.delete(connection);
    // This neighbour may accept a line that was too old for the others.
    if (this.outbox.unconfirmed.length > this.outbox.inDoubt.length) await this.#inquireByHistory(connection);
  }

  /** Compares the messages from the time `since` on until both sides have the same. Returns when that try began, or 0. */
  async #exchange(connection, since) {
    const exchange = (stream) => history.ask(stream, connection, this, since), { unconfirmed } = this.outbox;
    let agreed = 0;
    for (let tries = 0; !agreed && tries < limits.HISTORY_TRIES && connection.isOpen && this.topic; tries++) {
      const began = Date.now();
      if (await connection.ask(history.PROTOCOL, exchange, limits.HISTORY_TIMEOUT).catch(debug)) agreed = began;
      else await pause(limits.HISTORY_RETRY);
    }
    if (connection.isOpen) this.outbox.onCompared(unconfirmed);
    return agreed;
  }

  askAll() {
    this.#asked = Date.now();
    for (const connection of this.#client.swarm.connections) this.ask(connection);
  }

  /** Asks a peer whether a private room has a newer notice. */
  async ask(connection) {
    if (!this.access || !connection.protocols.includes(notices.PROTOCOL)) return;
    const question = { connection };
    this.#questions.add(question);
    await connection.ask(notices.PROTOCOL, (stream) => notices.ask(stream, connection, this)).catch(debug);
    this.#questions.delete(question);
  }

  /** The device may have slept while an owner changed the key. */
  onWake() {
    // The browser may bring back a page that the user had left.
    if (this.#hasSaidGoodbye) this.announceSoon();
    this.#hasSaidGoodbye = false;
    this.#proven = new WeakMap();
    this.askAll();
  }

  onNews(news, from) {
    const keysOf = ({ roster }) => String([roster?.past, roster?.older.length]), keys = keysOf(this.access);
    if (this.#isLeft || !news.notice.length || !this.access.receive(news, from)) return;
    this.enter(this.access);
    // Further keys open lines that were dropped before.
    if (keys !== keysOf(this.access)) for (const connection of this.neighbours) this.#compare(connection);
    this.#client.onChange();
  }

  onProof(connection, proof) {
    if (this.#proven.has(connection) || !this.access.accepts(connection.peer, proof)) return;
    this.#proven.set(connection, Date.now());
    if (this.access.isKeeper(connection.peer, proof)) this.#keeping.add(connection);
    if (this.neighbours.includes(connection)) this.onNeighbour(connection);
    this.#client.onChange();
  }
}
