// Attachments between whole peers on links in memory. tests/system/web/peers checks them against nodes.
import assert from "node:assert/strict";
import { createCipheriv, randomBytes } from "node:crypto";
import { test } from "node:test";
import { Body, readReference, writeReference } from "./src/bodies/body.js";
import { Shelf, nameOf } from "./src/bodies/shelf.js";
import * as wire from "./src/bodies/wire.js";
import { EMPTY, base64url, bigEndian, concat, equal, random } from "./src/bytes.js";
import { Client } from "./src/client.js";
import { Backend } from "./src/face/backend.js";
import { hash } from "./src/keys.js";
import * as limits from "./src/limits.js";
import { Connection } from "./src/net/connection.js";
import { Stream } from "./src/net/stream.js";
import { Yamux } from "./src/net/yamux.js";

const PIECE = limits.BODY_PIECE_BYTES;
const photo = concat([0xff, 0xd8, 0xff], randomBytes(20 * PIECE + 2));
const file = (fields) => ({ room: "garden", name: "pond.jpg", mediaType: "image/jpeg", blob: new Blob([photo]), ...fields });

function peer(secret = random(32), saved = undefined) {
  const client = new Client(secret, () => {}), backend = new Backend(client, () => {});
  if (saved) client.restore(saved);
  const attachments = async () => (await backend.ask({ cmd: "history", attachments: true })).large;
  return { client, backend, attachments, room: client.join("garden") };
}

/** Time passes only in `settle`, which returns what a promise gives. */
function lab(t) {
  t.mock.timers.enable({ apis: ["Date", "setTimeout"], now: 1_800_000_000_000 });
  t.mock.method(console, "debug", () => {});
  const settle = async (promise) => {
    let isDone = false;
    Promise.allSettled([promise]).then(() => (isDone = true));
    for (const end = Date.now() + 2 * limits.BODY_PATIENCE_MOST; !isDone; t.mock.timers.tick(50)) {
      assert.ok(Date.now() < end, "it never ends");
      await new Promise(setImmediate);
    }
    return promise;
  };
  const pass = (ms) => settle(new Promise((resolve) => setTimeout(resolve, ms)));
  /** Returns the connection of the first peer to the second. */
  const link = async (...peers) => {
    const end = (other) => new Stream({ write: (bytes) => ends[other].push(bytes), reset: () => ends[other].end() });
    const ends = [end(1), end(0)];
    const [connection] = await Promise.all(peers.map(async ({ client }, at) => {
      const addr = `/p2p/${peers[1 - at].client.own.peer}`;
      const connection = new Connection(new Yamux(ends[at], at === 0), addr, client.swarm.handlers);
      await connection.identified;
      client.onConnected(connection);
      return connection;
    }));
    await pass(500);
    return connection;
  };
  return { settle, pass, link };
}

test("a private body is encrypted as the AEAD does it, with the piece's number as the nonce", async () => {
  const key = random(32), body = await Body.seal(photo.slice(), key);
  const aead = createCipheriv("chacha20-poly1305", key, bigEndian(3, 12), { authTagLength: 16 });
  assert.ok(equal(body.piece(3), aead.update(photo.subarray(3 * PIECE, 4 * PIECE))));
  assert.ok(equal(await body.open(key), photo));
  await assert.rejects(Body.verify(body, body.bytes.with(7, body.bytes[7] ^ 1)), /damaged/);
});

test("a reference may grow, but not be cut off", () => {
  const reference = { size: 9, hash: random(32), key: random(32), mediaType: "a/b", name: "é" }, bytes = writeReference(reference);
  assert.deepEqual(readReference(concat(bytes, "later")), reference);
  for (let size = 0; size < bytes.length; size++) assert.throws(() => readReference(bytes.subarray(0, size)));
  for (const wrong of [{ size: 0 }, { key: random(5) }]) assert.throws(() => readReference(writeReference({ ...reference, ...wrong })));
});

test("a latecomer gets an attachment after its sender has left, and again after a reload", async (t) => {
  const { settle, link } = lab(t), [ada, bob, cyd] = [peer(), peer(), peer()], sent = [], got = [];
  const connection = await link(ada, bob);
  await settle(ada.backend.upload(file(), (bytes) => sent.push(bytes)));
  assert.deepEqual([sent.length, sent.at(-1), ada.client.bodies.isSending], [21, photo.length, false]);
  connection.close();
  await link(cyd, bob);
  const [large] = await cyd.attachments();
  assert.deepEqual([large.name, large.mediaType, large.size], ["pond.jpg", "image/jpeg", photo.length]);
  assert.ok(equal(await settle(cyd.backend.download(large, (bytes) => got.push(bytes))), photo));
  assert.deepEqual([got[0], got.at(-1)], [PIECE, photo.length]);
  assert.deepEqual(await peer(cyd.client.own.secret, cyd.client.save(Date.now())).attachments(), [large]);
});

test("an upload is not done while a node in the room lacks it", async (t) => {
  const { settle, link } = lab(t), [ada, node, bob] = [peer(), peer(), peer()], sent = [];
  (await link(ada, node)).isPage = false;
  await link(ada, bob);
  node.client.bodies.onOffered = () => {};
  await assert.rejects(settle(ada.backend.upload(file(), (bytes) => sent.push(bytes))), { error: "undelivered" });
  assert.deepEqual(sent, []);
  assert.ok(equal(await settle(node.backend.download((await node.attachments())[0], () => {})), photo), "it is still served");
});

test("a forged piece is refused, and the next holder sends the rest", async (t) => {
  const { settle, link } = lab(t), [ada, eve, cyd] = [peer(), peer(), peer()], got = [];
  await link(ada, eve);
  await settle(ada.backend.upload(file(), () => {}));
  (await eve.client.bodies.held(eve.room, eve.room.lines()[0].large)).piece(5)[0] ^= 1;
  await link(cyd, eve);
  const [large] = await cyd.attachments();
  await assert.rejects(settle(cyd.backend.download(large, () => {})), { error: "no_body" });
  await link(cyd, ada);
  assert.ok(equal(await settle(cyd.backend.download(large, (bytes) => got.push(bytes))), photo));
  assert.equal(got.filter((bytes) => bytes === PIECE).length, 1);
});

test("a peer without a private room's key learns nothing of its bodies, and is told nothing", async (t) => {
  const { settle, link } = lab(t), [ada, eve] = [peer(), peer()];
  const [toEve, id] = [await link(ada, eve), await Body.seal(photo.slice(), EMPTY)];
  await settle(ada.backend.upload(file(), () => {}));
  assert.equal(await settle(wire.get(toEve, ada.room, new Body(id), () => {})), wire.HOLDS);
  for (const { room } of [eve, ada]) {
    room.access = { proof: () => random(64), accepts: () => false, sharesWith: () => false };
    await assert.rejects(settle(wire.get(toEve, ada.room, new Body(id), assert.fail)), room === eve.room ? /closed/ : /no member/);
    room.access = undefined;
  }
});

test("what cannot be sent is refused before anything is said", async (t) => {
  const { settle, link } = lab(t), ada = peer(), secret = concat([1], random(50));
  const invitation = "warren:family?p#" + base64url(concat(secret, hash(secret).subarray(0, 3)));
  await link(ada, peer());
  for (const [fields, error] of [
    [{ blob: new Blob([]) }, "empty"],
    [{ blob: { size: limits.LARGE_BYTES + 1 } }, "too_long"],
    [{ name: "é".repeat(128) }, "too_long"],
    [{ room: "shed" }, "not_in_room"],
    [{ blob: new Blob([photo, invitation]) }, "publish"],
  ]) await assert.rejects(settle(ada.backend.upload(file(fields), assert.fail)), { error });
  await assert.rejects(ada.backend.ask({ cmd: "send", text: invitation }), { error: "publish" });
  assert.deepEqual([ada.room.lines(), ada.client.bodies.isSending], [[], false]);
});

test("the shelf drops the oldest bodies, but none that is being sent", async () => {
  const bodies = [1, 2, 3, 4, 5].map((seed) => ({ size: limits.BODY_MEMORY_BYTES / 3, hash: hash([seed]) }));
  const names = bodies.map((body) => nameOf("garden", body)), shelf = new Shelf((name) => name === names[0]);
  for (const [at, body] of bodies.entries()) await shelf.put(names[at], body);
  assert.deepEqual(names.map((name) => shelf.has(name)), [true, false, true, true, true]);
  await shelf.dropRoom("garden");
  assert.ok(!names.some((name) => shelf.has(name)));
});

const box = (kind, ...parts) => {
  const content = Buffer.concat(parts.map((part) => Buffer.from(part, "latin1")));
  return Buffer.concat([bigEndian(content.length + 8, 4), Buffer.from(kind, "latin1"), content]);
};
const table = (kind, ...numbers) => box(kind, ...[0, ...numbers].map((number) => bigEndian(number, 4)));
const description = box("stsd", Buffer.alloc(8), box("avc1", Buffer.alloc(78), box("avcC", "\x01\0\0\0\xff")));
/** A track with a sample of six bytes at each offset. */
const track = (kind, ...offsets) => box("trak", box("mdia", box("hdlr", Buffer.alloc(8), kind), box("minf", box("stbl",
  description, table("stsz", 6, offsets.length), table("stsc", 1, 1, 1, 1), table("stco", offsets.length, ...offsets)))));
const video = (data, ...more) => Buffer.concat([box("ftyp", "isom"), box("mdat", data), box("moov", track("vide", 20, 32), ...more)]);
const FRAME = "\0\0\0\x02e1";

test("a video loses its location, or is refused", async (t) => {
  const { settle, link } = lab(t), ada = peer(), bob = peer();
  await link(ada, bob);
  const received = async (bytes, original) => {
    await settle(ada.backend.upload(file({ blob: new Blob([bytes]), original }), () => {}));
    return Buffer.from(await settle(bob.backend.download((await bob.attachments()).map((one) => ({ ...one, room: "garden" })).at(-1), () => {})));
  };
  const notes = [track("meta", 26, 38), box("udta", "\xa9xyz+48.13")], located = video(`${FRAME}48.13N${FRAME}11.57E`, ...notes);
  const free = notes.map(({ length }) => box("free", Buffer.alloc(length - 8)));
  assert.deepEqual(await received(Buffer.concat([located, Buffer.from("+48.13")])), video(`${FRAME}\0\0\0\0\0\0`.repeat(2), ...free));
  assert.deepEqual(await received(located, true), located);
  const unclean = [video(`${FRAME}48.13N${FRAME}`, track("sbtl", 26)), video(FRAME), located.subarray(0, 44), Buffer.from("RIFF\0\0\0\0AVI ")];
  for (const bytes of unclean) await assert.rejects(received(bytes), ({ message }) => message.includes("--original"));
});
