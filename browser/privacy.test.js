// The rules that both pages share, on more inputs than a browser has time for, and the browser peer's storage.
// tests/system/web/privacy.py checks both in Chromium.
import assert from "node:assert/strict";
import { test } from "node:test";
import { findInvitation, loneInvitation, lookAlikeWarning, pairingRefusal, refusal } from "../src/app/frontend/web/page/privacy.js";
import { base64url, bigEndian, concat } from "./src/bytes.js";
import { Client } from "./src/client.js";
import { hash } from "./src/keys.js";
import { readInvitation } from "./src/rooms/invitation.js";
import { Store } from "./src/storage.js";

const ADDRESS = "BMCoTQIGuAWlAycAJQgCEiED610aDgfSHFIUjTCXb8o6i9swuFKyubl1fpsJuI9VTVo";
const PEER = "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN";
const QUOTES = ["", "> ", ">> ", "> > ", ">", "\t", "    ", "| "];
const WIDTHS = Array.from({ length: 81 }, (_, at) => 20 + at);

function secretOf(seed, seconds = 1_800_000_000) {
  const bytes = concat([1], bigEndian(seconds, 4), concat(hash(`a${seed}`), hash(`b${seed}`)).subarray(0, 46));
  return base64url(concat(bytes, hash(bytes).subarray(0, 3)));
}
const invitationOf = (...words) => `warren:family?p&a=${ADDRESS}&a=${ADDRESS}#${secretOf(...words)}`;
const linesOf = (text, width, quote) => text.match(RegExp(`.{1,${width - quote.length}}`, "g")).map((line) => quote + line);

function* wrappings(text) {
  for (const width of WIDTHS) for (const quote of QUOTES) yield linesOf(text, width, quote);
}

test("an invitation is found however it was wrapped, and is never text", () => {
  const line = invitationOf(0);
  const forms = [line, `<${line}>`, `${line}.`, line.replaceAll("&", "&amp;"), `http://192.168.1.1:8080/peer#${line}`];
  for (const lines of forms.flatMap((form) => [...wrappings(form)])) {
    // A field of one line has spaces in place of line breaks.
    for (const text of ["\n", "\r\n", " "].map((end) => lines.join(end))) {
      const letter = `Ada wrote: warren: come in\n${text}\nLove`;
      assert.deepEqual([loneInvitation(text), loneInvitation(letter), findInvitation(letter)], [line, undefined, line], text);
      assert.ok(refusal(text) && refusal(letter), text);
    }
  }
});

test("a pairing code is refused, and one that may be mistyped needs a confirmation", () => {
  const verdicts = (text) => [false, true].map((isConfirmed) => Boolean(pairingRefusal(text, isConfirmed)));
  assert.deepEqual(verdicts("use K7QD-M2XW-9HTF-4BNR."), [true, true]);
  for (const text of ["k7qd-m2xw-9htf-4bnr", "K7QD-M2XW-9HTF-4BNS", "KXQD-MZXW-AHTF-ABNS", "wifi: k7Qm-x2Lp-9vRt-b4Nw"]) {
    assert.deepEqual(verdicts(text), [true, false], text);
  }
  for (const text of ["well-made-home-cake", "1234-5678-9012-3456"]) assert.deepEqual(verdicts(text), [false, false], text);
});

test("an invitation is found in Markdown, quotes and escapes", () => {
  for (const line of [invitationOf(2), `warren:den?a=${ADDRESS}&a=${ADDRESS}`]) {
    for (const text of [
      `**\`${line}\`**`, `[join us](${line})!`, `[${line}](${line})`, `„${line}“,`, encodeURIComponent(line),
      line.replaceAll("&", "&#38;"), line.replaceAll("&", "\\u0026"), line.replace(/[_&-]/g, "\\$&"),
      line.replace(/[&=]/g, encodeURIComponent), line.replaceAll("A", "\u200bA"),
    ]) assert.equal(loneInvitation(text), line, text);
  }
});

test("an invitation that is written as a URL is the clean one", () => {
  for (const line of [invitationOf(3), `warren:gr%C3%B6%2F%3Fe?a=${ADDRESS}`, "warren:den"]) {
    const url = line.replace(":", "://"), encoded = encodeURIComponent(line);
    for (const text of [
      url, url.replace(/\?|$/, "/$&"), `<${url}>`, `http://pi:8080/peer#${url}`, url.replace("?p&", "?p=&"),
      encoded, encodeURIComponent(encoded), encodeURIComponent(url), encoded.replace("%3A", ":"),
    ]) assert.equal(loneInvitation(text), line, text);
  }
});

test("an invitation that is cut short leads to no public room", () => {
  for (const text of ["warren:family", "warren:fam", "warren:family?", "warren:family?p.", "warren://family/?p=", "warren:family%3Fp"]) {
    assert.throws(() => readInvitation(findInvitation(text)), /damaged/, text);
  }
});

test("a name that looks like a plainer one gets a warning", () => {
  for (const name of ["#büro", "“büro”", "bu\u0308ro", "büro."]) {
    assert.match(lookAlikeWarning(name, []), /room 'büro'/);
  }
  for (const name of ["büro", "c#", "#"]) assert.equal(lookAlikeWarning(name, []), "");
});

test("a wrapped invitation to a public room joins, and may be said", () => {
  const line = `warren:den?a=${ADDRESS}`;
  for (const lines of wrappings(line)) assert.equal(loneInvitation(lines.join("\n")), line);
  assert.equal(refusal(`come to ${line}`), undefined);
});

test("first lines are refused, and so are last lines that have the whole secret", () => {
  for (const lines of wrappings(invitationOf(1))) {
    const mark = lines.findIndex((line) => line.includes("#"));
    for (let at = 0; at <= mark; at++) assert.ok(refusal(lines.slice(at).join("\n")), lines[at]);
    for (let at = mark; at < lines.length; at++) assert.ok(refusal(lines.slice(0, at + 1).join("\n")), lines[at]);
  }
});

test("the end of a secret is nearly always recognised, and the more of the key it has, the more surely", (t) => {
  const secrets = Array.from({ length: 2000 }, (_, seed) => secretOf(seed));
  // The key of an invitation is in the 44th to 23rd letter from the end.
  for (const [letters, most] of [[16, 100], [23, 40], [44, 4], [71, 0]]) {
    const missed = secrets.filter((secret) => !refusal(`${linesOf(secret.slice(-letters), 30, "> ").join("\n")}\n\nLove, Ada`));
    t.diagnostic(`last ${letters} letters: ${missed.length} of ${secrets.length} missed`);
    assert.ok(missed.length <= most);
  }
});

test("ordinary texts and names pass", () => {
  for (const text of [
    "warren: come here", "#Awesome day to be out in the garden with all of the family and the dog and a ball and the sun",
    PEER, `/mute ${PEER}`, `/connect /ip4/192.168.1.1/tcp/4001/ws/p2p/${PEER}`, `${PEER}\n${PEER}`,
    "https://youtu.be/dQw4w9WgXcQ?si=Xk3pQ9zLm2Rt7VbN", "https://example.org/guide#A-rather-long-heading",
    "ade20ac5f1b2c3d4e5f60718293a4b5c6d7e8f90", "123e4567-e89b-12d3-a456-426614174000", "WarrenFamilyChat2026",
    "getElementsByTagName", "Donaudampfschifffahrtsgesellschaft Wien", "living-room-sensors-2", "IMG_20261225_WA0001.jpg",
    `"${secretOf(2).slice(-30)}"`, "the code is Xk3pQ9zLm2Rt7VbN",
  ]) assert.deepEqual([refusal(text), findInvitation(text)], [undefined, undefined], text);
});

test("names that look like that of a private room get a warning", () => {
  const warns = (name) => lookAlikeWarning(name, ["attic", "family"]).includes("'family'");
  assert.deepEqual(["Family", "fаmily", "fami1y", "farnily", "family.", "families", "lobby"].map(warns), [true, true, true, true, true, false, false]);
});

/** A visit of the page to a storage that takes so many characters. */
function visit(items, room = Infinity) {
  const storage = {
    getItem: (name) => items[name] ?? null,
    removeItem: (name) => delete items[name],
    setItem(name, value) {
      if (Object.values({ ...items, [name]: value }).join("").length > room) throw new Error("full");
      items[name] = value;
    },
  };
  const store = new Store(() => storage), client = new Client(store.secret, () => {});
  store.load((state) => client.restore(state));
  return { store, client, save: () => store.save(client.save(Date.now())) };
}

function storageWithFamily() {
  const items = {}, { client, save } = visit(items);
  client.join(invitationOf(3, Math.floor(Date.now() / 1000)));
  save();
  return items;
}

test("the state of 0.2, which names no version, opens", () => {
  const items = storageWithFamily(), { nick, rooms, book } = JSON.parse(items["warren.state"]);
  const { store, client } = visit({ ...items, "warren.state": JSON.stringify({ nick, rooms, book, accepted: [], isNew: false }) });
  assert.deepEqual([store.problem, Boolean(client.rooms.get("family").access)], [undefined, true]);
});

test("a damaged key or state is never overwritten, and makes no room public", () => {
  const good = storageWithFamily(), state = good["warren.state"];
  const cuts = Array.from(state, (_, at) => state.slice(0, at));
  const states = [...cuts, undefined, "null", "{}", "[]", state.replace(/"secrets":\[.*?\]/, '"secrets":[]'), state.replace('["A', '["B')];
  const damages = [...states.map((text) => ({ "warren.state": text })), ...["", '"short"'].map((text) => ({ "warren.key": text }))];
  for (const damage of damages) {
    const before = { ...good, ...damage }, items = { ...before }, { store, client, save } = visit(items);
    save();
    assert.deepEqual([store.unreadable, items], ["damaged", before]);
    assert.ok([...client.rooms.values()].every(({ access }) => access));
    store.setAside();
    save();
    assert.ok(Object.values(before).every((text) => text === undefined || Object.values(items).includes(text)));
    assert.equal(visit(items).store.problem, undefined);
  }
});

test("damaged data stays in place while there is no room for its copy", () => {
  const before = { ...storageWithFamily(), "warren.state": "{" }, items = { ...before }, { store, save } = visit(items, 50);
  assert.throws(() => store.setAside(), /no room/);
  save();
  assert.deepEqual(items, before);
});

test("a storage that is nearly full keeps the keys without the chat", () => {
  const items = {}, { store } = visit(items, 5000), room = { name: "family", secrets: ["key"] };
  store.save({ rooms: [{ ...room, messages: ["x".repeat(5000)] }] });
  assert.deepEqual([store.problem, JSON.parse(items["warren.state"]).rooms], [undefined, [{ ...room, messages: [] }]]);
});

test("a browser that forbids storage is reported", (t) => {
  t.mock.method(console, "debug", () => {});
  const store = new Store(() => assert.fail("forbidden"));
  store.save({ rooms: [] });
  assert.match(store.problem, /does not let the page save/);
});

test("the name of a private room is remembered after the room is left", () => {
  const items = storageWithFamily(), { client, save } = visit(items);
  client.leave(client.rooms.get("family"));
  save();
  assert.deepEqual(visit(items).client.leftPrivate, ["family"]);
});

test("a cut invitation leads into no public room beside a private one", () => {
  const { client } = visit(storageWithFamily());
  assert.throws(() => client.join("warren:cell"), /copy the whole line/);
  assert.deepEqual([...client.rooms.keys()], ["family"]);
});
