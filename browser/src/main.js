// The life of the page: what the browser keeps, which tab is the peer, and when it rests.
import { ensure, hex, random } from "./bytes.js";
import { Client } from "./client.js";
import { hash } from "./keys.js";
import * as limits from "./limits.js";
import { nearness } from "./net/address.js";
import { NAMED } from "./net/book.js";
import { bindControls, offerLink } from "./page/controls.js";
import { $, sentence, setText } from "./page/dom.js";
import { View } from "./page/view.js";
import { readInvitation } from "./rooms/invitation.js";
import { Store } from "./storage.js";

const TAB = "warren.tab";

const config = JSON.parse($("config")?.textContent ?? "{}");
const store = new Store(() => localStorage);
const client = new Client(store.secret, onChange);
const view = new View(client);
let isUnsaved = false, roomNames = "";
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
  // The user learns at once if a room that was just joined cannot be saved.
  queueMicrotask(() => String([...client.rooms.keys()]) === roomNames || save());
  view.drawSoon();
}

function save() {
  if (view.isReplaced) return;
  isUnsaved = false;
  roomNames = String([...client.rooms.keys()]);
  store.save({ ...client.save(Date.now()), current: view.room?.name, accepted: accepted.slice(-limits.ROOMS), isNew });
  $("storage").hidden = !store.problem;
  $("aside").hidden = store.unreadable !== "damaged";
  setText("problem", store.problem ? `${store.problem}.` : "");
}

function setAside() {
  if (view.isReplaced) return;
  try {
    store.setAside();
    save();
  } catch (error) {
    view.warn(sentence(error));
  }
}

function join(line) {
  try {
    view.show(client.join(line));
    return true;
  } catch (error) {
    view.warn(sentence(error));
  }
}

// The host that served the page is tried first. If it is not this machine, its loopback addresses are of no use.
function learnAddresses(addrs) {
  const served = addrs.filter((addr) => addr.split("/")[2] === location.hostname);
  const reachable = addrs.filter((addr) => !served.length || nearness(addr) <= nearness(served[0]));
  client.swarm.book.learn([...served, ...reachable], NAMED);
}

function tick() {
  const now = Date.now(), rooms = [...client.rooms.values()];
  if (!document.hidden) {
    lookedAt = now;
    client.swarm.check(now);
  }
  // A first visit begins in the first room of the node.
  isNew &&= !rooms.length && !store.problem;
  if (isNew && client.nearby().length) join(client.nearby()[0]);
  client.poll(now);
  if (isUnsaved) save();
  // A plain room has no history from which the page could catch up.
  if (now - lookedAt >= limits.REST_AFTER && !rooms.some((room) => room.isPlain)) rest();
}

function rest() {
  clearInterval(ticker);
  client.swarm.stop();
  save();
}

function wake() {
  if (view.isReplaced) return;
  clearInterval(ticker);
  ticker = setInterval(tick, limits.TICK);
  client.wake();
}

view.show(client.rooms.get(saved?.current));
const mark = hex(hash(JSON.stringify(config))), isRevisit = accepted.includes(mark);
if (isRevisit) view.show(client.rooms.get(readInvitation(config.invitation).name));
else if (config.invitation && join(config.invitation)) accepted.push(mark);
// A file that was opened before names older certificates than the address book.
if (!isRevisit || !client.swarm.book.size) learnAddresses(config.addrs ?? []);
offerLink(view, join);
bindControls(client, view, wake);
$("aside").onclick = setAside;
save();

// One key is one peer: the latest tab takes over.
store.write(TAB, hex(random(8)));
addEventListener("storage", ({ key }) => {
  if (key !== TAB) return;
  view.isReplaced = true;
  rest();
  view.drawSoon();
});
addEventListener("hashchange", () => offerLink(view, join));
addEventListener("online", wake);
addEventListener("pagehide", () => {
  for (const room of client.rooms.values()) room.sayGoodbye();
  save();
});
document.addEventListener("freeze", rest);
document.addEventListener("resume", wake);
document.addEventListener("visibilitychange", () => (document.hidden ? save() : wake()));
wake();
