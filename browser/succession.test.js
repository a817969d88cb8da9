// Lineages and forks as honest nodes never send them. tests/system/web/roster checks the rest with real nodes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY, base64url, bigEndian, concat, delimited, fromBase58, hex, littleEndian } from "./src/bytes.js";
import { Client } from "./src/client.js";
import { Events } from "./src/face/events.js";
import { agreement, cipher, derive, hash, identity, signer } from "./src/keys.js";
import * as limits from "./src/limits.js";
import * as envelope from "./src/rooms/envelope.js";
import { PROTOCOL, answer } from "./src/rooms/notices.js";
import { Store } from "./src/storage.js";

const SUCCESSION = 1, CODE = 2, RECOVERY = 3;
const [ada, bob, eve] = [1, 2, 3].map((seed) => identity(hash([seed])));
const [first, second, third, thief, code] = [4, 5, 6, 7, 8].map((seed) => signer(hash([seed])));
const [ROOM, SEED] = ["room", "seed"].map((word) => hash(word).subarray(0, 16));
const field = (tag, ...parts) => concat([tag * 8 + 2], delimited(concat(...parts)));
const lineageOf = (...links) => concat(field(1, first.key), ...links);
const secretOf = (owner, epoch) => hash(owner.key, [epoch]);
const forkOf = (owner, epoch, removed) => concat(secretOf(owner, epoch), noticeOf(owner, epoch, removed));

function link(kind, from, to, number = 0, room = ROOM) {
  const unsigned = concat([8, kind], field(2, from.key), field(3, to.key), number ? [32, number] : []);
  return field(2, unsigned, field(6, from.sign(concat("warren-link:", room, unsigned))));
}

/** It lists ada as an owner, bob and eve, and has a box for bob's invitation. */
function noticeOf(owner, epoch, removed, past = [], further = EMPTY, placeholderKey = undefined) {
  const key = secretOf(owner, epoch), sender = agreement(hash(key)), invited = agreement(derive("warren-party", SEED, "seal")).key;
  const entry = (one) =>
    field(2, field(1, fromBase58(one.peer)), field(2, invited), [32, +(one === ada), 41], littleEndian(1, 8), [48, +(one === removed)]);
  const members = concat(...[ada, bob, eve].map(entry));
  const state = concat(members, further, ...past.map((epoch) => field(4, secretOf(owner, epoch))), field(5, sender.key));
  const box = derive("warren-box", sender.shared(invited), concat([0], sender.key, invited), 40);
  const placeholder = placeholderKey && derive("warren-placeholder", placeholderKey, sender.key, 56);
  const boxes = field(6, placeholder ?? concat(box.slice(0, 8), cipher(box.slice(8)).encrypt(key)));
  const sealed = field(7, cipher(derive("warren-epoch", key, concat("state", sender.key))).encrypt(state));
  const unsigned = concat(field(1, ROOM), [16, epoch], field(4, owner.key), field(5, sender.key), boxes, sealed);
  return concat(unsigned, field(8, owner.sign(concat("warren-notice:", unsigned))));
}

function invitationBy(owner) {
  const bytes = concat([1], bigEndian(Math.floor(Date.now() / 1000), 4), ROOM, SEED, hash(owner.key).subarray(0, 14));
  return "warren:family?p#" + base64url(concat(bytes, hash(bytes).subarray(0, 3)));
}

/** Bob's page, with an invitation that names `owner`. */
function page(owner = first, lineage = EMPTY, opens = true) {
  const client = new Client(bob.secret, () => {});
  const room = client.join(invitationBy(owner));
  const hear = (notice, ...links) => room.onNews({ notice, lineage: lineageOf(...links) }, ada.peer);
  room.onNews({ notice: noticeOf(owner, 1), lineage });
  assert.equal(Boolean(room.topic), opens);
  return { client, room, access: room.access, hear };
}

function reloaded(client) {
  const kept = new Map(), storage = { getItem: (key) => kept.get(key), setItem: (key, text) => kept.set(key, text), removeItem() {} };
  const next = new Client(bob.secret, () => {});
  new Store(() => storage).save(client.save(Date.now()));
  const { version } = new Store(() => storage).load((state) => next.restore(state));
  return { version, room: next.rooms.get("family") };
}

test("only the owners' key or the first code hands on a room", () => {
  const { room, access, hear } = page(first, lineageOf(link(CODE, first, code))), { topic } = room;
  for (const links of [
    [link(SUCCESSION, { ...first, sign: thief.sign }, thief)],
    [link(SUCCESSION, first, thief, 0, SEED)],
    [link(SUCCESSION, third, thief)],
    [link(RECOVERY, first, thief, 1)],
    [link(CODE, first, third), link(RECOVERY, third, thief, 1)],
    [[255]],
  ]) {
    hear(noticeOf(thief, 9), ...links);
    assert.deepEqual([room.topic, access.hold], [topic, undefined]);
  }
});

test("a succession without its notice holds the room over a reload, and the former key counts no more", async () => {
  const { client, room, access, hear } = page();
  assert.equal(reloaded(client).version, 1);
  hear(noticeOf(first, 1), link(SUCCESSION, first, second));
  assert.equal(reloaded(client).version, 2);
  await assert.rejects(reloaded(client).room.say("hello"), /an owner was removed/);
  hear(noticeOf(second, 1));
  const { topic } = room;
  hear(noticeOf(first, 99));
  assert.deepEqual([room.topic, access.hold, reloaded(client).room.topic], [topic, undefined, topic]);
});

test("a dispute ends by a joint key, and one that has filled the lineage by a recovery", () => {
  const { access, hear } = page(first, lineageOf(link(CODE, first, code)));
  hear(noticeOf(second, 1), link(SUCCESSION, first, second), link(SUCCESSION, first, thief));
  assert.equal(access.hold, "dispute");
  hear(noticeOf(third, 1), link(SUCCESSION, second, third), link(SUCCESSION, thief, third));
  assert.equal(access.hold, undefined);
  const keys = [third, ...Array.from({ length: limits.SUCCESSIONS }, (_, at) => signer(hash("key", [at])))];
  hear(noticeOf(third, 1), ...keys.slice(1).map((key, at) => link(SUCCESSION, keys[at], key)));
  assert.equal(access.hold, "dispute");
  const [recovered, next] = ["recovered", "next"].map((word) => signer(hash(word)));
  hear(noticeOf(next, 1), link(RECOVERY, code, recovered, 1), link(SUCCESSION, recovered, next));
  assert.deepEqual([access.hold, access.lineage.heads], [undefined, [hex(next.key)]]);
});

test("a newcomer takes only the past that its invitation's key has endorsed", () => {
  const endorsement = field(3, second.sign(concat("warren-lineage:", ROOM, bigEndian(0, 4), first.key, code.key)));
  const pastWith = (key) => lineageOf(link(CODE, first, key), link(SUCCESSION, first, second), endorsement);
  assert.equal(page(second, pastWith(code)).access.lineage.code, hex(code.key));
  assert.equal(page(second, pastWith(thief), false).access.lineage.code, undefined);
});

test("a newcomer follows only a later recovery by the code that its invitation's key has endorsed", () => {
  const signature = second.sign(concat("warren-lineage:", ROOM, bigEndian(1, 4), first.key, code.key));
  const endorsement = field(6, [8, 1], field(2, code.key), field(3, signature));
  const opens = (signer, number, ...past) => {
    const room = new Client(bob.secret, () => {}).join(invitationBy(second));
    const links = [link(CODE, first, signer), link(RECOVERY, signer, second, 1), link(RECOVERY, signer, third, number)];
    const present = field(3, third.sign(concat("warren-lineage:", ROOM, bigEndian(number, 4), first.key, signer.key)));
    room.onNews({ notice: noticeOf(third, 1), lineage: lineageOf(...links, present, ...past) });
    return Boolean(room.topic);
  };
  assert.equal(opens(code, 2, endorsement), true);
  assert.deepEqual([opens(code, 2), opens(thief, 2, endorsement), opens(code, 1, endorsement)], [false, false, false]);
});

test("two links from one code hold the room over a reload, until a new invitation chooses a side", () => {
  const [renewed, stolen] = ["renewed", "stolen"].map((word) => signer(hash(word)));
  const sideOf = (next, head) => [link(CODE, first, code), link(CODE, code, next), link(RECOVERY, next, head, 1),
    field(3, head.sign(concat("warren-lineage:", ROOM, bigEndian(1, 4), first.key, next.key)))];
  const { client, access, hear } = page();
  const hearBoth = () => [[stolen, thief], [renewed, second], [stolen, thief]].forEach(([next, head]) => hear(noticeOf(head, 1), ...sideOf(next, head)));
  hearBoth();
  client.join(invitationBy(first));
  hearBoth();
  assert.equal(reloaded(client).room.access.hold, "code");
  client.join(invitationBy(second));
  hearBoth();
  assert.deepEqual([reloaded(client).room.access.hold, access.lineage.heads], [undefined, [hex(second.key)]]);
});

test("the page tells of a recovery and of a removed owner, once", () => {
  const { client, hear } = page(first, lineageOf(link(CODE, first, code))), events = new Events(client);
  const told = () => [...events.take(Date.now())].filter(({ event }) => event === "owners_changed");
  assert.deepEqual(told(), []);
  hear(noticeOf(second, 1, ada), link(RECOVERY, code, second, 1));
  assert.deepEqual([...told(), ...told()].map(({ removed, recovered }) => [removed, recovered]), [[[ada.peer], true]]);
});

test("a fork counts only from a member and by a key of the room", () => {
  const { room, access } = page(), notice = noticeOf(first, 3, undefined, [1]);
  room.onNews({ notice, forks: [forkOf(first, 2, eve)] }, identity(hash("stranger")).peer);
  room.onNews({ notice, forks: [forkOf(thief, 2, eve), EMPTY, hash("noise")] }, ada.peer);
  assert.equal(access.hold, undefined);
  room.onNews({ notice, forks: [forkOf(first, 2, eve)] }, ada.peer);
  assert.equal(access.hold, "removal");
});

test("after the first proof of its key, a page waits for members that it dials or has asked", async ({ mock: { timers } }) => {
  timers.enable({ apis: ["Date"], now: Date.now() });
  const { client, room, access, hear } = page(), stale = { peer: eve.peer, protocols: [] };
  hear(noticeOf(first, 2));
  Object.assign(client.gossip, { neighbours: () => [stale] });
  access.accepts = () => true;
  const waitFor = (pendingPeers) => {
    Object.defineProperty(client.swarm, "pendingPeers", { value: pendingPeers, configurable: true });
    room.onWake();
    room.onProof(stale, EMPTY);
    const began = Date.now();
    while (!room.isReady && Date.now() - began < 2 * limits.NOTICE_TIMEOUT) timers.tick(100);
    return Date.now() - began;
  };
  assert.equal(waitFor([{ peer: identity(hash("stranger")).peer, isConnected: true }]), 0);
  assert.equal(waitFor([{ peer: ada.peer, isConnected: false }]), limits.NOTICE_SETTLE);
  assert.equal(waitFor([{ peer: ada.peer, isConnected: true }]), limits.NOTICE_TIMEOUT);
  const asked = room.ask({ peer: ada.peer, protocols: [PROTOCOL], ask: async () => {} });
  assert.equal(waitFor([]), limits.NOTICE_TIMEOUT);
  await asked;
  assert.equal(waitFor([]), 0);
  room.ask(Object.assign(stale, { protocols: [PROTOCOL], ask: async () => {} }));
  assert.ok(room.isReady, "a further question to a peer that has answered is not awaited");
});

test("a page whose clock shows a sleep needs a new proof of its key", ({ mock: { timers } }) => {
  timers.enable({ apis: ["Date"], now: Date.now() });
  const { client, room, access, hear } = page(), member = { peer: ada.peer, protocols: [] };
  hear(noticeOf(first, 2));
  Object.assign(client.gossip, { neighbours: () => [member] });
  access.accepts = () => true;
  room.onProof(member, EMPTY);
  const isReadyAfter = (time) => {
    timers.tick(time);
    client.check(Date.now());
    return room.isReady;
  };
  assert.deepEqual([limits.SLEPT, limits.SLEPT, 2 * limits.SLEPT].map(isReadyAfter), [true, true, false]);
});

test("a held page publishes nothing, and gives its fork to members and old owners, but not to the removed device", async () => {
  const { client, room, access, hear } = page(), sent = [], connection = { peer: ada.peer, protocols: [] };
  hear(noticeOf(first, 2, eve, [1]));
  hear(noticeOf(first, 3, undefined, [1]));
  Object.assign(client.gossip, { neighbours: () => [connection], publish: (message) => sent.push(message) });
  access.accepts = () => true;
  const speak = () => {
    room.onProof(connection, EMPTY);
    room.poll(Date.now());
    room.sayTyping(Date.now());
    room.sayGoodbye();
    return sent.length;
  };
  const given = async ({ peer }) => {
    const answers = [], asked = { salt: SEED, room: hash("ask", SEED, ROOM), ...access.revision, digest: SEED, notice: EMPTY, proof: EMPTY, admissions: [] };
    await answer({ receive: async () => asked, send: (_, message) => answers.push(message) }, { peer }, [room]);
    return [answers[0].forks?.length ?? 0, Boolean(answers[0].lost)];
  };
  assert.deepEqual([speak(), reloaded(client).room.access.hold], [0, "removal"]);
  assert.deepEqual([await given(ada), await given(eve)], [[1, false], [0, false]]);
  hear(noticeOf(first, 4, eve, [3, 2, 1]));
  assert.deepEqual([speak(), access.forks], [3, []]);
});

test("the holder of an ephemeral invitation is no member once that has expired, and gets no messages", (context) => {
  context.mock.timers.enable({ apis: ["Date"], now: Date.now() });
  const [key, seal] = [signer(derive("warren-party", SEED, "sign")), agreement(derive("warren-party", SEED, "seal"))].map((one) => one.key);
  const invitation = field(3, field(1, key), field(2, seal), [29], littleEndian(Math.floor(Date.now() / 1000) + 60, 4), [32, 1, 80, 1]);
  const [member, pod] = [bob, identity(hash([9]))].map((own) => {
    const room = new Client(own.secret, () => {}).join(invitationBy(first));
    room.onNews({ notice: noticeOf(first, 1, undefined, [], invitation), lineage: EMPTY });
    return { own, peer: own.peer, room, access: room.access };
  });
  const time = BigInt(Date.now()) << 16n;
  const line = envelope.seal(pod.own, { topic: pod.room.topic, time, nick: "pod", text: "hello" });
  member.access.open(pod.access.seal(line, time, true), Date.now());
  const standing = () => [
    !member.access.isRemoved(pod.peer),
    member.access.newcomers.some(({ peer }) => peer === pod.peer),
    member.access.sharesWith(pod.peer, pod.access.proof(member.peer)),
    member.room.mayRead({ peer: pod.peer }),
  ];
  assert.deepEqual(standing(), [true, true, true, true]);
  context.mock.timers.tick(60_000);
  assert.deepEqual(standing(), [false, false, false, false]);
  assert.ok(pod.access.sharesWith(member.peer, member.access.proof(pod.peer)), "a listed member still gets the history");
});

test("a guest that waits for an owner is refused only by a notice that lists placeholders", () => {
  const room = new Client(bob.secret, () => {}).join(invitationBy(first));
  const waitsAfter = (epoch, key) => {
    room.onNews({ notice: noticeOf(first, epoch, undefined, [], EMPTY, key), lineage: EMPTY });
    return room.access.awaitsOwner;
  };
  const own = signer(derive("warren-party", SEED, "sign")).key;
  assert.deepEqual([waitsAfter(1, own), waitsAfter(2, thief.key), waitsAfter(3, first.key)], [true, true, false]);
});

/** A line of ada under the key of an epoch. */
function frameOf(epoch, ms) {
  const time = BigInt(ms) << 16n, salt = new Uint8Array(16);
  const keyFor = (...info) => derive("warren-epoch", secretOf(first, epoch), concat(...info)), { key, sign } = signer(keyFor("sign"));
  const topic = base64url(key), letter = field(1, envelope.seal(ada, { topic, nick: "ada", time, kind: envelope.TEXT, text: "hi" }));
  const sealed = cipher(keyFor("frame", bigEndian(time, 8), salt)).encrypt(concat(bigEndian(letter.length, 2), letter));
  const signature = sign(concat("warren-frame:", topic, bigEndian(time, 8), salt, sealed, [0]));
  return concat([9], littleEndian(time, 8), field(2, salt), field(3, sealed), field(4, signature), [45], key.slice(0, 4).reverse());
}

test("a line under an unknown key is a gap, until a notice has the key among its older ones", async () => {
  for (const count of [1, 33, 100]) {
    const { client, room, hear } = page(), events = new Events(client), now = Date.now();
    const epochs = Array.from({ length: count }, (_, at) => 10 + at), frames = epochs.map((epoch) => frameOf(epoch, now - epoch));
    const countGaps = () => [...events.take(Date.now())].filter(({ event }) => event === "gap").length;
    await room.recover(frames);
    assert.deepEqual([room.lines(), room.hasGap, countGaps(), countGaps()], [[], true, 1, 0]);
    hear(noticeOf(first, 2, undefined, [1], field(11, ...epochs.map((epoch) => secretOf(first, epoch)))));
    await room.recover(frames);
    assert.deepEqual([room.lines().length, room.hasGap, reloaded(client).room.lines().length], [count, false, count]);
  }
});
