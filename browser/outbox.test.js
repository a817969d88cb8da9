// The outbox and the reach of the history, between two pages on streams in memory.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "./src/client.js";
import { Backend } from "./src/face/backend.js";
import { hash } from "./src/keys.js";
import * as limits from "./src/limits.js";
import { Stream } from "./src/net/stream.js";
import { TEXT, seal } from "./src/rooms/envelope.js";
import * as history from "./src/rooms/history.js";

const START = 1_800_000_000_000, DAY = 86_400_000;

class Page {
  /** @type {any[]} */
  neighbours = [];
  /** @type {any[]} */
  events = [];
  /** @type {Page | undefined} Gets what this page publishes. */
  reader;

  /**
   * @param {number} seed
   * @param {any} [saved]
   */
  constructor(seed, saved) {
    this.client = new Client(hash([seed]), () => this.backend?.reportSoon());
    this.backend = new Backend(this.client, () => {});
    if (saved) this.client.restore(saved);
    this.room = this.client.join("garden");
    this.client.gossip.neighbours = () => [...this.neighbours];
    this.client.gossip.publish = (message) => this.reader?.room.validate(message, this.client.own);
    this.backend.listen((event) => this.events.push(event));
  }

  get saved() {
    return JSON.parse(JSON.stringify(this.client.save(Date.now())));
  }

  get texts() {
    return this.room.lines().map(({ text }) => text);
  }

  /** @param {string} text */
  send(text) {
    return this.backend.ask({ cmd: "send", text, outbox: true });
  }

  async waiting() {
    return (await this.backend.ask({ cmd: "outbox" })).lines.map(({ text }) => text);
  }

  /** @param {Page} other */
  meet(other) {
    const ask = async (_, work) => {
      const end = (far) => new Stream({ write: (bytes) => ends[far].push(bytes), close: () => ends[far].end() });
      const ends = [end(1), end(0)];
      return (await Promise.all([work(ends[0]), history.answer(ends[1], this.client.own, [other.room])]))[0];
    };
    this.reader = other;
    this.neighbours = [{ peer: other.client.own.peer, protocols: [history.PROTOCOL], isOpen: true, ask }];
  }
}

/** @param {import("node:test").TestContext} t */
function begin({ mock: { timers } }) {
  timers.enable({ apis: ["Date", "setTimeout"], now: START });
  const settle = async (/** @type {Page} */ page) => {
    for (let ticks = 0; ticks < 12; ticks++) {
      timers.tick(limits.TICK);
      page.room.poll(Date.now());
      await new Promise(setImmediate);
    }
  };
  return { phone: new Page(1), other: new Page(2), settle, timers };
}

test("waiting lines outlast a reload, and arrive once and in order", async (t) => {
  const { phone, other, settle } = begin(t), texts = ["one", "two", "one"];
  for (const text of texts) assert.equal((await phone.send(text)).state, "waiting");
  const later = new Page(1, phone.saved);
  assert.deepEqual([await later.waiting(), later.texts], [texts, []]);
  later.meet(other);
  await settle(later);
  assert.deepEqual([other.texts, await new Page(1, later.saved).waiting()], [texts, []]);
  const told = later.events.filter(({ text }) => text === "two");
  assert.deepEqual(told.map(({ event, state }) => state ?? event), ["waiting", "said", "delivered"]);
  assert.equal(new Set(told.map(({ messageId }) => messageId)).size, 1);
});

for (const [hasArrived, days] of [[false, 0], [true, 0], [false, 14], [true, 14], [false, 400], [true, 400]]) {
  test(`a line that ${hasArrived ? "passed" : "was lost with"} a dying connection is there once after ${days} days`, async (t) => {
    const { phone, other, settle, timers } = begin(t);
    phone.meet(other);
    if (!hasArrived) phone.reader = undefined;
    await phone.send("first");
    timers.tick(Number(days) * DAY + 1);
    const later = new Page(1, phone.saved), reader = hasArrived ? other : new Page(2);
    later.meet(reader);
    await later.send("second");
    assert.ok(!reader.texts.includes("second"), "it must not overtake the first");
    await settle(later);
    assert.deepEqual([reader.texts, later.texts, await later.waiting()], [["first", "second"], ["first", "second"], []]);
  });
}

test("only a neighbour that has taken a line confirms it, and a refused line holds up no other", async (t) => {
  const { phone, other, settle } = begin(t);
  other.room.recover = async () => {};
  phone.meet(other);
  phone.reader = undefined;
  await phone.send("refused");
  phone.meet(other);
  await phone.send("taken");
  await settle(phone);
  assert.deepEqual([await phone.waiting(), other.texts], [["refused"], ["taken"]]);
});

test("a full outbox refuses, and a line can be taken back until it is signed", async (t) => {
  const { phone, other, settle } = begin(t), long = "x".repeat(limits.TEXT_BYTES);
  await assert.rejects(phone.send(long + "x"), { error: "too_long" });
  const answers = await Promise.all(Array.from({ length: limits.OUTBOX_BYTES / long.length }, () => phone.send(long)));
  await assert.rejects(phone.send("more"), { error: "no_queue" });
  for (const { outboxId } of answers) await phone.backend.ask({ cmd: "unsend", outboxId });
  phone.meet(other);
  const { outboxId } = await phone.send("more");
  await assert.rejects(phone.backend.ask({ cmd: "unsend", outboxId }), { error: "bad_value" });
  await settle(phone);
  assert.deepEqual(other.texts, ["more"]);
});

test("a damaged outbox is not taken for an empty one", (t) => {
  const { saved } = begin(t).phone;
  for (const outbox of [7, [null], [{ outboxId: "1", body: { kind: TEXT } }]]) {
    assert.throws(() => new Page(1, { ...saved, rooms: [{ ...saved.rooms[0], outbox }] }));
  }
});

test("a page that was away gets what was said meanwhile, also with what 0.3 has stored", async (t) => {
  const { phone: { saved }, other, settle, timers } = begin(t), old = { ...saved.rooms[0], reach: undefined, outbox: undefined };
  timers.tick(DAY);
  await other.room.recover([seal(other.client.own, { topic: "garden", nick: "pi", time: BigInt(Date.now()) << 16n, kind: TEXT, text: "news" })]);
  timers.tick(13 * DAY);
  for (const [state, texts] of [[saved, ["news"]], [{ ...saved, rooms: [old] }, ["news"]], [undefined, []]]) {
    const phone = new Page(1, state);
    phone.meet(other);
    await settle(phone);
    assert.deepEqual([phone.texts, new Page(1, phone.saved).texts], [texts, texts]);
    const soon = Date.now() + limits.HISTORY_AGE;
    phone.room.log.reach.onCaughtUp(soon);
    assert.ok(phone.room.log.since(soon) >= START + 14 * DAY, "the holiday is not compared for ever");
  }
});

test("to confirm a line, a page compares nothing older than that line", async (t) => {
  const { phone, other, settle } = begin(t);
  other.meet(new Page(3));
  await other.send("earlier");
  await settle(other);
  phone.meet(other);
  await settle(phone);
  await other.send("unheard");
  await settle(other);
  phone.reader = undefined;
  await phone.send("lost on the way");
  await settle(phone);
  assert.deepEqual(await phone.waiting(), []);
  assert.equal(other.texts.at(-1), "lost on the way");
  assert.ok(!phone.texts.includes("unheard"));
  phone.room.onNeighbour(phone.neighbours[0]);
  await settle(phone);
  assert.deepEqual(phone.texts.toSorted(), ["earlier", "lost on the way", "unheard"]);
});

test("a comparison of recent messages names its window, and a whole one does not", async (t) => {
  const { phone } = begin(t), windows = [];
  const stream = { send: (_, { window }) => windows.push(Buffer.from(window)), receive: () => Promise.reject(new Error("closed")) };
  for (const since of [START, 0]) await assert.rejects(history.ask(stream, {}, phone.room, since), /closed/);
  assert.deepEqual(windows.map(({ length }) => length), [72, 0]);
  assert.deepEqual([0, 8].map((at) => windows[0].readBigUInt64BE(at)), [BigInt(START) << 16n, 2n ** 64n - 1n]);
});
