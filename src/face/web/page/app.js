// The interface of both pages. It speaks to a back end (backend.js) in the JSON of docs/json.md.
import { $, complain } from "./dom.js";
import { findInvitation, hasLines, loneInvitation, lookAlikeWarning, lookOf, refusal, watchPastes } from "./privacy.js";

const LINES = 400; // messages and notes kept per room
const NOTICES = 50;
const TROUBLES = 3; // the latest ones stay in sight until they are closed
const SHOWN = 512; // members or peers listed
const NAMES = 4096; // nicknames compared with each other
const LOOK = 5_000; // ms between polls of what no event reports
const ALONE = 15_000; // ms after the node's start until advice is given
const GROUP = 180_000; // ms within which messages of one author are grouped
const TYPING = 7_000; // ms for which a typing mark is shown; the next one comes after 5 s
const TALKS = 64; // conversations with single peers
const UPLOAD = 72 * 1024; // bytes of a file in one command

const el = (tag, text, name) => {
  const node = document.createElement(tag);
  if (text !== undefined) node.textContent = text;
  if (name) node.className = name;
  return node;
};
const short = (peer) => (peer ? "…" + peer.slice(-6) : "unsigned");
const clock = (ms) => new Date(ms).toLocaleTimeString([], { hour: "2-digit", minute: "2-digit" });
const time = (ms) => {
  const date = new Date(ms);
  // The timestamp of a message may be out of range.
  if (isNaN(date)) return el("time", "?");
  const node = el("time", clock(ms));
  node.dateTime = date.toISOString();
  node.title = date.toLocaleString();
  return node;
};

// ---- state ----

const rooms = new Map(); // name -> { name, kind, list, unread, mark, last, latest, day, members }; with `peer`: a conversation with it
let current = null;
let early = []; // messages for rooms that this page does not know yet
let me = { peerId: "", nick: "", rooms: [] };
let peers = [];
let localInvite = null; // [room, role] of an invitation that works in this network only, until the user answers

/** @type {import("./backend.js").Backend} */
let backend;

// Sends a command, and returns its `ok` or `error`.
const ask = (cmd, fields = {}) => (backend.can(cmd || "slash") ? backend.ask({ cmd, ...fields }) : Promise.reject({ message: "this page cannot do that" }))
  .then((answer) => ({ ...answer, event: "ok" }), ({ message }) => ({ event: "error", message }));

// The same for a command of the user. Returns the error, if there is one.
async function want(cmd, fields, then = () => {}) {
  const answer = await ask(cmd, fields);
  return answer.event === "ok" ? then(answer) : answer.message;
}

// ---- events of the node ----

const soon = () => {
  clearTimeout(soon.timer);
  soon.timer = setTimeout(look, 250);
};
const here = (event, text) => {
  const room = rooms.get(event.room);
  if (room) note(room, `${label(event)} ${text}`);
  soon();
};
const handlers = {
  async started() {
    for (const room of rooms.values()) remember(room);
    await look();
    await loadDirect();
    if (!isPhone() && document.activeElement === document.body) $("text").focus();
  },
  link({ state, text, retry }) {
    $("state").textContent = text;
    $("link").dataset.state = state;
    $("now").hidden = !retry;
    $("now").onclick = retry;
    if (pairing && state !== "on") drawPairing("The pairing has ended with the connection to the node.");
  },
  message: onMessage,
  gap: onGap,
  said: (event) => addMessage(event, true),
  direct: addDirect,
  direct_state: addDirect,
  typing: (event) => setTyping(rooms.get(keyOf(event)), true),
  file: onFile,
  file_progress: drawFile,
  paired: onPairing,
  pairing_failed: onPairing,
  room_founded: soon,
  room_opened: soon,
  member_joined: (event) => here(event, "is here"),
  member_left: (event) => here(event, "left"),
  member_renamed: (event) => here(event, `is the name of ${short(event.peerId)} now`),
  peer_connected: soon,
  peer_disconnected: soon,
  peer_path: soon,
  listening: soon,
  listening_stopped: soon,
  nat: soon,
  reachability: soon,
  // The page asks about the DHT instead.
  error: ({ error, message }) => notice(message, message.includes("--mainline") ? soon : error === "trouble" ? alarm : toast),
  lagged: (event) => notice(`This page was too slow and missed ${event.missed} events`),
  stopped: () => notice("The node has ended"),
};

function onMessage(event) {
  const room = rooms.get(event.room);
  for (const gap of room?.gaps || []) if (gap.peerId === event.peerId) gap.nextId ??= event.messageId;
  if (event.history) remember(room);
  else addMessage(event);
}

// The node's history has no gaps, so the room keeps their notes for when it is drawn again.
function onGap({ room: name, peerId, nick, count }) {
  const room = rooms.get(name);
  const text = `${count} message${count === 1 ? "" : "s"}${peerId ? " from " + label({ peerId, nick }) : ""} did not arrive`;
  if (!room) return notice(`${name}: ${text}`);
  note(room, text);
  room.gaps = [...(room.gaps || []), { peerId, timeMs: Date.now(), item: room.list.lastChild }].slice(-LINES);
}

// Requests everything that is shown besides messages, one request after the other.
let looking = Promise.resolve();
const look = () => (looking = looking.then(lookNow, lookNow));
async function lookNow() {
  const isOpen = $("node").open;
  const answers = await Promise.all(["status", "rooms", ...(isOpen ? ["peers", "nat"] : [])].map((cmd) => ask(cmd)));
  if (answers.some((answer) => answer.event !== "ok")) return;
  const [who, inRooms, withPeers, nat] = answers;
  me = who;
  for (const name of me.rooms) {
    const found = inRooms.rooms.find((room) => room.room === name);
    // It was left between the two answers.
    if (!found) continue;
    const isNew = !rooms.has(name);
    const room = rooms.get(name) || { name, list: el("ol"), unread: 0, last: null, latest: 0 };
    room.members = found.members;
    room.kind = found.private ? "private" : "public";
    rooms.set(name, room);
    if (isNew) remember(room);
  }
  for (const [name, { peer }] of rooms) if (!peer && !me.rooms.includes(name)) rooms.delete(name);
  if (!rooms.has(current)) show(me.rooms[0] || null);
  const waiting = early;
  early = [];
  for (const [event, isOwn] of waiting) if (rooms.has(event.room)) addMessage(event, isOwn);
  drawRooms();
  drawTalk();
  listFiles();
  offerMainline();
  if (!isOpen) return;
  peers = withPeers.peers;
  drawPeers();
  drawFacts(nat);
}

// ---- names ----

const faces = new Map(); // how a nickname looks -> the peers that have used it

// A nickname without invisible characters, and without the sign before a peer ID.
const visible = (nick) => (nick || "").replace(/[\p{DI}\u2800…⋯‥]/gu, "").trim();

// How a nickname looks at a glance.
const faceOf = (nick) => lookOf(visible(nick));

// Whether a nickname looks like that of another peer, or ends like a peer ID. Marks earlier lines, too.
function isTwin(peer, nick) {
  const face = faceOf(nick);
  if (/\(\W*\w{6}\)$/.test(nick)) return true;
  const users = faces.get(face) || new Set();
  if (!users.has(peer) && faces.size < NAMES && users.size < 9) {
    faces.set(face, users.add(peer));
    if (users.size === 2) {
      for (const { list } of [...rooms.values(), { list: $("members") }]) {
        for (const id of list.querySelectorAll("small[hidden]")) id.hidden = id.dataset.face !== face;
      }
    }
  }
  return users.size > 1 || !users.has(peer);
}

// A name as text, with the end of the peer ID if it looks like another one.
const label = ({ peerId, nick, nickTaken }) => {
  const name = visible(nick);
  if (name && nickTaken) return `another ${name} (${short(peerId)})`;
  return !name ? short(peerId) : isTwin(peerId, nick) ? `${name} (${short(peerId)})` : name;
};

// The same as elements, in the colour of the peer.
function named({ peerId, nick, nickTaken }) {
  const name = el("bdi", visible(nick) || short(peerId));
  let hue = 0;
  for (const c of peerId || "") hue = (hue * 31 + c.charCodeAt(0)) % 360;
  name.style.setProperty("--hue", hue);
  name.title = peerId || "";
  if (!visible(nick)) return [name];
  const id = el("small", nickTaken ? `another one, ${short(peerId)}` : short(peerId));
  id.hidden = !isTwin(peerId, nick) && !nickTaken;
  id.dataset.face = faceOf(nick);
  return [name, id];
}

// ---- conversation ----

// Text with its web addresses as links. Signs that end a sentence are not part of them.
function linked(text) {
  const parts = [];
  let end = 0;
  for (const { 0: found, index } of text.matchAll(/\bhttps?:\/\/[^\s<>"\p{C}]+/giu)) {
    let word = found;
    while (/[.,:;!?'*)\]}…]$/.test(word) && !(word.endsWith(")") && word.includes("("))) word = word.slice(0, -1);
    let url;
    try {
      url = new URL(word);
    } catch {
      continue;
    }
    // The part before '@' can look like the name of another site.
    if (url.username || url.password) continue;
    const link = el("a", word);
    link.href = link.title = url.href;
    link.target = "_blank";
    link.rel = "noopener noreferrer";
    parts.push(text.slice(end, index), link);
    end = index + word.length;
  }
  return [...parts, text.slice(end)];
}

// Shows what was said before this page was open, or while it was not connected: all again, so that it is in order.
function remember(room) {
  if (!room || room.peer) return;
  clearTimeout(room.timer);
  room.timer = setTimeout(async () => {
    const late = (room.late = []); // messages that arrive before the answer
    const answer = await ask("history", { room: room.name, limit: LINES });
    room.late = null;
    if (answer.event !== "ok" || answer.messages.every(({ messageId }) => isShown(room, messageId))) return;
    room.list.replaceChildren();
    Object.assign(room, { unread: 0, mark: null, last: null, day: "" });
    const gaps = new Set(room.gaps);
    // A gap stands before its author's next message, or else at the time when it was told.
    const addGaps = (next) => {
      for (const gap of gaps) {
        if (next && gap.nextId !== next.messageId && gap.timeMs >= next.timeMs) continue;
        gaps.delete(gap);
        add(room, gap.item);
        room.last = null;
      }
    };
    for (const message of [...answer.messages.map((event) => [event, event.peerId === me.peerId, true]), ...late]) {
      addGaps(message[0]);
      addMessage(...message);
    }
    addGaps();
    if (room.name === current) toEnd();
    seen();
  }, 100);
}

const isShown = (room, id) => Boolean(room.list.querySelector(`[data-id="${id}"]`));

// Until when each room was read, also after this page is loaded again.
const read = {
  all() {
    try {
      return JSON.parse(localStorage.getItem("read")) || {};
    } catch {
      return {};
    }
  },
  until: (name) => read.all()[name] ?? Infinity,
  set(name, until) {
    const others = Object.entries(read.all()).filter(([other]) => other !== name);
    try {
      localStorage.setItem("read", JSON.stringify(Object.fromEntries([...others.slice(-63), [name, until]])));
    } catch {
      // Without storage everything counts as read.
    }
  },
};

// `isOwn`: a client of this node sent it, perhaps this page. `isEarlier`: it was said before.
function addMessage(event, isOwn = false, isEarlier = false) {
  const room = rooms.get(event.room);
  if (!room) {
    if (early.length < LINES) early.push([event, isOwn]);
    return soon();
  }
  if (!isEarlier) room.late?.push([event, isOwn]);
  if (isShown(room, event.messageId)) return;
  const at = isEarlier ? new Date(event.timeMs) : new Date();
  const day = at.toLocaleDateString([], { weekday: "long", day: "numeric", month: "long" });
  if (room.day && room.day !== day) add(room, el("li", day, "note"));
  room.day = day;
  const isHidden = room.name !== current || document.hidden || !isTalkShown();
  const isNew = event.state === "unread" || event.timeMs > read.until(room.name);
  const isUnseen = isEarlier ? !isOwn && isNew : isHidden;
  room.latest = Math.max(room.latest, Math.min(event.timeMs, Date.now()));
  if (isUnseen && !room.unread++) {
    room.mark?.remove();
    add(room, (room.mark = el("li", "new", "mark")));
    room.last = null;
  }
  const isAction = event.kind === "action";
  const item = el("li", undefined, isAction ? "action" : "");
  item.dataset.id = event.messageId;
  const from = el("div", undefined, "from");
  from.append(...named(event), time(event.timeMs));
  const text = el("div", undefined, "text");
  text.append(...(isAction ? [label(event) + " "] : []), ...linked(event.text));
  text.dir = "auto";
  // A long text scrolls, also by keyboard.
  if (event.text.length > 400 || event.text.split("\n").length > 9) text.tabIndex = 0;
  item.append(from, text);
  const { last } = room;
  const isMore = last && last.peer === event.peerId && last.nick === event.nick && Math.abs(event.timeMs - last.at) < GROUP;
  item.classList.toggle("more", Boolean(isMore) && !isAction);
  item.classList.toggle("own", isOwn);
  room.last = { peer: event.peerId, nick: event.nick, at: event.timeMs };
  add(room, item);
  if (isUnseen) drawRooms();
  else if (!isEarlier) seen();
}

function note(room, text) {
  room.last = null;
  const item = el("li", undefined, "note");
  item.append(el("span", text), " ", time(Date.now()));
  add(room, item);
}

const isAtEnd = () => $("log").scrollHeight - $("log").scrollTop - $("log").clientHeight < 40;
const toEnd = () => ($("log").scrollTop = $("log").scrollHeight);

function add(room, item) {
  const follows = isAtEnd();
  room.list.append(item);
  while (room.list.childElementCount > LINES) room.list.firstElementChild.remove();
  if (room.name !== current) return;
  if (follows) toEnd();
  else if (!item.classList.contains("note")) $("down").hidden = false;
}

function notice(text, show = toast) {
  const item = el("li");
  item.append(time(Date.now()), el("span", text));
  $("notices").prepend(item);
  while ($("notices").childElementCount > NOTICES) $("notices").lastElementChild.remove();
  show(text);
}

function alarm(text) {
  const earlier = $("trouble").hidden ? [] : [...$("troubles").children].filter((line) => line.textContent !== text);
  $("trouble").hidden = false;
  $("troubles").replaceChildren(...[...earlier, el("p", text)].slice(-TROUBLES));
}

function toast(text) {
  clearTimeout(toast.timer);
  $("toast").textContent = text;
  $("toast").hidden = !text;
  toast.timer = setTimeout(() => ($("toast").hidden = true), 6000);
}

// ---- conversations with one peer ----

let hasMail = false; // the node was built with them
const STATES = { sent: "sent", held: "in the mailbox", delivered: "delivered", expired: "not delivered" };

// No room has a space in its name.
const keyOf = ({ peerId }) => "@ " + peerId;
const titleOf = (room) => (room.peer ? label(room.peer) : room.name);
const withKind = (room) => (room.peer ? titleOf(room) : `${room.kind} room ${room.name}`);

// The conversation with a peer, which is listed among the rooms.
function talkWith({ peerId, nick, nickTaken }) {
  const name = keyOf({ peerId });
  if (!rooms.has(name)) {
    const others = [...rooms.values()].filter((room) => room.peer && room.name !== current);
    if (others.length >= TALKS) rooms.delete((others.find((room) => !room.unread) || others[0]).name);
    rooms.set(name, { name, list: el("ol"), unread: 0, last: null, latest: 0 });
  }
  const room = rooms.get(name);
  if (nick || !room.peer) room.members = [(room.peer = { peerId, nick, nickTaken })];
  return room;
}

async function loadDirect() {
  const answer = await ask("inbox", { peek: true });
  hasMail = answer.event === "ok";
  for (const event of answer.messages || []) addDirect(event, true);
  seen();
  drawTalk();
}

// Shows a received message, or one of this node with its state.
function addDirect(event, isEarlier = false) {
  const room = talkWith(event);
  const state = STATES[event.state];
  const author = state ? { peerId: me.peerId, nick: me.nick, nickTaken: false } : {};
  room.isUnread ||= event.state === "unread";
  addMessage({ ...event, ...author, room: room.name }, Boolean(state), isEarlier || Boolean(state));
  if (!state) return setTyping(room, false);
  const follows = isAtEnd();
  const item = room.list.querySelector(`[data-id="${event.messageId}"]`);
  (item.querySelector(".state") || item.appendChild(el("span", "", "state"))).textContent = state;
  if (follows) toEnd();
  drawRooms();
}

function setTyping(room, isTyping) {
  if (!room) return;
  clearTimeout(room.typing);
  room.typing = isTyping && setTimeout(setTyping, TYPING, room, false);
  if (room.name === current) drawTalk();
}

// ---- display ----

const isPhone = () => getComputedStyle($("views")).display !== "none";
const isTalkShown = () => !isPhone() || document.body.dataset.view === "talk";

function view(name) {
  document.body.dataset.view = name;
  for (const button of $("views").querySelectorAll("button")) {
    if (button.dataset.to === name) button.setAttribute("aria-current", "true");
    else button.removeAttribute("aria-current");
  }
  if (name === "talk") seen();
}

function seen() {
  const room = rooms.get(current);
  if (room && !document.hidden && isTalkShown()) {
    room.unread = 0;
    if (room.isUnread) ask("inbox", { peerId: room.peer.peerId });
    room.isUnread = false;
    if (room.latest) read.set(room.name, room.latest);
  }
  drawRooms();
}

function show(name) {
  current = name;
  const log = $("log");
  // Screen readers must not announce old messages again.
  log.setAttribute("aria-busy", "true");
  log.replaceChildren(...(rooms.has(name) ? [rooms.get(name).list] : []));
  toEnd();
  $("down").hidden = true;
  $("invitation").hidden = true;
  setTimeout(() => log.removeAttribute("aria-busy"), 100);
  seen();
  drawTalk();
}

// Shows a room, ready to type.
function enter(name) {
  show(name);
  view("talk");
  $("text").focus();
}

function drawRooms() {
  let all = 0;
  keep($("roomlist"), [...rooms.values()].map((room) => {
    const button = el("button");
    button.type = "button";
    button.dataset.key = room.name;
    button.append(el("bdi", titleOf(room), room.peer && "peer"));
    if (room.kind) button.append(" ", el("span", room.kind, "kind " + room.kind));
    all += room.unread;
    if (room.unread) {
      const badge = el("span", room.unread, "badge");
      badge.append(el("span", " unread", "vh"));
      button.append(badge);
    }
    if (room.name === current) button.setAttribute("aria-current", "true");
    button.onclick = () => {
      show(room.name);
      view("talk");
      if (!isPhone()) $("text").focus();
    };
    return button;
  }), "Not in any room.");
  $("all").textContent = all;
  $("all").hidden = !all;
  const room = rooms.get(current);
  document.title = (all ? `(${all}) ` : "") + (room ? `${titleOf(room)} (${room.kind || "direct"}) · warren` : "warren");
}

function drawTalk() {
  const room = rooms.get(current);
  const members = room ? room.members : [];
  $("h-talk").textContent = room ? titleOf(room) : "No room";
  $("kind").textContent = room?.kind || "";
  $("kind").className = "kind " + $("kind").textContent;
  $("text").placeholder = $("text-label").textContent = room ? "Message to " + withKind(room) : "Message";
  const privateNames = [...rooms.values()].filter(({ kind }) => kind === "private").map(({ name }) => name);
  const warning = room?.kind === "public" ? lookAlikeWarning(room.name, privateNames) : "";
  // Screen readers repeat an alert whenever it is written.
  if ($("twin").textContent !== warning) $("twin").textContent = warning;
  $("with").textContent = !room ? "Join one to talk." : members.length ? "with " + members.slice(0, 20).map(label).join(", ") + (members.length > 20 ? " …" : "") : "nobody else yet";
  if (room?.peer) $("with").textContent = room.typing ? "is typing …" : `only you and ${short(room.peer.peerId)} read this`;
  const isAlone = room && !members.length && me.uptimeMs > ALONE;
  $("advice").textContent = isAlone ? `No other node is in this room: ${me.advice}.` : "";
  $("invite").hidden = $("leave").hidden = !room || Boolean(room.peer);
  $("count").textContent = room ? members.length + 1 : "";
  const item = (member, isMe) => {
    const isButton = hasMail && !isMe;
    const line = el(isButton ? "button" : "div");
    if (isButton) {
      line.title = "Write to this member alone";
      line.dataset.key = member.peerId;
      line.onclick = () => enter(talkWith(member).name);
    }
    line.append(...named(member), ...(isMe ? [el("span", " (you)", "count")] : []));
    return line;
  };
  keep($("members"), room ? [item(me, true), ...members.slice(0, SHOWN).map((member) => item(member))] : [], "Not in any room.");
  drawReceivers(members);
  if (document.activeElement !== $("nick")) $("nick").value = me.nick;
}

// "direct, QUIC" or "through relay …abc123, TCP", by the addresses of the connections.
function way(peer) {
  const addr = peer.addrs.find((addr) => addr.includes("/p2p-circuit") === (peer.path === "relayed")) || "";
  const by = addr.includes("/quic") ? "QUIC" : addr.includes("/tcp/") ? "TCP" : "";
  const relay = /\/p2p\/([^/]+)\/p2p-circuit/.exec(addr);
  const path = peer.path === "relayed" ? "through relay" + (relay ? " " + nameOf(relay[1]) : "") : "direct";
  return by ? `${path}, ${by}` : path;
}

const nameOf = (id) => label(peers.find((peer) => peer.peerId === id) || { peerId: id });

function drawPeers() {
  keep($("peerlist"), peers.slice(0, SHOWN).map((peer) => {
    const item = el("div");
    item.dataset.key = peer.peerId;
    const name = el("p");
    name.append(el("span", undefined, "dot " + peer.path), ...named(peer));
    const rtt = peer.rttMs === undefined ? "" : `${peer.rttMs < 10 ? peer.rttMs.toFixed(1) : Math.round(peer.rttMs)} ms · `;
    const line = el("p", `${rtt}${way(peer)} · ${peer.direction} · ${short(peer.peerId)}`);
    line.title = peer.addrs.join("\n");
    item.append(name, line);
    return item;
  }), "No peer is connected yet. Send an invitation, or connect to an address of another node.");
}

const VERDICTS = {
  reachable: "Peers can dial this node.",
  partly: "Peers can dial this node by IPv6 only.",
  unreachable: "Peers cannot dial this node; they connect through relays.",
  unknown: "No peer has tried to dial this node yet.",
};

const HOSTS = { bootstrap: "Bootstrap peer", relay: "Relay", stun: "STUN server" };

// A duration in its largest unit.
const lasting = (ms) => {
  const [size, unit] = [[864e5, "days"], [36e5, "h"], [6e4, "min"]].find(([size]) => ms >= 2 * size) || [1e3, "s"];
  return `${Math.round(ms / size)} ${unit}`;
};

function drawFacts(nat) {
  const facts = [];
  const fact = (name, ...values) => {
    if (values.length) facts.push(el("dt", name), ...values);
  };
  const dd = (text) => el("dd", text);
  const copied = (text) => {
    const item = el("dd", undefined, "copied");
    const button = el("button", "Copy", "copy");
    button.type = "button";
    button.setAttribute("aria-label", "Copy " + text);
    button.dataset.key = text;
    button.onclick = () => copy(text, button);
    item.append(el("code", text), button);
    return item;
  };
  // With the peer ID, as another node needs it.
  const full = (addr) => copied(addr.includes("/p2p/" + me.peerId) ? addr : `${addr}/p2p/${me.peerId}`);
  fact("Advice", dd(me.advice));
  for (const { kind, addr, state, forMs, error, nextTryMs: next } of me.named) {
    const retry = next === undefined ? "" : `, next try in ${lasting(next)}`;
    fact(HOSTS[kind], dd(addr), dd(`${state} for ${lasting(forMs)}${retry}${error ? ": " + error : ""}`));
  }
  fact("Peer ID", copied(me.peerId));
  fact("Reachability", dd(VERDICTS[nat.verdict] || "Unknown."));
  for (const one of nat.nats) {
    fact(`NAT, ${one.family}`, dd(one.reach), dd(`mapping ${one.mapping}, filtering ${one.filtering}, ports ${one.ports}`));
  }
  fact("Reservations at relays", ...nat.relays.map((relay) => dd(nameOf(relay))));
  fact("External addresses", ...me.external.map(full));
  fact("Listen addresses", ...me.listening.map(full));
  fact("Since its start", dd(`${lasting(me.uptimeMs)}, ${me.sent} messages sent and ${me.delivered} received`));
  keepFocus($("facts"), () => $("facts").replaceChildren(...facts));
}

// Fills a list. The keyboard focus is kept, and an unchanged list is not touched.
function keep(list, items, empty) {
  const rows = items.map((item) => {
    const row = el("li");
    row.append(item);
    return row;
  });
  if (!rows.length) rows.push(el("li", empty, "empty"));
  const isSame = rows.length === list.childElementCount && rows.every((row, i) => row.isEqualNode(list.children[i]));
  if (!isSame) keepFocus(list, () => list.replaceChildren(...rows));
}

function keepFocus(parent, draw) {
  const key = parent.contains(document.activeElement) && document.activeElement.dataset.key;
  draw();
  if (key) [...parent.querySelectorAll("[data-key]")].find((node) => node.dataset.key === key)?.focus();
}

async function copy(text, button) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // The clipboard API works only for pages of this machine; others use the old command.
    const area = el("textarea", text);
    document.body.append(area);
    area.select();
    document.execCommand("copy");
    area.remove();
    button.focus();
  }
  toast("Copied");
}

// ---- files ----

async function listFiles() {
  const { files } = await ask("files");
  if (!files) return;
  $("files").hidden = false;
  for (const row of [...$("filelist").children]) if (!files.some((file) => row.id === "file" + file.transfer)) row.remove();
  files.forEach(drawFile);
}

function onFile(file) {
  drawFile(file);
  if (file.direction === "inbound" && file.state === "offered") tell(`${label(file)} offers ${file.name}: accept it under Members`);
}

function drawFile(file) {
  const { transfer, state, size, path, cause } = file;
  const isInbound = file.direction === "inbound";
  const [factor, unit] = [[1e9, "GB"], [1e6, "MB"], [1e3, "kB"]].find(([factor]) => size >= factor) || [1, "bytes"];
  const how = isInbound && state === "done" ? "saved as " + path : cause ? `${state} (${cause})` : state;
  const text = `${+(size / factor).toFixed(1)} ${unit} ${isInbound ? "from" : "to"} ${label(file)}: ${how}`;
  const row = $("file" + transfer) || el("li");
  if (!row.id) $("filelist").prepend(row);
  row.id = "file" + transfer;
  // Progress alone leaves the buttons in place, so that no click is lost.
  if (row.dataset.text !== file.name + text) {
    row.dataset.text = file.name + text;
    const buttons = el("div", undefined, "row");
    const button = (name, cmd) => {
      const button = el("button", name, "copy");
      button.dataset.key = cmd;
      button.setAttribute("aria-label", `${name} ${file.name}`);
      button.onclick = async () => complain("to", await want(cmd, { transfer }));
      buttons.append(button);
    };
    const isOffer = isInbound && state === "offered";
    if (isOffer) button("Accept", "accept_file");
    if (!["done", "cancelled", "failed"].includes(state)) button(isOffer ? "Decline" : "Cancel", "cancel_file");
    const bar = el("progress");
    bar.hidden = !["preparing", "running"].includes(state);
    bar.setAttribute("aria-label", file.name);
    keepFocus(row, () => row.replaceChildren(el("b", file.name), el("p", text), bar, buttons));
  }
  row.querySelector("progress").value = file.offset / size || 0;
}

// The members to choose from. A chosen one that has left is not replaced by another.
function drawReceivers(members) {
  const options = [new Option("Member …", ""), ...members.slice(0, SHOWN).map((member) => new Option(label(member), member.peerId))];
  const { value, children } = $("to");
  if (options.length === children.length && options.every((option, i) => option.isEqualNode(children[i]))) return;
  $("to").replaceChildren(...options);
  $("to").value = members.some((member) => member.peerId === value) ? value : "";
}

// Copies a file to the node, which sends it on, also when this page is closed.
async function upload(peerId, file) {
  let answer = await ask("send_copy", { peerId, name: file.name, size: file.size });
  for (let at = 0; answer.files && at < file.size; at += UPLOAD) {
    drawFile(answer.files[0]);
    const { transfer } = answer.files[0];
    const reader = new FileReader();
    reader.readAsDataURL(file.slice(at, at + UPLOAD));
    await new Promise((done) => (reader.onloadend = done));
    if (reader.error) return want("cancel_file", { transfer }, () => reader.error.message);
    answer = await ask("upload", { transfer, bytes: reader.result.split(",")[1] });
  }
  return answer.message;
}

$("pick").onclick = () => ($("to").value ? $("file").click() : complain("to", "Choose a member first."));
$("to").onchange = () => complain("to");
$("file").onchange = async () => {
  const [peerId, files, errors] = [$("to").value, [...$("file").files], []];
  $("file").value = "";
  for (const file of files) {
    const why = await upload(peerId, file);
    if (why) errors.push(`${file.name}: ${why}.`);
    complain("to", errors.join(" "));
  }
};

// ---- pairing ----

let pairing = 0; // the number of the one that this page has opened

function drawPairing(text, number = 0) {
  pairing = number;
  $("paired").textContent = text;
  $("unpair").hidden = !number;
  offerMainline();
}

function onPairing(event) {
  (event.pairing === pairing ? drawPairing : tell)(event.message);
  soon();
}

$("pair").onsubmit = async (event) => {
  event.preventDefault();
  const [code, name, allow] = ["code", "called", "allow"].map((id) => $(id).value.trim() || undefined);
  complain("code", await want("pair", { code, name, allow }, (answer) => {
    $("code").value = "";
    const text = code ? "Looking for the other end …" : `${answer.code}\nGive this code to the other end. It works once, for 10 minutes, while this page is open.`;
    drawPairing(text, answer.pairing);
  }));
};
$("unpair").onclick = async () => drawPairing((await want("pair", { cancel: true })) || "");

// The same by /pair.
function pair(words = "") {
  return want(undefined, { slash: "/pair " + words }, (answer) => {
    $("pairing").open = true;
    view("side");
    drawPairing(answer.shown, answer.pairing);
  });
}

// ---- commands of the user; each returns the error, if there is one ----

function join(text) {
  // The node reads it.
  return (!findInvitation(text) && refusal(text)) || want("join", { room: text }, async (answer) => {
    await look();
    enter(answer.room);
  });
}
const leave = (room) => want("leave", { room }, () => void look());
const rename = (nick) => want("nick", { nick }, () => {
  $("nick").value = nick;
  look();
});
const connect = (addr) => want("connect", { addr }, () => toast("Dialling …"));
function send(text, kind = "text") {
  const room = rooms.get(current);
  const sent = () => {
    room?.mark?.remove();
    toEnd();
  };
  if (!room?.peer) return want("send", { room: current || undefined, kind, text }, sent);
  return kind === "text" ? want("direct", { peerId: room.peer.peerId, text }, sent) : "/me works in rooms only";
}
function msg(rest) {
  const [, nick, text] = /^(\S+)\s+([^]+)$/.exec(rest) || [];
  return text ? want("direct", { nick, text }, (answer) => enter(talkWith(answer).name)) : "name the peer and the text: /msg NAME TEXT";
}
const invite = (room, role) => want("invite", { room, role }, async (answer) => {
  if (role) {
    await look();
    enter(answer.room);
  }
  view("talk");
  $("invitation").hidden = false;
  const start = answer.localOnly ? "This line works in this network only: the node has no open port and no relay." : "Send this line to others.";
  $("invitation").firstElementChild.textContent = `${start} Whoever pastes it into warren joins the ${answer.invitation.includes("#") ? "private" : "public"} room ${answer.room}:`;
  $("line").value = answer.invitation;
  $("line").select();
  localInvite = answer.localOnly ? [answer.room, role] : null;
  await offerMainline();
});

// Offers BitTorrent's DHT beside an invitation that needs it, or after the user has joined by one that may.
async function offerMainline() {
  const { state, wanted, unasked } = await ask("mainline");
  if ($("invitation").hidden) localInvite = null;
  const why = localInvite ? "Other homes can find this node in BitTorrent's DHT, without a server." : "From another network, the other node is found in BitTorrent's DHT.";
  // Screen readers repeat an alert whenever it is written.
  if ($("why").textContent !== why) $("why").textContent = why;
  $("mainline").hidden = state !== "off" || !(localInvite || wanted || pairing && unasked);
}
const chooseMainline = (state) => want("mainline", { state }, () => {
  const again = state === "on" && localInvite;
  localInvite = null;
  return again ? invite(...again) : offerMainline();
});
const tell = (text) => (rooms.has(current) ? note(rooms.get(current), text) : toast(text));
// The node parses the line and words the answer, as for a terminal.
const typed = (slash) => want(undefined, { slash, room: rooms.get(current)?.peer ? undefined : current || undefined }, ({ shown }) => {
  if (shown) tell(shown);
});
const names = (room) => `${withKind(room)}: ${[me, ...room.members].map(label).join(", ")}`;
const diagnose = () => {
  $("node").open = true;
  view("side");
  $("node").scrollIntoView();
};

// The commands of the node's table (face/commands/table.rs) that change the view, or are not for a page: what to do with words
// behind them, and what without. All others are `typed`.
const commands = {
  join: [join],
  nick: [rename],
  me: [(text) => send(text, "action")],
  msg: [msg],
  pair: [pair, pair],
  send: [, () => "a page sends files by the button under Members"],
  leave: [(room) => leave(room), () => (current ? leave(current) : "name the room to leave: /leave ROOM")],
  invite: [(room) => invite(room), () => invite(current || undefined)],
  private: [(room) => invite(room, "member")],
  names: [, () => (rooms.has(current) ? tell(names(rooms.get(current))) : "you are in no room; /join ROOM enters one")],
  rooms: [, () => tell([...rooms.values()].map(names).join("\n") || "you are in no room; /join ROOM enters one")],
  peers: [, diagnose],
  whoami: [, diagnose],
  quit: [, () => "/quit would end the node for everybody who uses it: close this page instead, or run 'warren ctl quit'"],
};
Object.assign(commands, { q: commands.quit, exit: commands.quit });

const isPaste = watchPastes($("text"));

function say(text) {
  // Without the check character: a mistyped code shows nearly all of the right one.
  const hasCode = /(^|\s)(?=\S*[g-z])([a-z\d]{4}-){3}[a-z\d]{4}(?![\w-])/i.test(text);
  if (hasCode && !/^\/(pair|msg)\s/.test(text) && !rooms.get(current)?.peer) {
    return "Not sent: this looks like a pairing code. /pair CODE pairs. If it is something else, put it in quotes";
  }
  if (loneInvitation(text)) return join(text);
  if (isPaste(text)) {
    // As a text it would reach the room, which its author did not mean.
    if (/^\s*\/msg\s/.test(text)) return "Not sent: a pasted /msg is not run. Type /msg NAME, and paste the text behind it";
    return refusal(text) || send(text);
  }
  const [, word, rest] = /^\/(?!\/)(\S*)\s*([^]*)$/.exec(text) || [];
  // An invitation is passed on only to one peer, and only on purpose.
  const isMeant = word === "join" || word === "msg" || (rooms.get(current)?.peer && text.startsWith("//"));
  const why = !isMeant && refusal(text);
  if (why) return why + ". /msg NAME TEXT passes an invitation to one peer";
  if (word === undefined) return send(text.replace(/^\/\//, "/"));
  const [given, bare = () => typed(text)] = Object.hasOwn(commands, word) ? commands[word] : [];
  if (hasLines(text) && !/^(join|msg|me)$/.test(word)) return `/${word} takes one line; //${word} sends all as text`;
  if (rooms.get(current)?.peer && (/^re(move|voke)$/.test(word) || !rest && /^(leave|invite|history)$/.test(word))) return `/${word} works in rooms only`;
  return given && rest ? given(rest) : bare();
}

// ---- input of the user ----

// Has a form do something with the text of its field, which stays there if that fails.
function submit(id, field, act) {
  $(field).addEventListener("input", () => complain(field));
  $(id).addEventListener("submit", async (event) => {
    event.preventDefault();
    const text = $(field).value.trimEnd();
    if (!text.trim()) return;
    $(field).value = "";
    complain(field);
    grow();
    const why = await act(text);
    complain(field, why);
    // Unless the user is typing the next one.
    if (why && !$(field).value) $(field).value = text;
    grow();
  });
  // A pasted invitation needs no more keys.
  $(field).addEventListener("paste", (event) => {
    const text = loneInvitation(event.clipboardData.getData("text"));
    if (!text || $(field).value || !["room", "text"].includes(field)) return;
    event.preventDefault();
    $(field).value = text;
    $(id).requestSubmit();
  });
}

submit("say", "text", say);
submit("join", "room", (room) => join(room.trim()));
submit("connect", "addr", (addr) => refusal(addr) || connect(addr.trim()));
submit("rename", "nick", (nick) => refusal(nick) || rename(nick.trim()));

const press = (id, act) => ($(id).onclick = async () => toast((await act()) || ""));
press("leave", () => leave(current));
press("invite", () => invite(current));
press("yes", () => chooseMainline("on"));
press("no", () => chooseMainline("off"));
$("copy").onclick = () => copy($("line").value, $("copy"));
$("close").onclick = () => {
  $("invitation").hidden = true;
  $("invite").focus();
  offerMainline();
};
$("dismiss").onclick = () => ($("trouble").hidden = true);
$("node").ontoggle = look;
$("down").onclick = () => {
  toEnd();
  $("text").focus();
};
$("log").onscroll = () => isAtEnd() && ($("down").hidden = true);
$("views").onclick = (event) => {
  const button = event.target.closest("button");
  if (button) view(button.dataset.to);
};
$("text").onkeydown = (event) => {
  if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
  event.preventDefault();
  $("say").requestSubmit();
};

function grow() {
  $("text").style.height = "auto";
  $("text").style.height = $("text").scrollHeight + 2 + "px";
}
$("text").addEventListener("input", grow);
$("text").addEventListener("input", () => {
  const peer = rooms.get(current)?.peer;
  // The node spaces the marks.
  if (peer && /^[^/]/.test($("text").value)) ask("typing", { peerId: peer.peerId });
});

document.addEventListener("visibilitychange", () => {
  if (document.hidden) return;
  seen();
  look();
});

/** @param {import("./backend.js").Backend} chosen */
export function start(chosen) {
  backend = chosen;
  backend.listen((event) => handlers[event.event]?.(event));
  setInterval(() => document.hidden || look(), LOOK);
}
