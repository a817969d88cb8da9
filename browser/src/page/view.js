// Draws the state of the client.
import { lookAlikeWarning } from "../../../src/face/web/page/privacy.js";
import { ACTION, msOf } from "../rooms/envelope.js";
import { $, el, linked, named, setChildren, setText, short } from "./dom.js";

/** Lines of one author within so many milliseconds share a heading. */
const SAME_BREATH = 5 * 60_000;
const DRAW_DELAY = 30;
const TIME = new Intl.DateTimeFormat([], { weekday: "short", hour: "2-digit", minute: "2-digit" });

const chatOf = (room) => room?.lines() ?? [];
const kindOf = (room) => (room.access ? "private" : "public");
const badge = (count) => el("span", { className: "badge", hidden: !count }, count || "");
const mark = (kind) => el("span", { className: `kind ${kind}` }, kind);
const pathOf = ({ isRelayed, addr }) => (isRelayed ? "through a relay" : addr.includes("/webtransport") ? "WebTransport" : "WebSocket");

export class View {
  room;
  /** Another tab has taken over. */
  isReplaced = false;
  #client;
  #timer;
  #lines = new WeakMap();
  #read = new WeakSet();
  #drafts = new WeakMap();
  #opened = Date.now();

  constructor(client) {
    this.#client = client;
  }

  show(room = this.#client.rooms.values().next().value) {
    if (this.room && room !== this.room) {
      // What was typed for a private room must not end up in another one.
      this.#drafts.set(this.room, $("text").value);
      $("text").value = this.#drafts.get(room) ?? "";
      $("lines").replaceChildren();
      $("invitation").hidden = true;
      setText("text-error", "");
    }
    this.room = room;
    this.turnTo("talk");
  }

  /** Gives back a text that was not sent. */
  returnDraft(room, text) {
    if (room === this.room) $("text").value = `${text}\n${$("text").value}`.trim();
    else if (room) this.#drafts.set(room, text);
  }

  /** Chooses the part that a phone shows. */
  turnTo(part) {
    document.body.dataset.view = part;
    for (const button of $("views").children) button.ariaCurrent = button.dataset.to === part ? "true" : null;
    this.drawSoon();
  }

  warn(text) {
    setText("warning", text);
    $("ask").hidden = false;
  }

  drawSoon() {
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      this.#drawRoom();
      this.#drawLines();
      this.#drawRooms();
      this.#drawConnections();
    }, DRAW_DELAY);
  }

  #drawRoom() {
    const { room } = this, { own, nick } = this.#client, members = [...(room?.members(Date.now()) ?? [])];
    const kind = room ? kindOf(room) : "";
    const names = members.map(([peer, nick]) => nick ?? short(peer)).join(", ");
    setText("h-talk", room?.name ?? "No room");
    setText("kind", kind);
    $("kind").className = `kind ${kind}`;
    setText("with", [room?.isPlain && "plain", names && `with ${names}`].filter(Boolean).join(" · "));
    setText("text-label", room ? `Message to ${kind} room ${room.name}` : "Message");
    $("text").placeholder = $("text-label").textContent;
    setText("twin", kind === "public" ? lookAlikeWarning(room.name, this.#client.privateNames()) : "");
    setText("count", room ? String(members.length + 1) : "");
    setText("advice", this.#advice());
    setChildren("members", [[own.peer, `${nick} (you)`], ...members].map((member) => el("li", {}, ...named(...member))));
    $("invite").hidden = !room || room.access !== undefined;
    $("leave").hidden = !room;
    $("welcome").hidden = !own.peer.endsWith(nick) || Boolean(room?.isPlain);
    $("nick").placeholder = nick;
  }

  #advice() {
    const { room } = this, { connections, book } = this.#client.swarm;
    if (this.isReplaced) return "This page is open in another tab.";
    if (!book.size) return "This page knows no node. Paste an invitation.";
    if (!connections.length) {
      const failed = [...book.values()].findLast(({ error }) => error);
      return failed ? `No node answers: ${failed.error}. The page keeps trying.` : "";
    }
    if (!room) return "Join a public room by its name, or paste an invitation: a private room needs one.";
    if (room.access?.isRefused) return "You were removed from this room, or the invitation has ended. Ask an owner for a new one.";
    if (!room.topic) return "This room opens when one of its members is connected.";
    if (room.outOfTime) return `The messages of ${room.outOfTime} are not shown: its clock or this device's is wrong.`;
    return room.neighbours.length ? "" : "No other member is connected.";
  }

  #drawLines() {
    const log = $("log"), list = $("lines"), entries = chatOf(this.room);
    const isAtEnd = log.scrollHeight - log.scrollTop - log.clientHeight < 80;
    const lines = new Set(entries.map((entry, at) => (entry.missing ? this.#notice(entry) : this.#line(entry, entries[at - 1]))));
    for (const old of [...list.children]) if (!lines.has(old)) old.remove();
    let next = list.firstChild;
    for (const line of lines) {
      if (line === next) next = next.nextSibling;
      else list.insertBefore(line, next);
    }
    if (isAtEnd) log.scrollTop = log.scrollHeight;
    if (!document.hidden) for (const entry of entries) this.#read.add(entry);
  }

  // The element stays while its text does, so that screen readers do not repeat it.
  #notice({ author, nick, hole, missing }) {
    const line = el("li", { className: "note" }, `${missing} message${missing > 1 ? "s" : ""} from `, ...named(author, nick), " did not arrive");
    if (!line.isEqualNode(this.#lines.get(hole))) this.#lines.set(hole, line);
    return this.#lines.get(hole);
  }

  #line(entry, before) {
    const { author, nick, time, kind, text } = entry;
    if (!this.#lines.has(entry)) {
      const from = el("div", { className: "from" }, ...named(author, nick), el("time", {}, TIME.format(msOf(time))));
      const said = el("div", { className: "text" }, ...linked(kind === ACTION ? `${nick} ${text}` : text));
      this.#lines.set(entry, el("li", {}, from, said));
    }
    const line = this.#lines.get(entry);
    line.classList.toggle("own", author === this.#client.own.peer);
    line.classList.toggle("action", kind === ACTION);
    const isSameAuthor = before?.author === author && before.nick === nick && !before.missing;
    line.classList.toggle("more", isSameAuthor && msOf(time - before.time) < SAME_BREATH);
    return line;
  }

  #drawRooms() {
    const rooms = [...this.#client.rooms.values()], nearby = this.#client.nearby();
    const isUnread = (entry) => !entry.missing && !this.#read.has(entry) && msOf(entry.time) > this.#opened;
    const unread = rooms.map((room) => chatOf(room).filter(isUnread).length), all = unread.reduce((sum, count) => sum + count, 0);
    const item = (name, ...rest) => {
      const ariaCurrent = name === this.room?.name ? "true" : null;
      return el("li", {}, el("button", { type: "button", value: name, ariaCurrent }, el("bdi", {}, name), ...rest));
    };
    setChildren("roomlist", rooms.map((room, at) => item(room.name, " ", mark(kindOf(room)), badge(unread[at]))));
    setChildren("nearlist", nearby.map((name) => item(name, " ", mark("public"))));
    setChildren("all", [badge(all)]);
    $("nearby").hidden = !nearby.length;
    document.title = (all ? `(${all}) ` : "") + (this.room ? `${this.room.name} (${kindOf(this.room)}) · warren` : "warren");
  }

  #drawConnections() {
    const { own, swarm } = this.#client, { connections } = swarm;
    $("link").dataset.state = connections.length ? "on" : "off";
    setText("state", connections.length ? "Connected" : swarm.isRunning ? "Connecting …" : "Resting");
    setText("now", this.isReplaced ? "Use here" : "Try now");
    $("now").hidden = connections.length > 0;
    setText("id", own.peer);
    const item = (connection) => el("li", { title: connection.addr }, ...named(connection.peer), el("p", {}, pathOf(connection)));
    setChildren("peerlist", connections.map(item));
    setText("relays", [...swarm.reservations.relays].map(({ peer }) => short(peer)).join(", ") || "None");
  }
}
