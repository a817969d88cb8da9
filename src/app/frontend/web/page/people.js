// Members, contacts and muted peers, and what the user can do about each of them.
import { $, button, complain, el, fill, iconButton, isSure, list, reveal, submit, write } from "./dom.js";
import { chooseFile } from "./files.js";
import { talkWith, tell } from "./messages.js";
import { card, label } from "./names.js";
import { enter } from "./rooms.js";
import { app, ask, can, look, on, redraw, rooms, want } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Room } from "./state.js" */

/** Members that are listed. */
const SHOWN = 512;
/** Ms for which a typing mark is shown. */
const TYPING = 6000;

/** @type {Fields[]} Contacts, and other peers and rooms that have rights. */
let holders = [];
/** @type {Fields[]} */
let muted = [];
/** @type {Set<string>} Peer ID and room of those whom this page has removed. */
const removed = new Set();
/** @type {{peer: Fields, room?: Room, isBrowser?: boolean}} Whom the dialog is about, and in which room. */
let chosen = { peer: {} };

/** @param {Fields} peer */
const isMuted = ({ peerId }) => muted.some((other) => other.peerId === peerId);

/**
 * What the node's commands call a holder of rights.
 * @param {Fields} holder
 */
const keyOf = ({ peerId, room }) => peerId || "room " + room;

/**
 * @param {Fields} peer
 * @param {string} about
 * @param {Room} [room]
 */
function rowOf(peer, about, room) {
  const open = async () => {
    chosen = { peer, room };
    complain("right");
    drawPerson();
    $("person").showModal();
    const { peers = [] } = await ask("peers");
    const isBrowser = peers.some(({ peerId, agent }) => peerId === peer.peerId && agent?.startsWith("warren-page/"));
    if (!isBrowser || chosen.peer !== peer) return;
    chosen.isBrowser = true;
    drawPerson();
  };
  const className = "card" + (/^(online|typing)/.test(about) ? " online" : "");
  return button(keyOf(peer) + room?.name, open, { className }, ...card(peer, about, room));
}

function drawMembers() {
  const { room, me } = app;
  if (!room) return list("members", []);
  const typing = [...room.typing].filter(([, untilMs]) => untilMs > Date.now()).map(([peerId]) => peerId);
  const online = new Map(room.members.slice(0, SHOWN).map((peer) => [peer.peerId, peer]));
  const seen = room.peer ? [[room.peer.peerId, room.peer]] : [...room.known];
  const away = seen.filter(([peerId]) => !online.has(peerId) && !removed.has(peerId + room.name));
  const everybody = [...online.values(), ...away.map(([, peer]) => peer)];
  const stateOf = (peer) => isMuted(peer) ? "muted" : typing.includes(peer.peerId) ? "typing …"
    : online.has(peer.peerId) ? "online" : room.peer ? "" : "away";
  const self = el("div.card.online", ...card(me, room.isOwner ? "you, owner" : "you", room));
  list("members", [self, ...everybody.map((peer) => rowOf(peer, stateOf(peer), room))]);
  write("count", room.peer ? "" : `${room.members.length + 1} online`);
  const names = typing.slice(0, 3).map((peerId) => label(everybody.find((peer) => peer.peerId === peerId) || {}));
  write("typing", names.length ? `${names.join(", ")} ${names[1] ? "are" : "is"} typing …` : "");
}

/**
 * @param {Fields} peer
 * @param {Room} room
 */
async function remove(peer, room) {
  const name = label(peer);
  const question = `Remove ${name} from ${room.name}? They can read nothing new, and their invitation ends.`;
  if (!(await isSure(question, "Remove"))) return;
  return want("remove", { peerId: peer.peerId, room: room.name }, async ({ others = [] }) => {
    const stay = others.map((other) => label(room.known.get(other) || { peerId: other })).join(", ");
    tell(`${name} was removed${stay && ". These came by the same invitation, and stay: " + stay}`, room);
    removed.add(peer.peerId + room.name);
    look();
  });
}

function drawPerson() {
  const { peer, room, isBrowser } = chosen;
  const { peerId } = peer;
  const holder = holders.find((other) => keyOf(other) === keyOf(peer));
  const { name, rights = [], configured = [] } = holder || {};
  const choice = (text, act, className = "") => button(text + keyOf(peer) + room?.name, () => {
    $("person").close();
    return act();
  }, text, { className });
  const forget = async () => await isSure(`Remove the contact ${name}? Its rights end at once.`, "Remove")
    && want("contacts", { action: "remove", peer: peerId });
  const muting = isMuted(peer) ? "Unmute" : "Mute";
  fill("person-name", card(peer, peerId || "Its members"));
  fill("choices", [
    // A browser takes neither direct messages nor files.
    peerId && !isBrowser && app.hasMail && choice("Write a message", () => enter(talkWith(peer).name)),
    peerId && !isBrowser && can("send_copy") && choice("Send a file", () => chooseFile(peerId)),
    peerId && can("mute") && choice(muting, () => want(muting.toLowerCase(), { peerId })),
    room?.isOwner && choice("Remove from room", () => remove(peer, room), "danger"),
    name && app.mayGrant && choice("Remove contact", forget, "danger"),
  ]);
  const withdraw = (right) =>
    iconButton("close", () => want("disallow", { peer: keyOf(chosen.peer), rights: right }), "Withdraw: " + right);
  list("rights", [
    ...rights.map((right) => el("div.row", el("span.lines", right), app.mayGrant && withdraw(right))),
    ...configured.map((right) => el("div", right, " (by the configuration)")),
  ], "Nothing but to write and to offer files.");
  reveal({ holder, allowing: app.mayGrant });
}

function drawContacts() {
  list("contacts", holders.map((holder) => {
    const { peerId, name, room, connected, rights, configured } = holder;
    const about = [room ? "room" : connected ? "online" : "away", ...rights, ...configured];
    return rowOf({ peerId, room, nick: name || room }, about.join(" · "));
  }), "No contacts yet. Pair with a machine to make one.");
  list("muted", muted.map((peer) => rowOf(peer, "muted")), "Nobody is muted.");
  reveal({ pair: app.mayGrant, ungranted: !app.mayGrant });
}

submit("allowing", "right", (rights) => want("allow", { peer: keyOf(chosen.peer), rights }));
on("typing room_typing", (event) => {
  const { typing } = rooms.get(event.room ?? "@ " + event.peerId) || {};
  if (!typing || typing.size >= SHOWN) return;
  typing.set(event.peerId, Date.now() + TYPING);
  redraw();
  setTimeout(() => {
    if (Number(typing.get(event.peerId)) <= Date.now()) typing.delete(event.peerId);
    redraw();
  }, TYPING + 50);
});
on("looked", async () => {
  const answers = await Promise.all([ask("contacts"), ask("muted")]);
  holders = answers[0].peers || [];
  muted = answers[1].muted || [];
  drawContacts();
  drawMembers();
  if ($("person").open) drawPerson();
});
on("members draw", drawMembers);
