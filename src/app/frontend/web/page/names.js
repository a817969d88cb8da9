// How peers are named and coloured, so that nobody passes for another.
import { el } from "./dom.js";
import { PEER_ID, lookOf } from "./privacy.js";
import { app, rooms } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Room } from "./state.js" */

/** Nicknames that are compared with each other, and colours that a room remembers. */
const NAMES = 4096;
/** Degrees between hues that are told apart at a glance. */
const APART = 80;

/** @type {Map<string, Set<string>>} How a nickname looks, and the peers that have used it. */
const faces = new Map();

/** @param {string} [peer] */
export const short = (peer) => (peer ? "…" + peer.slice(-6) : "unsigned");

/**
 * A nickname without invisible characters, and without the sign before a peer ID.
 * @param {string} [nick]
 */
export const visible = (nick) => (nick || "").replace(/[\p{DI}\u2800…⋯‥]/gu, "").trim();

/**
 * Whether a nickname looks like that of another peer, or ends like a peer ID. Marks earlier lines, too.
 * @param {string} peer
 * @param {string} nick
 */
function isTwin(peer, nick) {
  const face = lookOf(visible(nick));
  if (/\(\W*\w{6}\)$/.test(nick)) return true;
  const users = faces.get(face) || new Set();
  if (!users.has(peer) && faces.size < NAMES && users.size < 9) {
    faces.set(face, users.add(peer));
    for (const id of users.size === 2 ? document.getElementsByTagName("small") : []) {
      if (id.dataset.face === face) id.hidden = false;
    }
  }
  return users.size > 1 || !users.has(peer);
}

/**
 * A peer under the name that the roster of its `room` gives it, which counts only there. `person` is set if there is one.
 * @param {Fields} peer
 * @returns {Fields}
 */
export function listed({ peerId, nick, nickTaken, room }) {
  const { named, faces } = rooms.get(room) || {};
  const { name, person, role, nick: leafName } = named?.get(peerId) || {};
  // The roster has a leaf's group as its person, but each leaf speaks for itself.
  if (role === "leaf") return { peerId, nick: leafName, name, person: name };
  if (person) return { peerId, nick: person, name, person };
  return { peerId, nick, nickTaken: nickTaken || (nick && faces?.has(lookOf(visible(nick).split("/")[0]))) };
}

/**
 * A name as text, with the end of the peer ID if it looks like another one.
 * @param {Fields} peer
 */
export function label(peer) {
  const { peerId, nick, nickTaken, person } = listed(peer);
  const name = visible(nick);
  if (name && nickTaken) return `another ${name} (${short(peerId)})`;
  return !name ? short(peerId) : isTwin(peerId, nick) && !person ? `${name} (${short(peerId)})` : name;
}

/**
 * The same, with the device if the roster names one.
 * @param {Fields} peer
 */
export const deviceLabel = (peer) => listed(peer).name || label(peer);

/**
 * The name of a peer, or an empty text if the page knows none.
 * @param {string} peerId
 */
export function peerName(peerId) {
  /** @type {Fields[]} */
  const inRooms = [...rooms.values()].flatMap(({ name, members, known, named }) =>
    [...named?.values() ?? [], ...members, ...known.values()].map((peer) => ({ ...peer, room: name })));
  const peer = [...app.contacts, ...inRooms, ...app.peers].find((peer) => peer.peerId === peerId && (peer.nick || peer.name));
  return peer ? deviceLabel(peer) : "";
}

/**
 * A sentence of the back end with names in place of peer IDs. An ID stays in an address, and in a command that the user may copy.
 * @param {string} text
 */
export const withNames = (text) => text.replace(RegExp(`'warren [^']*'|(?<!/)${PEER_ID.source}`, "g"),
  (word, isPeerId) => (isPeerId ? peerName(word) || short(word) : word));

/**
 * The user's name in a room whose roster has one. It counts there instead of the nickname.
 * @param {Room} [room]
 * @returns {string | undefined}
 */
export const givenName = (room) => room?.named?.get(app.me.peerId)?.person;

/**
 * A name as elements.
 * @param {Fields} peer
 */
export function named(peer) {
  const { peerId, nick, nickTaken, person } = listed(peer);
  const name = el("bdi", visible(nick) || short(peerId), { title: peerId || "" });
  if (!visible(nick)) return [name];
  const id = el("small", nickTaken && "another one, ", short(peerId), { hidden: !isTwin(peerId, nick) && !nickTaken });
  id.dataset.face = lookOf(visible(nick));
  return person ? [name] : [name, id];
}

/**
 * Gives an element the colour of a peer. It follows from its person or its peer ID, unless that is close to another one in the room.
 * @param {HTMLElement} node
 * @param {Fields} peer
 * @param {Room} [room]
 */
export function tinted(node, peer, room) {
  const key = listed(peer).person || peer.peerId || "";
  const hues = room?.hues || new Map();
  let hue = hues.get(key);
  if (hue === undefined) {
    const taken = [...new Set(hues.values())];
    const gap = (hue) => Math.min(APART, ...taken.map((other) => 180 - Math.abs(Math.abs(hue - other) - 180)));
    const own = (hue = ([...key].reduce((sum, c) => sum + c.charCodeAt(0), 0) * 35) % 360);
    for (let turn = 5; turn < 360; turn += 5) if (gap((own + turn) % 360) > gap(hue)) hue = (own + turn) % 360;
    if (hues.size < NAMES) hues.set(key, hue);
  }
  node.style.setProperty("--hue", hue);
  return node;
}

/**
 * A disc with the first letter of a name.
 * @param {Fields} peer
 * @param {Room} [room]
 */
export function avatar(peer, room) {
  const disc = el("i.avatar", { ariaHidden: "true" });
  disc.dataset.text = [...visible(listed(peer).nick)][0] || "?";
  return tinted(disc, peer, room);
}

/**
 * Avatar and name, above a line about the peer.
 * @param {Fields} peer
 * @param {string} about
 * @param {Room} [room]
 */
export function card(peer, about, room) {
  const { name } = listed(peer);
  return [avatar(peer, room), el("span.lines", el("b", ...(name ? [el("bdi", name)] : named(peer))), " ", el("span.soft", about))];
}

/** @param {Room} room */
export const titleOf = (room) => (room.peer ? label(room.peer) : room.name);

/** @param {Room} room */
export const withKind = (room) => (room.peer ? titleOf(room) : `${room.kind} room ${room.name}`);

/**
 * The name of a file, without characters that hide or turn around its ending.
 * @param {Fields} file
 */
export const fileName = ({ name }) => (name || "").replace(/[\p{C}\p{DI}/\\]/gu, "").trim() || "file";
