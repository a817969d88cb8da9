// What honest nodes never send. bench/web/peers checks the rest.
import assert from "node:assert/strict";
import { test } from "node:test";
import { bigEndian, concat, delimited, fromBase58, hex, littleEndian, random } from "./src/bytes.js";
import { Client } from "./src/client.js";
import { agreement, cipher, derive, hash, identity, signer } from "./src/keys.js";
import * as address from "./src/net/address.js";
import { Stream } from "./src/net/stream.js";
import { upgrade } from "./src/net/transports.js";
import { Yamux } from "./src/net/yamux.js";
import { Access } from "./src/rooms/access.js";
import { TEXT, open, openPlain, seal, sealPlain } from "./src/rooms/envelope.js";
import { Log } from "./src/rooms/log.js";
import { initiate, order, reconcile } from "./src/rooms/ranges.js";

const [ada, bob, eve] = [1, 2, 3].map((seed) => identity(hash([seed])));
const said = { topic: "garden", nick: "ada", time: BigInt(Date.now()) << 16n, kind: TEXT, text: "hello" };
const newClient = () => new Client(bob.secret, () => {});

function pair() {
  const end = (other) => new Stream({ write: (bytes) => ends[other].push(bytes), reset: () => ends[other].end() });
  const ends = [end(1), end(0)];
  return ends;
}

test("a changed, moved or weakly signed message is refused", () => {
  const data = seal(ada, said);
  assert.equal(open(data, "garden").author, ada.peer);
  data.forEach((byte, at) => assert.throws(() => open(data.with(at, byte ^ 1), "garden")));
  assert.throws(() => open(data, "shed"), /another/);
  assert.throws(() => open(concat(data, [24, 1]), "garden"), /encoding/);
  const weak = { key: concat([8, 1, 18, 32], littleEndian(1, 32)), sign: () => littleEndian(1, 64) };
  assert.throws(() => open(seal(weak, said), "garden"), /forged/);
  assert.throws(() => openPlain({ ...sealPlain({ ...eve, peer: ada.peer }, said), key: eve.key }), /malformed/);
});

test("a replay is not new, and a flood pushes out only its author", () => {
  const room = newClient().join("garden"), data = seal(ada, said);
  assert.deepEqual([room.validate({ data }, eve), room.validate({ data }, eve)], [true, false]);
  const log = new Log();
  for (let time = 0n; time < 200n; time++) log.add({ ...said, time, author: time ? "eve" : "ada" }, random(16_000));
  assert.ok(log.entries.length < 200 && log.entries[0].author === "ada");
});

test("the key of a private room does not make a member, nor another owner a notice", () => {
  const field = (tag, ...parts) => concat([tag * 8 + 2], delimited(concat(...parts)));
  const owner = signer(random(32)), sender = agreement(random(32)), key = random(32);
  const secret = { room: random(16), seed: random(16), owner: hash(owner.key).subarray(0, 14) };
  const invited = agreement(derive("warren-party", secret.seed, "seal")).key;
  const box = derive("warren-box", sender.shared(invited), concat([0], sender.key, invited), 40);
  const state = cipher(derive("warren-epoch", key, concat("state", sender.key))).encrypt(field(2, field(1, fromBase58(ada.peer))));
  const notice = (by) => {
    const boxes = field(6, box.slice(0, 8), cipher(box.slice(8)).encrypt(key));
    const unsigned = concat(field(1, secret.room), [16, 1], field(4, by.key), field(5, sender.key), boxes, field(7, state));
    return concat(unsigned, field(8, by.sign(concat("warren-notice:", unsigned))));
  };
  const access = new Access(eve, secret);
  assert.throws(() => access.update(notice(signer(eve.secret))), /another room/);
  assert.throws(() => access.update(notice({ ...owner, sign: eve.sign })), /forged/);
  assert.ok(access.update(notice(owner)));
  const frame = (author) => access.seal(seal(author, { ...said, topic: access.topic }), said.time, true);
  assert.equal(access.open(frame(ada), Date.now()).text, "hello");
  for (const now of [Date.now(), undefined]) assert.throws(() => access.open(frame(eve), now), /not invited/);
  assert.ok(!access.accepts(bob.peer, access.proof(bob.peer)), "a proof that is sent back");
});

test("an invitation without its secret joins no public room", () => {
  for (const end of ["", "#", "#" + "A".repeat(72)]) assert.throws(() => newClient().join("warren:family?p" + end), /damaged/);
});

test("a handshake with another peer fails", async () => {
  const [near, far] = pair();
  const [dialled] = await Promise.allSettled([upgrade(near, ada, bob.peer, true), upgrade(far, eve, ada.peer, false)]);
  assert.match(dialled.reason.message, /another peer/);
});

test("a huge frame ends the connection", async () => {
  const [near, far] = pair();
  far.write(concat([0, 0, 0, 1], bigEndian(2, 4), bigEndian(2 ** 31, 4)));
  await assert.rejects(new Yamux(near, true).run(assert.fail), /malformed/);
});

test("a peer in the internet cannot have the page dial its own networks", () => {
  const { swarm } = newClient(), at = (host) => `/${host}/tcp/80/ws/p2p/${eve.peer}`;
  const addrs = ["ip4/192.168.1.1", "ip4/127.0.0.1", "ip6/::1", "dns/0x7f.1", "dns/nas.lan", "ip6/2001:db8::7"].map(at);
  assert.deepEqual(addrs.map(address.encode).map(address.decode), addrs);
  swarm.learn(addrs, "garden", { addr: at("ip4/11.0.0.1") });
  assert.deepEqual(swarm.book.get(eve.peer).addrs, addrs.slice(-1));
});

test("ranges find each difference, also beyond one message", () => {
  const all = Array.from({ length: 5000 }, (_, at) => ({ ms: at >> 2, id: hash(String(at)) })).sort(order);
  for (const [here, there] of [[1, 9], [9, 1], [3, 7], [1000, 999]]) {
    const [ours, theirs] = [here, there].map((gap) => all.filter((_, at) => at % gap)), found = { have: [], need: [] };
    for (let ranges = initiate(ours); ranges.length; ) ranges = reconcile(ours, reconcile(theirs, ranges), found);
    const only = (a, b) => new Set(all.filter((_, at) => at % a && !(at % b)).map(({ id }) => hex(id)));
    assert.deepEqual([new Set(found.have.map(hex)), new Set(found.need.map(hex))], [only(here, there), only(there, here)]);
  }
});
