// Numbers, order and gaps. tests/system/web/peers checks them against nodes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { bigEndian, concat, hex, number } from "./src/bytes.js";
import { Client } from "./src/client.js";
import { fieldsOf } from "./src/face/events.js";
import { hash, identity } from "./src/keys.js";
import * as limits from "./src/limits.js";
import { ACTION, DATA, GONE, HERE, TEXT, msOf, open, seal } from "./src/rooms/envelope.js";
import { PROTOCOL as HISTORY } from "./src/rooms/history.js";
import { Log } from "./src/rooms/log.js";
import { Order } from "./src/rooms/order.js";

const START = 1_800_000_000_000, BEFORE = START - 60_000, HOUR = 3_600_000;
const [ada, bob, eve] = [1, 2, 3].map((seed) => identity(hash([seed])));

/** A message whose time rises with its number. Its run began at `run`. */
function line(at, { run = START, ms = run + at, ...fields } = {}) {
  const place = concat(bigEndian(run, 6), [0, 7], bigEndian(at, 4));
  return { author: "ada", nick: "ada", topic: "garden", time: BigInt(ms) << 16n, kind: TEXT, text: `line ${at}`, place, ...fields };
}
const mark = (at, kind, fields) => line(at, { kind, time: (BigInt(START + at) << 16n) - 1n, ...fields });
const record = (subject) => concat([0], bigEndian(subject.length, 2), [0, 1, 0, 2], subject, [9], "on");
const batch = (at, value, fields) => line(at, { kind: DATA, subject: "$batch", series: new Uint8Array(9), value, ...fields });
const textsOf = (lines) => lines.map(({ missing, text }) => missing ?? text);

class Reader {
  log = new Log();
  order = new Order(START);

  take(messages, now = START, isLive = true) {
    for (const message of messages) {
      if ([HERE, GONE].includes(message.kind) || this.log.add(message, undefined, now)) this.order.add(message, now, isLive);
    }
    return this;
  }

  get lines() {
    return this.order.lines(this.log.entries);
  }

  /** The screen when all waits are over. A number is a notice. */
  get final() {
    this.order.giveUp(Infinity);
    return textsOf(this.lines);
  }
}
const shown = (...messages) => new Reader().take(messages).final;

/** A page in a room, whose neighbours never answer unless `answers` has them. */
function page(t, ...peers) {
  t.mock.timers.enable({ apis: ["Date", "setTimeout"], now: START });
  const client = new Client(bob.secret, () => {}), room = client.join("garden"), sent = [], asked = [], answers = new Set();
  const connect = ({ peer }) => ({ peer, protocols: [HISTORY], isOpen: true, ask: async () => asked.push(peer) && answers.has(peer) });
  const neighbours = peers.map(connect);
  client.gossip.neighbours = () => neighbours;
  client.gossip.publish = ({ data }) => sent.push(open(data, "garden"));
  const pass = async (ms) => {
    for (; ms > 0; ms -= 10) {
      t.mock.timers.tick(10);
      if (Date.now() % limits.TICK === 0) room.poll(Date.now());
      await new Promise(setImmediate);
    }
  };
  const hear = (message) => room.validate({ data: seal(ada, message) }, eve);
  return { client, room, sent, asked, answers, pass, hear, add: (peer) => neighbours.push(connect(peer)) };
}

test("a late line takes its place, and its notice shrinks and goes", () => {
  const reader = new Reader().take([line(0), line(4)]);
  assert.deepEqual(textsOf(reader.lines), ["line 0", "line 4"]);
  assert.deepEqual(reader.final, ["line 0", 3, "line 4"]);
  assert.deepEqual(textsOf(reader.take([line(2)]).lines), ["line 0", 1, "line 2", 1, "line 4"]);
  assert.deepEqual(textsOf(reader.take([line(3), line(1), line(3)]).lines), [0, 1, 2, 3, 4].map((at) => `line ${at}`));
});

test("an announcement and a goodbye show a lost tail, and take no number", () => {
  assert.deepEqual(shown(mark(0, HERE), line(0), mark(1, HERE), line(1), mark(2, GONE)), ["line 0", "line 1"]);
  assert.deepEqual(shown(line(0), mark(3, HERE), mark(6, GONE)), ["line 0", 5]);
});

test("data takes its numbers: a batch one for each record before a malformed one", () => {
  const three = concat(record("a"), record("b"), record("c"));
  for (const [count, message] of [
    [3, batch(0, three)],
    [2, batch(0, three.subarray(0, -1))],
    [2, batch(0, concat(record("a"), record("b"), record([255]), record("d")))],
    [1, batch(0, new Uint8Array())],
    [1, batch(0, three, { retain: true })],
    [1, batch(0, three, { series: new Uint8Array() })],
    [1, batch(0, three, { subject: "lamp" })],
  ]) {
    assert.deepEqual(shown(message, line(5)), [5 - count, "line 5"]);
  }
});

test("what lies before the reader's start is not missed", () => {
  const old = (at) => line(at, { run: BEFORE }), recent = (at) => line(at, { run: BEFORE, ms: START + at });
  const reader = new Reader().take([old(2), old(5), recent(11), recent(9)], START, false);
  assert.deepEqual(reader.final, ["line 2", "line 5", "line 9", 1, "line 11"]);
  assert.deepEqual(shown(line(2)), [2, "line 2"], "a run that began after it");
  assert.deepEqual(shown(old(2), old(5)), ["line 2", 2, "line 5"], "an author whose clock is behind");
});

test("a place of another length is no number", () => {
  const cut = (at, size) => line(at, { place: concat(line(at).place, [0]).subarray(0, size) });
  assert.deepEqual(shown(cut(3, 0), cut(5, 11), cut(7, 13)), ["line 3", "line 5", "line 7"]);
});

test("lines from the future keep their author's order", () => {
  const ahead = (at) => line(at, { run: START + HOUR });
  const reader = new Reader().take([ahead(0)]).take([ahead(3)], START + 10).take([ahead(1)], START + 20);
  assert.deepEqual(reader.final, ["line 0", "line 1", 1, "line 3"]);
});

test("a new line stands last, although earlier ones of its author have later timestamps", () => {
  const afterPowerCut = line(0, { run: START + 6 * HOUR, lead: 6 * 3600, text: "first" });
  const others = line(0, { run: START + HOUR, author: "bob", text: "second" });
  const corrected = line(0, { run: START + 2 * HOUR, text: "third" });
  const reader = new Reader().take([afterPowerCut, others, corrected], START + 2 * HOUR);
  assert.deepEqual(reader.final, ["first", "second", "third"]);
});

test("neighbours are asked after a delay and at a pace, and time alone does not count", () => {
  const { order } = new Reader().take([line(0)], START, false).take([line(2)]);
  const isDue = (ms) => order.poll(START + ms, true).isDue;
  assert.deepEqual([199, 200, 2199, 2200].map(isDue), [false, true, false, true]);
  assert.deepEqual(order.poll(START + HOUR, false), { hasNews: false, isDue: false, author: undefined });
  assert.ok(!order.poll(START + HOUR + limits.GAP_PATIENCE, true).hasNews);
  assert.ok(order.poll(START + HOUR + limits.GAP_PATIENCE + 1, true).hasNews);
  assert.ok(!isDue(2 * HOUR));
});

test("a new run has histories compared once: the one before it may have lost its tail", () => {
  const reader = new Reader().take([line(0)], START, false).take([line(0, { run: START + 5 })]);
  assert.deepEqual([0, HOUR].map((ms) => reader.order.poll(START + ms, true).isDue), [true, false]);
});

test("holes and runs are bounded, and a forgotten run has no false gap", () => {
  const sparse = Array.from({ length: 2 * limits.HOLES }, (_, at) => line(2 * at));
  assert.equal(shown(...sparse).filter((text) => text === 1).length, limits.HOLES - 1);
  const others = Array.from({ length: limits.RUNS }, (_, at) => mark(0, HERE, { author: `peer ${at}` }));
  assert.deepEqual(shown(line(0), ...others, line(1)), ["line 0", "line 1"]);
});

test("with loss, doubles, reordering and restarts, lines are in order and notices count what is missing", () => {
  for (let seed = 0; seed < 200; seed++) {
    let draws = 0;
    const below = (most) => number(hash(`${seed} ${draws++}`).subarray(0, 4)) % most;
    const arrivals = [], expected = new Map();
    for (const [author, skew] of [["ada", 0], ["bob", limits.CLOCK_FOLLOWED], ["eve", HOUR]]) {
      const screen = [], loss = below(60);
      let ms = START + skew, unseen = 0, next = 0, run = ms;
      for (let step = 0; step < 60; step++) {
        ms += 1 + below(50);
        // Nothing shows the tail of a killed run.
        if (below(15) === 0) [run, next, unseen] = [ms, 0, 0];
        const kind = [TEXT, TEXT, ACTION, DATA, HERE][below(5)], count = kind === HERE ? 0 : kind === DATA ? 1 + below(4) : 1;
        const message = batch(next, concat(...Array(count).fill(record("a"))), { author, run, ms, kind, text: `${author} ${step}` });
        next += count;
        if (below(100) < loss) {
          unseen += count;
          continue;
        }
        if (unseen) screen.push(unseen + (typeof screen.at(-1) === "number" ? screen.pop() : 0));
        unseen = 0;
        if (kind === TEXT || kind === ACTION) screen.push(message.text);
        for (let copies = 1 + below(2); copies--; ) arrivals.push({ message, now: msOf(message.time) - skew + below(1000) });
      }
      expected.set(author, screen);
    }
    const reader = new Reader();
    for (const { message, now } of arrivals.sort((a, b) => a.now - b.now)) {
      reader.take([message], now, below(2) === 0);
      if (below(20) === 0) assert.ok(reader.final);
    }
    reader.order.giveUp(Infinity);
    for (const [author, screen] of expected) {
      const own = [];
      for (const text of textsOf(reader.lines.filter((line) => line.author === author))) {
        own.push(typeof text === "number" && typeof own.at(-1) === "number" ? own.pop() + text : text);
      }
      assert.deepEqual(own, screen, `seed ${seed}`);
    }
  }
});

test("a page numbers its lines in one run, and a refused one takes no number", async (t) => {
  const { client, room, sent, pass } = page(t, eve), { publish } = client.gossip;
  await pass(limits.TICK);
  await room.say("first", TEXT);
  client.gossip.publish = assert.fail;
  await assert.rejects(room.say("refused", TEXT));
  client.gossip.publish = publish;
  await room.say("second", ACTION);
  room.sayGoodbye();
  assert.deepEqual(sent.map(({ kind, place }) => [kind, number(place.subarray(8))]), [[HERE, 0], [TEXT, 0], [ACTION, 1], [GONE, 2]]);
  assert.equal(new Set(sent.map(({ place }) => hex(place.subarray(0, 8)))).size, 1);
  assert.equal(number(sent[0].place.subarray(0, 6)), START + limits.TICK);
});

test("lines that wait for a member go out as they were typed", async (t) => {
  const { room, sent, pass, add } = page(t);
  room.say("first", TEXT);
  await pass(50);
  room.say("second", TEXT);
  await pass(70);
  add(eve);
  await pass(200);
  assert.deepEqual(textsOf(sent), ["first", "second"]);
});

test("the author is asked first, and its answer ends the wait", async (t) => {
  const { room, asked, answers, pass, hear } = page(t, eve, ada);
  answers.add(eve.peer).add(ada.peer);
  await pass(limits.TICK);
  asked.length = 0;
  hear(line(2));
  await pass(limits.TICK);
  assert.deepEqual([asked, textsOf(room.lines())], [[ada.peer], [2, "line 2"]]);
  await room.recover([0, 1].map((at) => seal(ada, line(at))));
  assert.deepEqual(textsOf(room.lines()), ["line 0", "line 1", "line 2"]);
});

test("the answers of others do not end the wait", async (t) => {
  const other = identity(hash([4])), { room, asked, answers, pass, hear } = page(t, eve, other);
  answers.add(eve.peer).add(other.peer);
  hear(line(2));
  await pass(limits.GAP_PATIENCE);
  assert.deepEqual([new Set(asked), textsOf(room.lines())], [answers, ["line 2"]]);
  await pass(limits.TICK);
  assert.deepEqual(textsOf(room.lines()), [2, "line 2"]);
});

test("a member that has restarted is answered as a newcomer is", async (t) => {
  const { sent, answers, pass, hear } = page(t, eve), counts = [];
  answers.add(eve.peer);
  for (const run of [START, START, START + 5]) {
    hear(line(0, { kind: HERE, run, ms: Date.now() }));
    await pass(2 * limits.PRESENCE_DELAY);
    counts.push(sent.length);
  }
  assert.deepEqual(counts, [1, 1, 2]);
});

test("texts that share an envelope are lines of their own, and take a number each", () => {
  const value = concat(...["one", "two"].map((word) => concat([1, 0, 0, 0, 0, 0, 3], word)));
  const reader = new Reader().take([line(0), batch(1, value, { series: Uint8Array.of(1) }), line(3)]);
  assert.deepEqual(reader.final, ["line 0", "one", "two", "line 3"]);
});

test("a line whose timestamp has a lead is shown and placed by its time", () => {
  const early = open(seal(ada, line(0, { ms: BEFORE + 6 * HOUR, lead: 6 * 3600 })), "garden");
  const { lines } = new Reader().take([line(0, { author: "bob", ms: BEFORE + 1 }), early]);
  assert.deepEqual(lines.map((each) => fieldsOf({ name: "garden" }, each).timeMs), [BEFORE, BEFORE + 1]);
});
