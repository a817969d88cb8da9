// The list of rooms, the head of the one in sight, and which part of the page is shown.
import { $, button, complain, el, fill, icon, list, press, reveal, sentence, stored, write } from "./dom.js";
import { summary } from "./messages.js";
import { avatar, givenName, label, short, titleOf, withKind } from "./names.js";
import { go, place } from "./place.js";
import { lookAlikeWarning } from "./privacy.js";
import { app, can, emit, look, on, rooms } from "./state.js";

/** @import { Room } from "./state.js" */

let hasLooked = false;

/**
 * Shows a part of the page. A wide window shows the rooms and the members beside the conversation.
 * @param {string} name
 * @param {string} [detail] What the view opens. It finds that in `place.detail` at each event `view`, also after Back or a reload.
 */
export const view = (name, detail = "") => go({ view: name, detail });

/** What is a view of its own in a narrow window stands beside the conversation in a wide one. */
function fitView() {
  if (/rooms|side/.test(place.view) && $("log").clientHeight) go({ view: "talk" }, true);
}

/** On a touch screen the keyboard would cover the conversation. */
const focusField = () => matchMedia("(pointer: coarse)").matches || $("text").focus();

/** @param {string} name */
function show(name) {
  const before = app.room;
  app.room = rooms.get(name);
  if (app.room === before) return;
  if (app.room && !app.room.peer) stored("room " + app.backend.kind, name);
  complain("nick");
  if (app.room) emit("showing", { room: app.room });
  // Members get their colours before authors who are gone.
  emit("members");
  emit("shown", { before });
  emit("draw");
}

/**
 * Shows a room, ready to type.
 * @param {string} name
 */
export function enter(name) {
  go({ view: "talk", detail: "", room: name }, !app.room && place.view === "talk");
  focusField();
}

/** @param {Room} room */
const emblem = ({ peer, kind }) => (peer ? avatar(peer) : el("i.avatar." + kind, icon(kind)));

/** @param {Room} room */
function rowOf(room) {
  const { name, kind, unread, items, peer } = room;
  const latest = items.findLast((item) => item.messageId);
  const preview = el("span.soft.latest", { ariaHidden: "true" });
  preview.dataset.text = latest ? `${latest.isOwn ? "You" : label(latest)}: ${summary(latest)}` : "";
  return button(name, () => enter(name), { ariaCurrent: room === app.room ? "true" : null },
    el(peer ? "bdi.peer" : "bdi", titleOf(room)), !peer && " ", !peer && el("span.kind." + kind, kind),
    emblem(room), preview, unread && el("span.badge", unread, el("span.vh", " unread")));
}

function drawList() {
  const { room, me, nearby = [] } = app;
  const unread = [...rooms.values()].reduce((sum, room) => sum + room.unread, 0);
  list("roomlist", [...rooms.values()].map(rowOf), "Not in any room.");
  list("nearlist", nearby.map((value) => el("button", value, { value })));
  write("all", String(unread));
  document.title = (unread ? `(${unread}) ` : "") + (room ? `${titleOf(room)} (${room.kind}) · warren` : "warren");
  if (document.activeElement !== $("nick") && !$("nick-error").textContent) $("nick").value = givenName(room) || me.nick || "";
  const mayNotify = isSecureContext && window.Notification?.permission === "default";
  reveal({ all: unread, nearby: nearby.length, welcome: me.unnamed && !room?.named?.has(me.peerId), notify: mayNotify });
}

function drawHead() {
  const { room } = app;
  const { name = "", kind = "", peer, members = [], isOwner, leafCount } = room || {};
  const privateNames = [...rooms.values()].filter(({ kind }) => kind === "private").map(({ name }) => name);
  const company = members.length && "with " + [...new Set(members.slice(0, 20).map(label))].join(", ");
  const online = [leafCount, company].filter(Boolean).join(" · ") || "nobody else is online";
  const others = app.isLinked ? online : "not connected";
  const readers = kind === "public" ? "Anybody can read this" : "Members only";
  $("talk").dataset.kind = kind;
  $("kind").className = "kind " + kind;
  fill("emblem", [room && emblem(room)]);
  write("h-talk", room ? titleOf(room) : "No room");
  write("kind", peer ? "" : kind);
  const about = peer ? `only you and ${short(peer.peerId)} read this` : `${readers} · ${others}`;
  write("with", room ? about : "Join one to talk.");
  write("text-label", ($("text").placeholder = room ? "Message to " + withKind(room) : "Message"));
  write("twin", kind === "public" ? lookAlikeWarning(name, privateNames) : "");
  write("held", room?.roster?.trouble ? sentence(room.roster.trouble) : "");
  reveal({ invite: can("invite") && (kind === "public" || isOwner), leave: room && !peer, attach: room });
}

for (const node of document.querySelectorAll("button")) {
  const { to } = node.dataset;
  if (to) node.onclick = () => view(to);
}
addEventListener("resize", fitView);
// Following the link would add an entry to the history.
Object(document.querySelector(".skip")).onclick = (/** @type {Event} */ event) => {
  event.preventDefault();
  $("text").focus();
};
press("notify", () => Notification.requestPermission().then(look));
on("show", async ({ room }) => {
  await look();
  enter(room);
});
on("place", () => {
  // The user may have left the room of an earlier entry.
  if (!rooms.has(place.room) && app.room && rooms.has(app.room.name)) return go({ room: app.room.name }, true);
  document.body.dataset.view = place.view;
  for (const tab of $("views").children) tab.ariaCurrent = tab.dataset.to === place.view ? "true" : null;
  emit("view");
  show(place.room);
  fitView();
});
on("looked", () => {
  if (app.room && rooms.get(app.room.name) === app.room) return;
  const isFirst = !app.room;
  // Where the node does not default to the lobby, only the user opens it.
  const lobby = app.me.needsRoom && app.me.rooms[0];
  const others = [stored("room " + app.backend.kind), ...rooms.keys()].filter((name) => name !== lobby);
  const room = [place.room, ...others].find((name) => rooms.has(name || "")) || "";
  if (isFirst && !room && hasLooked) return;
  hasLooked = true;
  go({ room }, true);
  if (isFirst && room && document.activeElement === document.body) focusField();
});
on("draw", () => {
  drawList();
  drawHead();
});
