// What the interface gets of the peer: events, answers, typing marks and presence.
import assert from "node:assert/strict";
import { test } from "node:test";
import { bigEndian, concat, hex } from "./src/bytes.js";
import { Client } from "./src/client.js";
import { Backend } from "./src/face/backend.js";
import { Offer } from "./src/face/offer.js";
import { hash, identity } from "./src/keys.js";
import * as limits from "./src/limits.js";
import * as address from "./src/net/address.js";
import { DATA, GONE, HERE, MISSING, TEXT, TYPING, open, seal } from "./src/rooms/envelope.js";

const START = 1_800_000_000_000;
const [ada, bob, cyd] = [1, 2, 3].map((seed) => identity(hash([seed])));
const place = (at) => concat(bigEndian(START, 6), [0, 7], bigEndian(at, 4));
const asking = (...peers) => ({ kind: MISSING, addrs: peers.map(({ peer }) => address.encode(`/p2p/${peer}`)) });
const here = { kind: HERE, place: place(0) };
const DOUBT = limits.DOUBT_DELAY + limits.DOUBT_JITTER + limits.DOUBT_PATIENCE + 2 * limits.TICK;

/** Bob's page. Messages arrive by way of its first neighbour. */
function page(t, ...peers) {
  t.mock.timers.enable({ apis: ["Date", "setTimeout"], now: START });
  const client = new Client(bob.secret, () => backend.reportSoon()), backend = new Backend(client, () => {});
  const room = client.join("garden"), events = [], sent = [], neighbours = peers.map(({ peer }) => ({ peer, protocols: [] }));
  client.gossip.neighbours = () => [...neighbours];
  client.gossip.publish = ({ data }) => sent.push(open(data, "garden"));
  backend.listen((event) => events.push(event));
  const pass = (ms) => {
    for (; ms > 0; ms -= 100) {
      t.mock.timers.tick(100);
      if (Date.now() % limits.TICK === 0) room.poll(Date.now());
    }
  };
  const hear = (author, fields) => {
    const data = seal(author, { topic: "garden", nick: author === ada ? "ada" : "cyd", time: BigInt(Date.now()) << 16n, ...fields });
    assert.ok(room.validate({ data }, neighbours[0]), "it is forwarded");
    pass(100);
    return data;
  };
  const told = (name, field = "nick") => events.filter(({ event }) => event === name).map((event) => event[field]);
  return { client, backend, room, neighbours, events, pass, hear, told, sent: (kind) => sent.filter((one) => one.kind === kind) };
}

test("each text of a batch has the ID that a node gives it", async (t) => {
  const { backend, hear, told } = page(t, ada), texts = Array.from({ length: 300 }, (_, at) => `${at + 100}`);
  const value = concat(...texts.map((word) => concat([1, 0, 0, 0, 0, 0, 3], word)));
  const id = hash(hear(ada, { kind: DATA, subject: "$batch", series: Uint8Array.of(1), value, place: place(0) }));
  const { messages } = await backend.ask({ cmd: "history", limit: 1000 }), ids = told("message", "messageId");
  assert.deepEqual([told("message", "text"), messages.map(({ messageId }) => messageId)], [texts, ids]);
  assert.deepEqual([ids[0], ids[258]], [hex(id), hex(concat(id.subarray(0, 30), [id[30] ^ 1, id[31] ^ 2]))]);
});

test("a late line is told as history, which has it at its place", async (t) => {
  const { backend, hear, told } = page(t, ada);
  for (const at of [0, 2, 1]) hear(ada, { kind: TEXT, text: `${at}`, place: place(at), time: BigInt(START + at) << 16n });
  const texts = async (fields) => (await backend.ask({ cmd: "history", ...fields })).messages.map(({ text }) => text).join("");
  assert.deepEqual(told("message", "history"), [undefined, undefined, true]);
  assert.deepEqual([await texts(), await texts({ limit: 2 }), await texts({ before: START + 2 })], ["012", "12", "01"]);
});

test("a page of the history has all of its oldest millisecond", async (t) => {
  const { backend, hear } = page(t, ada);
  for (const [at, ms] of [0, 1, 1, 1, 2].entries()) {
    hear(ada, { kind: TEXT, text: `${at}`, place: place(at), time: (BigInt(START + ms) << 16n) + BigInt(at) });
  }
  const { messages } = await backend.ask({ cmd: "history", limit: 2 });
  assert.deepEqual(messages.map(({ text }) => text), ["1", "2", "3", "4"]);
});

test("a new line is told as such, although its author's clock is behind", (t) => {
  const { hear, told } = page(t, ada);
  hear(ada, { kind: TEXT, text: "in time", place: place(0) });
  hear(cyd, { kind: TEXT, text: "behind", place: place(0), time: BigInt(START - 5 * limits.CLOCK_FOLLOWED) << 16n });
  assert.deepEqual([told("message", "text"), told("message", "history")], [["in time", "behind"], [undefined, undefined]]);
});

test("a line that gossip brings minutes after its successor is told as history", (t) => {
  const { hear, told } = page(t, ada);
  hear(ada, { kind: TEXT, text: "second", place: place(1) });
  hear(ada, { kind: TEXT, text: "first", place: place(0), time: BigInt(START - 2 * limits.CLOCK_FOLLOWED) << 16n });
  assert.deepEqual(told("message", "history"), [undefined, true]);
});

test("the alarm about a neighbour's clock ends when that neighbour is in time", (t) => {
  const { room, neighbours, hear, pass, told } = page(t, cyd, ada), time = BigInt(START + 2 * limits.CLOCK_AHEAD) << 16n;
  room.validate({ data: seal(ada, { topic: "garden", nick: "ada", time, ...here }) }, neighbours[1]);
  pass(limits.TICK);
  hear(cyd, here);
  assert.match(told("error", "message")[0], /messages of ada/);
  assert.deepEqual(told("trouble_ended"), []);
  neighbours.reverse();
  hear(ada, here);
  assert.deepEqual(told("trouble_ended", "message"), told("error", "message"));
});

test("typing marks are spaced, take no number, and make nobody a member", async (t) => {
  const { backend, room, hear, pass, told, sent } = page(t, ada);
  hear(cyd, { kind: TYPING });
  assert.ok(!room.members().has(cyd.peer));
  hear(ada, here);
  for (const pause of [0, limits.TYPING_SENT, 0]) {
    hear(ada, { kind: TYPING });
    await backend.ask({ cmd: "typing", room: "garden" });
    pass(pause);
  }
  assert.deepEqual([told("room_typing"), sent(TYPING).map(({ place }) => place.length)], [["ada", "ada"], [0, 0]]);
});

test("a lost neighbour is asked for, and is gone unless it answers", (t) => {
  const { hear, pass, told, sent, neighbours } = page(t, cyd, ada), lost = neighbours[1];
  pass(limits.ARRIVAL);
  for (const member of [ada, cyd]) hear(member, here);
  for (const answers of [true, false]) {
    neighbours[1] = lost;
    pass(limits.TICK);
    neighbours.pop();
    pass(DOUBT - limits.DOUBT_PATIENCE);
    if (answers) hear(ada, here);
    pass(DOUBT);
    assert.deepEqual(told("member_left"), answers ? [] : ["ada"]);
  }
  assert.deepEqual(sent(MISSING).map(({ addrs }) => addrs), [asking(ada).addrs, asking(ada).addrs]);
  hear(ada, { kind: TEXT, text: "back", place: place(0) });
  hear(ada, { kind: GONE });
  assert.deepEqual([told("member_joined"), told("member_left")], [["ada", "cyd", "ada"], ["ada", "ada"]]);
});

test("another's question drops a member that can answer, but no neighbour and none without a run", (t) => {
  const { hear, pass, told } = page(t, cyd);
  hear(cyd, here);
  for (const fields of [{ kind: HERE }, here]) {
    hear(ada, fields);
    hear(cyd, asking(ada, cyd));
    pass(DOUBT);
    assert.deepEqual(told("member_left"), fields.place ? ["ada"] : []);
  }
});

test("the page answers a question for it at once, but not each of many", (t) => {
  const { hear, pass, sent } = page(t, cyd);
  pass(2 * limits.ANSWER_DELAY);
  const counts = [asking(ada), asking(bob), asking(bob), asking(bob)].map((fields) => hear(cyd, fields) && sent(HERE).length);
  pass(2 * limits.ANSWER_DELAY);
  assert.deepEqual([...counts, sent(HERE).length], [1, 2, 2, 2, 3]);
});

test("a page that was cut off asks everybody when it is back, and does not say that they have left", (t) => {
  const { room, hear, pass, told, sent, neighbours } = page(t, cyd);
  pass(limits.ARRIVAL);
  for (const member of [ada, cyd]) hear(member, here);
  pass(limits.TICK);
  const lost = neighbours.pop();
  pass(DOUBT);
  assert.equal(room.members().size, 0);
  neighbours.push(lost);
  hear(cyd, here);
  pass(limits.TICK);
  assert.deepEqual([told("member_left"), told("member_joined"), sent(MISSING).map(({ addrs }) => addrs)], [[], ["ada", "cyd"], [[]]]);
});

test("a link joins only after a yes, and asks for a name once", (t) => {
  const { client } = page(t), offer = new Offer(client, "warren:shed?n");
  assert.throws(() => offer.accept(" "), /no name/);
  assert.deepEqual([client.rooms.has("shed"), offer.name], [false, undefined]);
  offer.accept(" bob ");
  assert.deepEqual([client.rooms.has("shed"), new Offer(client, "warren:attic?n").name], [true, "bob"]);
  assert.throws(() => new Offer(client, "warren:shed?p#cut"), /damaged/);
});

test("commands answer and fail as a node's do", async (t) => {
  const { backend } = page(t), { rows } = await backend.ask({ cmd: "qr", text: "warren:shed" });
  assert.deepEqual([rows.length, rows[0].slice(0, 8), rows[1].slice(-8)], [21, "11111110", "01000001"]);
  for (const [command, error] of [
    [{ cmd: "qr", text: "x".repeat(3000) }, "too_long"],
    [{ cmd: "invite", room: "family", role: "member" }, "not_owner"],
    [{ cmd: "leave", room: "shed" }, "not_in_room"],
    [{ cmd: "join", room: "two words" }, "bad_value"],
    [{ cmd: "toString" }, "bad_command"],
  ]) await assert.rejects(backend.ask(command), { event: "error", error });
  backend.isReplaced = true;
  await assert.rejects(backend.ask({ cmd: "join", room: "shed" }), { error: "ended" });
});
