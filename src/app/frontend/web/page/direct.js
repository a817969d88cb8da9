// Direct messages, and which peers cannot get any. Only the node's page has this part.
import { commands } from "./commands.js";
import { stored, toast } from "./dom.js";
import { add } from "./messages.js";
import { place } from "./place.js";
import { app, ask, look, on, redraw, roomOf, rooms } from "./state.js";
import { sendStaged } from "./tray.js";

/** @import { Fields } from "./backend.js" */

/** Member pages that are remembered, which covers the phones of several full rooms. */
const BROWSERS = 256;
/** Conversations with single peers that are listed. */
const CONVERSATIONS = 64;

/** The node calls a message `sent` while it is in its own outbox, which it may never leave. */
const STATES = { sent: "undelivered, in the outbox", held: "in the mailbox", delivered: "delivered", expired: "not delivered" };

app.browsers = new Set(stored("browsers")?.split(" "));

/** @type {(state: string, peerId: string) => string | undefined} */
const fateOf = (state, peerId) => (state === "sent" && app.browsers.has(peerId) ? "cannot be delivered to a member page" : STATES[state]);

/**
 * Remembers which peers are member pages.
 * @param {Fields[]} peers Connected peers, or the devices of a roster.
 */
export function noteBrowsers(peers = app.peers) {
  for (const { peerId, agent, version } of peers) {
    const isBrowser = version === "page" || agent?.startsWith("warren-page/");
    if (!isBrowser || app.browsers.has(peerId)) continue;
    app.browsers = new Set([...app.browsers, peerId].slice(-BROWSERS));
    stored("browsers", [...app.browsers].join(" "));
    for (const item of rooms.get("@ " + peerId)?.items || []) item.fate = fateOf(item.state, peerId);
    redraw();
  }
}

/**
 * The conversation with a peer, which is listed among the rooms. No room has a space in its name.
 * @param {Fields} peer
 */
export function talkWith({ peerId, nick, nickTaken }) {
  const others = [...rooms.values()].filter((room) => room.peer && room !== app.room);
  const room = roomOf("@ " + peerId);
  if (!room.peer && others.length >= CONVERSATIONS) rooms.delete((others.find(({ unread }) => !unread) || others[0]).name);
  if (nick || !room.peer) room.peer = { peerId, nick, nickTaken };
  return room;
}

/**
 * Adds a direct message that was received, or one of this node with its state.
 * @param {Fields} event
 * @param {number} [readMs]
 */
function addDirect(event, readMs) {
  const { state, peerId, messageId } = event;
  const room = talkWith(event);
  const fate = fateOf(state, peerId);
  const own = fate && { peerId: app.me.peerId, nick: app.me.nick, nickTaken: false, isOwn: true };
  add(room, { ...event, ...own }, readMs);
  if (fate) Object.assign(room.items.find((item) => item.messageId === messageId) || {}, { fate, state });
  redraw();
}

/**
 * Sends a direct message. Returns the error only if it was not sent, since the user then sends the text again.
 * @param {Fields} fields
 * @param {(answer: Fields) => any} then
 */
export async function direct(fields, then) {
  const answer = await ask("direct", fields), { error, why } = answer;
  if (error === "not_stored" || error === "undelivered") return void toast(why);
  return why ?? then(answer);
}

commands.sendToPeer = async (room, text, kind, onSent) => {
  const peerId = room.peer?.peerId;
  if (app.browsers.has(peerId)) return "Not sent: this member uses the member page, which has no direct messages. Write in a room";
  if (kind !== "text") return "/me works in rooms only";
  const why = await sendStaged(room, text, {});
  return why || !text ? why : direct({ peerId, text }, onSent);
};
on("peers", () => noteBrowsers());
on("looked", () => noteBrowsers([...rooms.values()].flatMap(({ roster }) => roster?.devices || [])));
on("direct direct_state", addDirect);
on("started lagged", async () => {
  // A reload returns to the conversation that was in sight.
  if (place.room.startsWith("@ ")) talkWith({ peerId: place.room.slice(2) });
  await look();
  const { messages } = await ask("inbox", { peek: true });
  app.hasMail = Boolean(messages);
  for (const event of messages || []) addDirect(event, Infinity);
});
