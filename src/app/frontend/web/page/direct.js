// Direct messages, and which peers cannot get any. Only the node's page has this part.
import { stored } from "./dom.js";
import { add, talkWith } from "./messages.js";
import { app, ask, look, on, redraw, rooms } from "./state.js";

/** @import { Fields } from "./backend.js" */

/** Member pages that are remembered, which covers the phones of several full rooms. */
const BROWSERS = 256;

/** The node calls a message `sent` while it is in its own outbox. */
const STATES = { sent: "not delivered yet", held: "in the mailbox", delivered: "delivered", expired: "not delivered" };

app.browsers = new Set(stored("browsers")?.split(" "));

/** @type {(state: string, peerId: string) => string | undefined} */
const fateOf = (state, peerId) => (state === "sent" && app.browsers.has(peerId) ? "cannot be delivered to a member page" : STATES[state]);

/**
 * Remembers which of the connected peers are member pages. The node knows that only while they are connected.
 * @param {Fields[]} peers
 */
export function noteBrowsers(peers = app.peers) {
  for (const { peerId, agent } of peers) {
    if (!agent?.startsWith("warren-page/") || app.browsers.has(peerId)) continue;
    app.browsers = new Set([...app.browsers, peerId].slice(-BROWSERS));
    stored("browsers", [...app.browsers].join(" "));
    for (const item of rooms.get("@ " + peerId)?.items || []) item.fate = fateOf(item.state, peerId);
    redraw();
  }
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

on("peers", () => noteBrowsers());
on("direct direct_state", addDirect);
on("started lagged", async () => {
  await look();
  const { messages } = await ask("inbox", { peek: true });
  app.hasMail = Boolean(messages);
  for (const event of messages || []) addDirect(event, Infinity);
});
