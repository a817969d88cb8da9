// The life of the page: what the browser keeps, which tab is the peer, and when it rests.
import { start } from "../../src/app/frontend/web/page/app.js";
import { sentence } from "../../src/app/frontend/web/page/dom.js";
import { forgetHash, place } from "../../src/app/frontend/web/page/place.js";
import { findInvitation } from "../../src/app/frontend/web/page/privacy.js";
import { ensure, hex, random } from "./bytes.js";
import { Client } from "./client.js";
import { Backend } from "./face/backend.js";
import { showOffer } from "./face/invited.js";
import { Offer } from "./face/offer.js";
import { hash } from "./keys.js";
import * as limits from "./limits.js";
import { Site } from "./net/site.js";
import { isInvitation, readInvitation } from "./rooms/invitation.js";
import { Store } from "./storage.js";
import { debug } from "./tasks.js";

const TAB = "warren.tab";

const configText = document.getElementById("config")?.textContent ?? "{}", config = JSON.parse(configText);
const store = new Store(() => localStorage);
const client = new Client(store.secret, onChange);
const site = new Site(client.swarm.book, location);
const backend = new Backend(client, () => (backend.isReplaced ? location.reload() : wake()));
let isUnsaved = false, savedRooms = "", toldProblem;
const saved = store.load((state) => client.restore(state));
/** Hashes of the files whose invitations were accepted: a room that the user has left stays left. */
const accepted = saved?.accepted ?? [];
let isNew = saved?.isNew ?? !store.problem, lookedAt = Date.now(), ticker;

client.checkPublic = (name) => {
  const unknown = `this page cannot tell whether '${name}' was a private room`;
  ensure(!store.unreadable, `not joined: ${unknown}, because it cannot read what this browser has kept; see the warning above the messages`);
  const question = `This browser does not let the page save, so ${unknown}. Join the public room '${name}', which anybody can read?`;
  ensure(!store.problem || confirm(question), "not joined; a private room needs its invitation");
};

function onChange() {
  isUnsaved = true;
  // The user learns at once if a room that was just joined cannot be saved, and no crash makes the page forget a removal or a line.
  queueMicrotask(() => roomsNow() === savedRooms || save());
  backend.reportSoon();
}

function roomsNow() {
  return String([client.outboxChanges, [...client.rooms].map(([name, { access }]) => [name, access?.changes])]);
}

function save() {
  if (backend.isReplaced) return;
  isUnsaved = false;
  savedRooms = roomsNow();
  store.save({ ...client.save(Date.now()), accepted: accepted.slice(-limits.ROOMS), isNew });
  if (store.problem !== toldProblem) tellProblem();
}

function tellProblem() {
  if (toldProblem) backend.withdraw(`${toldProblem}.`);
  toldProblem = store.problem;
  const text = `${store.problem}.`;
  if (store.unreadable === "damaged") backend.emit({ event: "question", text, yes: "Set it aside", answer: setAside });
  else if (store.problem) backend.warn(text);
}

function setAside(isYes) {
  if (!isYes || backend.isReplaced || store.unreadable !== "damaged") return;
  try {
    store.setAside();
    save();
  } catch (error) {
    backend.warn(`Not set aside: ${error.message}.`);
    queueMicrotask(tellProblem);
  }
}

/** Takes an invitation from behind the page's address. */
function offerLink() {
  const line = findInvitation(location.hash.slice(1)) ?? location.hash.slice(1);
  // A site that frames the page could steer the click.
  if (!isInvitation(line) || top !== self) return forgetHash();
  isNew = false;
  // Until the user has answered, a reload must bring the invitation back.
  const onEnd = (room) => {
    forgetHash();
    if (room) backend.emit({ event: "show", room });
  };
  try {
    const offer = new Offer(client, line);
    if (offer.isUsed) onEnd(offer.room);
    else showOffer(offer, onEnd);
  } catch (error) {
    onEnd("");
    backend.warn(sentence(error.message));
  }
}

function tick() {
  const now = Date.now(), rooms = [...client.rooms.values()];
  if (!document.hidden) {
    lookedAt = now;
    client.check(now);
  }
  // A first visit begins in the first room of the node, unless it was meant for the room of an invitation.
  isNew &&= !rooms.length && !config.invitation && !store.problem;
  if (isNew && client.nearby().length) backend.enter(client.nearby()[0]);
  client.poll(now);
  site.poll(now);
  if (rooms.some((room) => !room.topic)) backend.reportSoon();
  if (isUnsaved) save();
  // A plain room has no history from which the page could catch up, and a resting page shows no notifications.
  const mustStay = rooms.some((room) => room.isPlain) || client.bodies.isSending || window.Notification?.permission === "granted";
  if (now - lookedAt >= limits.REST_AFTER && !mustStay) rest();
}

function rest() {
  clearInterval(ticker);
  client.swarm.stop();
  backend.reportSoon();
  save();
}

function wake() {
  if (backend.isReplaced) return;
  clearInterval(ticker);
  ticker = setInterval(tick, limits.TICK);
  client.wake();
}

client.swarm.wake();
start(backend);
const mark = hex(hash(JSON.stringify(config))), isRevisit = accepted.includes(mark);
// 0.2 kept the room in sight with its state.
const named = isRevisit ? readInvitation(config.invitation).name : saved?.current;
if (client.rooms.has(named) && !place.room) backend.emit({ event: "show", room: named });
if (!isRevisit && config.invitation && backend.enter(config.invitation)) accepted.push(mark);
// A file that was opened before names older certificates than the address book.
if (!isRevisit || !client.swarm.book.size) site.learn(config.addrs ?? []);
const isCached = location.protocol !== "file:" && !Object(performance.getEntriesByType("navigation")[0]).transferSize;
// The policy has the hashes of the page's code.
const policy = document.querySelector("[http-equiv]")?.getAttribute("content") ?? "";
if (isCached && !config.invitation) site.refresh([policy, configText]).then(() => client.poll(Date.now()), debug);
offerLink();
save();

// One key is one peer: the latest tab takes over.
store.write(TAB, hex(random(8)));
addEventListener("storage", ({ key }) => {
  if (key !== TAB) return;
  backend.isReplaced = true;
  document.getElementById("arrival")?.remove();
  rest();
});
addEventListener("hashchange", offerLink);
addEventListener("online", wake);
// Waking checks each connection, and so finds the dead ones at once.
addEventListener("offline", () => client.swarm.isRunning && wake());
addEventListener("pagehide", () => {
  for (const room of client.rooms.values()) room.sayGoodbye();
  save();
});
document.addEventListener("freeze", rest);
document.addEventListener("resume", wake);
document.addEventListener("visibilitychange", () => (document.hidden ? save() : wake()));
wake();
