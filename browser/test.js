// What honest nodes never send. tests/system/web/peers checks the rest.
import assert from "node:assert/strict";
import { test } from "node:test";
import "./bodies.test.js";
import "./face.test.js";
import "./log.test.js";
import "./order.test.js";
import "./outbox.test.js";
import "./privacy.test.js";
import "./reading.test.js";
import "./revisions.test.js";
import "./shelf.test.js";
import "./succession.test.js";
import { base58, base64url, bigEndian, concat, delimited, fromBase58, hex, littleEndian, random } from "./src/bytes.js";
import { Client } from "./src/client.js";
import { agreement, cipher, derive, hash, identity, signer } from "./src/keys.js";
import * as address from "./src/net/address.js";
import { NAMED } from "./src/net/book.js";
import { Site } from "./src/net/site.js";
import { Stream } from "./src/net/stream.js";
import { upgrade } from "./src/net/transports.js";
import { Yamux } from "./src/net/yamux.js";
import { Access } from "./src/rooms/access.js";
import { HERE, TEXT, open, openPlain, seal, sealPlain } from "./src/rooms/envelope.js";
import { PROTOCOL as HISTORY } from "./src/rooms/history.js";
import { readInvitation } from "./src/rooms/invitation.js";
import { Log } from "./src/rooms/log.js";
import { Order } from "./src/rooms/order.js";
import { initiate, order, reconcile } from "./src/rooms/ranges.js";

const [ada, bob, eve] = [1, 2, 3].map((seed) => identity(hash([seed])));
const said = { topic: "garden", nick: "ada", time: BigInt(Date.now()) << 16n, kind: TEXT, text: "hello" };
const newClient = () => new Client(bob.secret, () => {});
const addrOf = (ip, peer) => `/ip4/${ip}/tcp/80/ws/p2p/${peer}`;
const invented = () => base58(concat([0, 36, 8, 1, 18, 32], random(32)));
const router = { peer: ada.peer, addr: addrOf("192.168.1.1", ada.peer) };

globalThis.location = { protocol: "http:" };

function reloaded(client) {
  const next = newClient();
  next.restore(JSON.parse(JSON.stringify(client.save(Date.now()))));
  return next;
}

function announce(client, addrs, from = router) {
  const data = seal(eve, { ...said, kind: HERE, time: client.clock.tick(Date.now()), addrs: addrs.map(address.encode) });
  assert.ok(client.join("garden").validate({ data }, from));
}

/** A private room that lists ada. A notice has a box for one seed. */
function privateRoom() {
  const field = (tag, ...parts) => concat([tag * 8 + 2], delimited(concat(...parts)));
  const owner = signer(random(32)), room = random(16);
  const invitation = (seed, seconds = Math.floor(Date.now() / 1000)) => {
    const bytes = concat([1], bigEndian(seconds, 4), room, seed, hash(owner.key).subarray(0, 14));
    return "warren:family?p#" + base64url(concat(bytes, hash(bytes).subarray(0, 3)));
  };
  const noticeFor = (seed, epoch, by = owner) => {
    const sender = agreement(random(32)), key = random(32), invited = agreement(derive("warren-party", seed, "seal")).key;
    const box = derive("warren-box", sender.shared(invited), concat([0], sender.key, invited), 40);
    const entry = field(2, field(1, fromBase58(ada.peer)), field(2, invited));
    const state = cipher(derive("warren-epoch", key, concat("state", sender.key))).encrypt(entry);
    const boxes = field(6, box.slice(0, 8), cipher(box.slice(8)).encrypt(key));
    const unsigned = concat(field(1, room), [16, epoch], field(4, by.key), field(5, sender.key), boxes, field(7, state));
    return concat(unsigned, field(8, by.sign(concat("warren-notice:", unsigned))));
  };
  return { owner, invitation, noticeFor };
}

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

test("a line from the future stands where it arrived", () => {
  const log = new Log(), now = Date.now();
  for (const [text, dated, arrived] of [["first", 0, 0], ["ahead", 3_600_000, 1], ["last", 2, 2]]) {
    log.add({ ...said, text, author: text, time: BigInt(now + dated) << 16n }, undefined, now + arrived);
  }
  assert.deepEqual(new Order(now).lines(log.entries).map(({ text }) => text), ["first", "ahead", "last"]);
});

test("the key of a private room does not make a member, nor another owner a notice", () => {
  const { owner, invitation, noticeFor } = privateRoom(), { secret } = readInvitation(invitation(random(16)));
  const notice = (by) => noticeFor(secret.seed, 1, by);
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
  swarm.book.learn(addrs, "garden", { peer: eve.peer, addr: at("ip4/11.0.0.1") });
  assert.deepEqual(swarm.book.get(eve.peer).addrs, addrs.slice(-1));
});

test("a member is not as near as the node that forwards or relays for it", () => {
  const addr = addrOf("192.168.1.7", eve.peer), relay = invented(), direct = { peer: eve.peer, addr };
  for (const from of [router, { ...direct, isRelayed: true }, direct]) {
    const client = newClient(), { book } = client.swarm;
    announce(client, [addr, addrOf("192.168.1.8", relay) + "/p2p-circuit"], from);
    assert.deepEqual([book.get(eve.peer).addrs.includes(addr), book.has(relay)], [from === direct, from === direct]);
  }
});

test("a node at home leads to the other nodes at home, and to any port only in a private room", () => {
  const far = { ...router, addr: addrOf("11.0.0.1", ada.peer) };
  for (const [place, from, isMember, isKnown] of [
    ["192.168.1.7/tcp/61234", router, false, true],
    ["192.168.1.7/tcp/8080", router, false, false],
    ["192.168.1.7/tcp/8080", router, true, true],
    ["127.0.0.1/tcp/61234", router, true, false],
    ["192.168.1.7/tcp/61234", far, true, false],
    ["192.168.1.7/tcp/61234", { ...router, isRelayed: true }, true, false],
  ]) {
    const client = newClient();
    client.swarm.book.learn([`/ip4/${place}/p2p/${eve.peer}`], "garden", from, isMember);
    assert.equal(reloaded(client).swarm.book.has(eve.peer), isKnown, place);
  }
});

test("the certificates in an announcement hold for its author, not for its relay", () => {
  const client = newClient(), suffix = "/webtransport/certhash/uEi" + "A".repeat(44), quic = "/ip4/11.0.0.1/udp/1/quic-v1";
  const circuit = `${quic}/p2p/${ada.peer}/p2p-circuit`;
  announce(client, [quic, circuit, suffix]);
  assert.deepEqual(client.swarm.book.get(eve.peer).addrs, [quic + suffix, circuit].map((addr) => `${addr}/p2p/${eve.peer}`));
});

test("a page behind a proxy dials that first, by wss", async (t) => {
  const { swarm } = newClient(), urls = [];
  const globals = { location: new URL("https://chat.example.org/peer"), WebSocket: class { constructor(url) { throw new Error(urls.push(url)); } } };
  const before = { location, WebSocket: globalThis.WebSocket };
  t.after(() => Object.assign(globalThis, before));
  Object.assign(globalThis, globals);
  new Site(swarm.book, location).learn([router.addr, `/dns/chat.example.org/tcp/443/wss/p2p/${ada.peer}`]);
  swarm.book.learn(Array.from({ length: 50 }, (_, at) => addrOf(`192.168.1.${at}`, ada.peer)), undefined, router);
  swarm.wake();
  swarm.poll(Date.now());
  await new Promise(setImmediate);
  assert.deepEqual(urls, ["wss://chat.example.org:443/"]);
});

test("the page asks its site for a new port, but not often, and takes no other node from it", async (t) => {
  const { book } = newClient().swarm, site = new Site(book, new URL("http://192.168.1.1:8080/peer"));
  const addrs = [router.addr.replace("/80/", "/81/"), addrOf("192.168.1.1", eve.peer)];
  const { mock } = t.mock.method(globalThis, "fetch", async () => new Response(`<script id="config">${JSON.stringify({ addrs })}</script>`));
  site.learn([router.addr]);
  await site.poll(0);
  assert.equal(mock.callCount(), 0);
  for (const due of [1, 2]) {
    Object.assign(book.get(ada.peer), { error: "refused", due });
    await site.poll(due);
  }
  assert.deepEqual([book.preferred, book.has(eve.peer), mock.callCount()], [[addrs[0]], false, 1]);
});

test("hearsay does not displace the address of a node", () => {
  const client = newClient();
  client.connect(router.addr);
  for (let net = 0; net < 6; net++) announce(client, Array.from({ length: 8 }, (_, at) => addrOf(`11.0.${net}.${at}`, ada.peer) + "/p2p-circuit"));
  const { addrs, hearsay } = reloaded(client).swarm.book.get(ada.peer);
  assert.deepEqual([addrs, hearsay.length], [[router.addr], 8]);
});

test("invented relays push out no peer that was named, has answered, or is of another room", () => {
  const before = newClient(), { book } = before.swarm, peers = Array.from({ length: 4 }, invented), [named, reached, relay, member] = peers;
  book.learn([addrOf("11.0.0.1", named)], "garden");
  book.learn([addrOf("11.0.0.2", reached)], "garden", router);
  book.get(reached).wasReached = true;
  book.learn([`${addrOf("11.0.0.3", relay)}/p2p-circuit/p2p/${member}`], "family", router);
  const client = reloaded(before);
  for (let round = 0; round < 8; round++) announce(client, Array.from({ length: 8 }, () => addrOf("11.0.0.9", invented()) + "/p2p-circuit"));
  assert.deepEqual([peers.filter((peer) => client.swarm.book.has(peer)), client.swarm.book.size], [peers, 48]);
});

test("an envelope with fields that nodes punish is refused, and does not suppress the true one", () => {
  const room = newClient().join("garden"), data = seal(ada, said);
  for (const field of ["from", "seqno", "signature", "key"]) assert.throws(() => room.validate({ data, [field]: random(1) }, eve), /bare/);
  assert.ok(room.validate({ data }, eve));
});

test("a nickname is kept as it was checked", () => {
  assert.equal(open(seal(ada, { ...said, nick: " ".repeat(9000) + "\n\na" }), "garden").nick, "a");
});

test("only a named node decides the format of a room", () => {
  const client = newClient(), room = client.join("garden");
  const isPlainWith = (peer, ...protocols) => {
    client.gossip.neighbours = () => [{ peer, protocols }];
    room.onNeighbour({ peer, protocols });
    return room.isPlain;
  };
  client.swarm.book.learn([router.addr], NAMED);
  client.swarm.book.learn([addrOf("11.0.0.1", eve.peer)], "shed");
  announce(client, [addrOf("11.0.0.1", eve.peer)]);
  assert.deepEqual([isPlainWith(eve.peer), isPlainWith(ada.peer), isPlainWith(eve.peer, HISTORY)], [false, true, true]);
  assert.ok(reloaded(client).rooms.get("garden").isPlain);
  assert.ok(!isPlainWith(ada.peer, HISTORY));
});

test("forged invitations neither close a room nor keep out a later true one", () => {
  const { invitation, noticeFor } = privateRoom(), [first, second, third] = [16, 16, 16].map((size) => random(size));
  const before = newClient();
  before.join(invitation(first)).onNews({ notice: noticeFor(first, 1) });
  assert.throws(() => before.join(invitation(random(16), 2 ** 32 - 1)), /future/);
  for (let count = 0; count < 5; count++) assert.ok(before.join(invitation(random(16), Math.floor(Date.now() / 1000) + 3600)).topic);
  before.join(invitation(second));
  const client = reloaded(before), room = client.rooms.get("family");
  assert.ok(room.topic);
  room.onNews({ notice: noticeFor(second, 2) });
  assert.ok(room.topic, "an invitation that came before its notice");
  room.onNews({ notice: noticeFor(third, 3) });
  assert.ok(!room.topic && client.join(invitation(third)).topic, "one that came after it");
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
