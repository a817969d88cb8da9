// The typed commands that only a node has. The member page is built without them.
import { commands, inviteBy } from "./commands.js";
import { direct, talkWith } from "./direct.js";
import { tell } from "./messages.js";
import { enter, view } from "./rooms.js";
import { app, emit, look, want } from "./state.js";

/** @param {string} rest */
function msg(rest) {
  const [, nick, text] = /^(\S+)\s+([^]+)$/.exec(rest) || [];
  if (!text) return "name the peer and the text: /msg NAME TEXT";
  return direct({ nick, text }, (answer) => enter(talkWith(answer).name));
}

const pair = (words = "") => want(undefined, { slash: "/pair " + words }, (answer) => {
  view("people");
  emit("pairing_begun", answer);
});

/** @param {string} [room] */
export const makeCode = (room) => want("recovery_code", { room: room || app.room?.name, preview: true }, (answer) => emit("recovery_code", answer));

/**
 * Has the node read a line by its own table, frontend/commands/table.rs, and word the answer as for a terminal.
 * @param {string} slash
 * @param {string} word
 */
function typed(slash, word) {
  if (/^(q|quit|exit)$/.test(word)) {
    return "/quit would end the node for everybody who uses it: close this page instead, or run 'warren quit'";
  }
  return want(undefined, { slash, outbox: true, room: app.room?.peer ? undefined : app.room?.name }, ({ shown }) => {
    if (shown) tell(shown);
    look();
  });
}

Object.assign(commands.known, {
  msg: [msg],
  pair: [pair, pair],
  send: [null, () => "a page sends files by the button beside this field"],
  private: [(/** @type {string} */ words) => inviteBy(words, "member")],
  "recovery-code": [makeCode, makeCode],
});
commands.other = typed;
