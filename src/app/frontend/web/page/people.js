// The members of the room in sight. In a private room that is its roster, with absent devices and open invitations.
import { $, button, dated, el, fill, list, reveal, write } from "./dom.js";
import { card, label } from "./names.js";
import { app, emit, on, redraw, rooms } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Room } from "./state.js" */

/** Members that are listed. */
const SHOWN = 512;
/** Leaves that are listed among the members. A larger fleet is only in the table of devices. */
const LEAVES_SHOWN = 16;
/** Ms for which a typing mark is shown. */
const TYPING = 6000;
/** @type {Intl.DateTimeFormatOptions} The end of an invitation has its year, since it may be years ahead. */
const END = { dateStyle: "medium", timeStyle: "short" };

/** @param {Fields} peer */
export const isMuted = ({ peerId }) => app.muted.some((other) => other.peerId === peerId);

/**
 * What the node's commands call a holder of rights.
 * @param {Fields} holder
 */
export const keyOf = ({ peerId, room }) => peerId || "room " + room;

/**
 * Opens the dialog with the actions for a peer.
 * @param {Fields} peer
 * @param {Room} [room]
 */
export function openPerson(peer, room) {
  fill("person-name", card(peer, peer.peerId || "Its members", room));
  emit("person", { peer, room });
  $("person").showModal();
}

/**
 * @param {Fields} peer
 * @param {string} about
 * @param {Room} [room]
 */
export function rowOf(peer, about, room) {
  const className = "card" + (/^(online|typing)/.test(about) ? " online" : "");
  return button(keyOf(peer) + room?.name, () => openPerson(peer, room), { className }, ...card(peer, about, room));
}

/** @param {Fields} invitation */
const invitationOf = ({ role, name, expiresMs, once, invitationId }) => el("div.card", el("span.lines",
  el("bdi", name || "Whoever has it"), " ", el("span.soft", role, expiresMs && ", until " + new Date(expiresMs).toLocaleString([], END),
    once && ", once", invitationId && ", ID " + invitationId)),
invitationId && app.room?.isOwner && button(invitationId, () => emit("revoke", { invitation: invitationId, room: app.room?.name }), "Revoke"));

function drawMembers() {
  const { room, me } = app;
  const { devices, invitations = [], recoveryKey, recoveryKeyUnverified } = room?.roster || {};
  list("invitations", invitations.map(invitationOf));
  write("recovery-key", (recoveryKeyUnverified ? "A key that is not verified" : "The recovery code") + " can also read this room.");
  reveal({ invited: invitations.length, "recovery-key": recoveryKey });
  if (!room) return list("members", []);
  const typing = [...room.typing].filter(([, untilMs]) => untilMs > Date.now()).map(([peerId]) => peerId);
  const online = room.members.slice(0, SHOWN).map((peer) => ({ ...peer, online: true }));
  // A roster has an order of its own, in which a person's devices are together.
  const { leaves = [] } = room;
  const roster = leaves.length > LEAVES_SHOWN ? devices.filter(({ role }) => role !== "leaf") : devices;
  const seen = room.peer ? [room.peer] : roster || [...online, ...room.known.values()];
  const peers = new Map();
  for (const peer of [...seen, ...online]) peers.set(peer.peerId, { ...peers.get(peer.peerId), ...peer, room: room.name });
  peers.delete(me.peerId);
  const stateOf = (peer) => isMuted(peer) ? "muted" : !app.isLinked ? "" : typing.includes(peer.peerId) ? "typing …"
    : peer.online ? "online" : room.peer ? "" : "away";
  const aboutOf = (peer) => [
    stateOf(peer), peer.role !== "member" && peer.role, !peer.online && peer.lastSeenMs && "last seen " + dated(peer.lastSeenMs),
  ].filter(Boolean).join(", ");
  const self = el("div.card.online", ...card({ ...me, room: room.name }, room.isOwner ? "you, owner" : "you", room));
  list("members", [self, ...[...peers.values()].map((peer) => rowOf(peer, aboutOf(peer), room))]);
  write("count", room.peer || !app.isLinked ? "" : `${room.members.length + 1 + leaves.filter(({ online }) => online).length} online`);
  const names = typing.slice(0, 3).map((peerId) => label(peers.get(peerId) || {}));
  write("typing", names.length ? `${names.join(", ")} ${names[1] ? "are" : "is"} typing …` : "");
}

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
on("members draw", drawMembers);
