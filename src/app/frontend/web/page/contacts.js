// Contacts and muted peers, and what the user can do about them and about members. Only the node's page has this part.
import { $, button, complain, el, fill, iconButton, isSure, list, reveal, submit } from "./dom.js";
import { noteBrowsers, talkWith } from "./direct.js";
import { chooseFile } from "./files.js";
import { tell } from "./messages.js";
import { removals } from "./owning.js";
import { isMuted, keyOf, rowOf } from "./people.js";
import { enter } from "./rooms.js";
import { app, ask, emit, look, on, want } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Room } from "./state.js" */

/** @type {Fields[]} Contacts, and other peers and rooms that have rights. */
let holders = [];
/** @type {{peer: Fields, room?: Room}} Whom the dialog is about, and in which room. */
let chosen = { peer: {} };

/**
 * Shuts a device out of this node. An incomplete removal has notes too, on what it has ended.
 * @param {string} peerId
 */
async function shutOut(peerId) {
  const question = "Remove this device from the node? It leaves the rooms that the node owns, and gets nothing here any more.";
  if (!(await isSure(question, "Remove"))) return;
  const { why, notes = [] } = await ask("remove", { peerId });
  for (const note of notes) tell(note);
  if (why) tell(why);
  look();
}

function drawPerson() {
  const { peer, room } = chosen;
  const { peerId } = peer;
  const isBrowser = app.browsers.has(peerId);
  const holder = holders.find((other) => keyOf(other) === keyOf(peer));
  const { name, rights = [], configured = [], expiring = [], expired = [] } = holder || {};
  const choice = (text, act, className = "") => button(text + keyOf(peer) + room?.name, () => {
    $("person").close();
    return act();
  }, text, { className });
  const forget = async () => await isSure(`Remove the contact ${name}? Its permissions end at once.`, "Remove")
    && want("contacts", { action: "remove", peer: peerId });
  const muting = isMuted(peer) ? "Unmute" : "Mute";
  fill("choices", [
    // A browser takes neither direct messages nor files.
    peerId && !isBrowser && app.hasMail && choice("Write a message", () => enter(talkWith(peer).name)),
    peerId && !isBrowser && choice("Send a file", () => chooseFile(peerId)),
    peerId && choice(muting, () => want(muting.toLowerCase(), { peerId })),
    ...(room?.isOwner ? removals(peer, room) : []).map(([text, act]) => choice(text, act, "danger")),
    name && app.mayGrant && choice("Remove contact", forget, "danger"),
    peerId && app.mayGrant && choice("Shut out of this node", () => shutOut(peerId), "danger"),
  ]);
  const withdraw = (right) =>
    iconButton("close", () => want("disallow", { peer: keyOf(chosen.peer), rights: right }), "Withdraw: " + right);
  const withEnd = (right) => {
    const left = expiring.find((other) => other.right === right)?.secondsLeft;
    return left === undefined ? right : `${right} (until ${new Date(Date.now() + left * 1000).toLocaleString()})`;
  };
  list("rights", [
    ...rights.map((right) => el("div.row", el("span.lines", withEnd(right)), app.mayGrant && withdraw(right))),
    ...configured.map((right) => el("div", right, " (by the configuration)")),
    ...expired.map((right) => el("div", right, " (expired)")),
  ], "Nothing but to write and to offer files.");
  reveal({ holder, allowing: app.mayGrant });
}

function drawContacts() {
  list("contacts", holders.map((holder) => {
    const { peerId, name, room, connected, rights, configured } = holder;
    const about = [room ? "room" : connected ? "online" : "away", ...rights, ...configured];
    return rowOf({ peerId, room, nick: name || room }, about.join(" · "));
  }), "No contacts yet. Pair with a machine to make one.");
  list("muted", app.muted.map((peer) => rowOf(peer, "muted")), "Nobody is muted.");
  reveal({ pair: app.mayGrant, ungranted: !app.mayGrant });
}

submit("allowing", "right", (rights) => want("allow", { peer: keyOf(chosen.peer), rights }));
on("person", async ({ peer, room }) => {
  chosen = { peer, room };
  complain("right");
  drawPerson();
  noteBrowsers((await ask("peers")).peers);
  drawPerson();
});
on("looked", async () => {
  const answers = await Promise.all([ask("contacts"), ask("muted")]);
  holders = answers[0].peers || [];
  app.contacts = holders.map(({ peerId, name }) => ({ peerId, nick: name }));
  app.muted = answers[1].muted || [];
  drawContacts();
  emit("members");
  if ($("person").open) drawPerson();
});
