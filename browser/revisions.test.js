// Replies, edits and deletions between pages. tests/system/web/conversation tries them with nodes, in a private room.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Body } from "./src/bodies/body.js";
import { EMPTY, concat, delimited, fromBase64url, fromHex, hex, utf8 } from "./src/bytes.js";
import { Client } from "./src/client.js";
import { Backend } from "./src/face/backend.js";
import { hash } from "./src/keys.js";
import * as limits from "./src/limits.js";
import { ACTION, DATA, TEXT, open, seal } from "./src/rooms/envelope.js";
import { correction, linksOf } from "./src/rooms/revisions.js";

const ROOM = "garden", START = 1_800_000_000_000;

/** A page with one neighbour. `sent` is what it has published. */
function page(seed, saved) {
  const client = new Client(hash([seed]), () => {}), backend = new Backend(client, () => {});
  if (saved) client.restore(JSON.parse(JSON.stringify(saved)));
  const room = client.join(ROOM), sent = [], events = [], neighbours = [{ peer: "node", protocols: [] }];
  client.gossip.neighbours = () => neighbours;
  client.gossip.publish = ({ data }) => sent.push(data);
  backend.listen((event) => events.push(event));
  const ask = (cmd, fields) => backend.ask({ cmd, ...fields });
  return {
    client, backend, room, sent, events, neighbours, ask,
    hear: (...all) => all.map((data) => room.validate({ data }, neighbours[0])),
    lines: async () => (await ask("history")).messages,
    served: () => room.log.compared.flatMap(({ data }) => data ?? []),
    holds(word) {
      const { messages, outbox } = client.save(Date.now()).rooms[0];
      return Buffer.from(concat(...messages.map(fromBase64url), ...this.served(), JSON.stringify(outbox))).includes(word);
    },
  };
}

function pages(t) {
  t.mock.timers.enable({ apis: ["Date"], now: START });
  return [1, 2, 3].map((seed) => page(seed));
}

/** Sends four messages: a line, two edits of it, and its deletion. */
async function regret(author) {
  const { messageId } = await author.ask("send", { text: "secret 0" });
  for (const text of ["secret 1", "secret 2"]) await author.ask("edit", { messageId, text });
  await author.ask("delete", { messageId });
  return messageId;
}

const orders = (all) => (all.length ? all.flatMap((one) => orders(all.filter((other) => other !== one)).map((rest) => [one, ...rest])) : [[]]);

test("a reply names its line, carries none of its text, and stays a reply when it is edited", async (t) => {
  const [ada, bob] = pages(t), { messageId: replyTo } = await ada.ask("send", { text: "dinner?" });
  bob.hear(...ada.sent);
  await bob.ask("send", { text: "at six", replyTo, replyTimeMs: START, outbox: true });
  const messageId = hex(hash(bob.sent[0]));
  t.mock.timers.tick(5000);
  await bob.ask("edit", { messageId, text: "at seven" });
  ada.hear(...bob.sent);
  const [, line, ...others] = await ada.lines();
  assert.deepEqual(line, { ...line, messageId, timeMs: START, text: "at seven", edited: true, replyTo, replyTimeMs: START });
  assert.deepEqual([line.quote.text, others, Buffer.from(concat(...bob.sent)).includes("dinner")], ["dinner?", [], false]);
  assert.equal(open(bob.sent[1], ROOM).text, "edited a message: at seven");
});

test("the last edit and the deletion win in any order of arrival", async (t) => {
  const [ada] = pages(t), messageId = await regret(ada);
  for (const [count, text] of [[3, "secret 2"], [4, "(deleted)"]]) {
    for (const order of orders(ada.sent.slice(0, count))) {
      const bob = page(2);
      bob.hear(...order);
      assert.deepEqual((await bob.lines()).map((line) => [line.messageId, line.text]), [[messageId, text]]);
      assert.equal(bob.holds("secret"), count === 3);
    }
  }
  assert.ok(!ada.holds("secret"));
});

test("a latecomer gets no deleted text and has no gap, where a lost line makes one", async (t) => {
  const [ada, bob, cyd] = pages(t);
  await regret(ada);
  await bob.room.recover(ada.served());
  await cyd.room.recover(ada.sent.slice(0, 3).toSpliced(1, 1));
  t.mock.timers.tick(2 * limits.GAP_PATIENCE);
  for (const { room } of [bob, cyd]) room.poll(Date.now());
  assert.deepEqual([bob, cyd].map(({ room }) => room.lines().some(({ missing }) => missing)), [false, true]);
  assert.deepEqual([bob.holds("secret"), (await bob.lines()).map(({ deleted }) => deleted)], [false, [true]]);
});

test("a keeper's copy does not bring a text back after a reload, and is not asked for again", async (t) => {
  const [ada] = pages(t), messageId = await regret(ada), reloaded = page(1, ada.client.save(START));
  await reloaded.room.recover(ada.sent);
  reloaded.backend.report();
  assert.ok(!reloaded.holds("secret") && !JSON.stringify(reloaded.events).includes("secret"));
  assert.ok(reloaded.room.log.compared.some(({ id, data }) => hex(id) === messageId && !data));
});

test("a deletion after a reload blanks the most edits that a line can have", async (t) => {
  const [ada, bob] = pages(t), { messageId } = await ada.ask("send", { text: "secret" });
  for (let edits = 0; edits < limits.EDITS; edits++) await ada.ask("edit", { messageId, text: `secret ${edits}` });
  await assert.rejects(ada.ask("edit", { messageId, text: "again" }), { error: "not_changeable" });
  t.mock.timers.tick(1000);
  const reloaded = page(1, ada.client.save(Date.now()));
  await reloaded.ask("delete", { messageId });
  bob.hear(...ada.sent, ...reloaded.sent);
  assert.deepEqual([ada, reloaded, bob].map((one) => one.holds("secret")), [true, false, false]);
});

test("a deleted line leaves the outbox and the cache of gossip", async (t) => {
  const [ada] = pages(t), forget = t.mock.method(ada.client.gossip, "forget");
  await ada.ask("send", { text: "secret", outbox: true });
  const [{ messageId }] = (await ada.ask("outbox")).lines;
  await ada.ask("delete", { messageId });
  assert.deepEqual([ada.holds("secret"), forget.mock.calls.map((call) => hex(call.arguments[0]))], [false, [messageId]]);
});

test("a deleted attachment takes its body along", async (t) => {
  const [ada] = pages(t), { room, client: { bodies } } = ada, body = await Body.seal(utf8("a picture"), EMPTY);
  const sending = ada.backend.upload({ room: ROOM, name: "secret.txt", mediaType: "", blob: new Blob(["a picture"]) }, () => {});
  while (!ada.sent.length) await new Promise(setImmediate);
  bodies.onServed(room, body, ada.neighbours[0], body.size);
  const { messageId } = await sending;
  await assert.rejects(ada.ask("edit", { messageId, text: "words" }), { error: "not_changeable" });
  assert.ok(await bodies.held(room, body));
  await ada.ask("delete", { messageId });
  await new Promise(setImmediate);
  assert.deepEqual([await bodies.held(room, body), ada.holds("secret")], [undefined, false]);
});

test("of an attachment's links, only the reply counts", () => {
  const reference = concat(hash("line"), new Uint8Array(8));
  const links = concat([0x0a], delimited(reference), [0x12], delimited(reference), [0x18, 1]);
  const { reply, corrects, revision } = linksOf({ kind: DATA, large: utf8("a body"), place: new Uint8Array(12).fill(1), links });
  assert.deepEqual([hex(reply), corrects.length, revision], [hex(reference), 0, 0]);
});

test("only its author changes a line", async (t) => {
  const [ada, bob, cyd] = pages(t), { messageId } = await ada.ask("send", { text: "mine" });
  for (const other of [bob, cyd]) other.hear(...ada.sent);
  await assert.rejects(cyd.ask("delete", { messageId }), { error: "not_author" });
  const [line] = cyd.room.log.entries, own = { time: line.time + 1n, place: line.place };
  const sign = (fields) => seal(cyd.client.own, { topic: ROOM, nick: "cyd", ...fields });
  bob.hear(sign({ ...own, kind: ACTION, ...correction(line, undefined, own, sign) }));
  assert.deepEqual((await bob.lines()).filter(({ peerId }) => peerId === ada.client.own.peer).map(({ text }) => text), ["mine"]);
});

test("malformed links count as none", () => {
  for (const links of [fromHex("ff"), concat([10], delimited(utf8("short"))), fromHex("188002")]) {
    assert.deepEqual(linksOf({ kind: TEXT, links, place: hash([1]).subarray(0, 12) }), linksOf({ kind: TEXT }));
  }
});

test("a refused change sends nothing", async (t) => {
  const [ada] = pages(t), { messageId } = await ada.ask("send", { text: "first" });
  for (const [cmd, fields, error] of [
    ["edit", { messageId }, "empty"],
    ["edit", { messageId, text: "x".repeat(limits.EDIT_BYTES + 1) }, "too_long"],
    ["delete", { messageId: "00" }, "no_such_message"],
    ["send", { text: "yes", replyTo: "00", outbox: true }, "bad_value"],
  ]) await assert.rejects(ada.ask(cmd, fields), { error });
  ada.neighbours.pop();
  await assert.rejects(ada.ask("delete", { messageId }), { error: "no_peers" });
  assert.equal(ada.sent.length, 1);
});
