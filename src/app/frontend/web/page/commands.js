// What a line of the user means. Each command returns the error, if there is one.
import { $, isSure, press, submit, toast } from "./dom.js";
import { invite } from "./invite.js";
import { toEnd } from "./log.js";
import { talkWith, tell } from "./messages.js";
import { post } from "./outbox.js";
import { findInvitation, hasLines, loneInvitation, refusal, watchPastes } from "./privacy.js";
import { saveEdit, withTarget } from "./revise.js";
import { enter, view } from "./rooms.js";
import { app, ask, can, emit, look, rooms, want } from "./state.js";

/** @import { Fields } from "./backend.js" */

const NO_ROOM = "you are in no room; /join ROOM enters one";

/** An invitation with only a name may be what is left of a private one. @param {string} text */
const refusalIfCut = (text) => (/^[^?#]+$/.test(loneInvitation(text) ?? "") ? "the invitation is damaged at its end; copy the whole line again" : undefined);

/** @param {string} room A name or an invitation, which the back end reads. */
const join = (room) => refusalIfCut(room) || (!findInvitation(room) && refusal(room)) || want("join", { room }, async (answer) => {
  await look();
  enter(answer.room);
});

/**
 * Leaves a room. A node keeps the room's history unless it gets `--delete`, but a browser cannot keep it, and so asks.
 * @param {string} [words] Any of a room and `--delete`.
 */
async function leave(words = "") {
  const rest = words.replace(/(^|\s)--delete(\s|$)/, " "), room = rest.trim() || app.room?.name;
  if (!room) return NO_ROOM;
  if (rest !== words) return want("leave", { room, delete: true });
  const { kind, items = [] } = rooms.get(room) ?? {};
  const question = `Leave ${room} and delete its messages here?${kind === "private" ? " You need an invitation to come back." : ""}`;
  const mustAsk = !can("slash") && (kind === "private" || items.some((item) => item.messageId || item.outboxId));
  if (!mustAsk || await isSure(question, "Leave")) return want("leave", { room });
}

/** @param {string} nick */
const rename = (nick) => refusal(nick) || want("nick", { nick: nick.trim() });

/** @param {string} addr */
const connect = (addr) => refusal(addr) || want("connect", { addr: addr.trim() }, () => toast("Dialling …"));

/**
 * Sends a direct message. Returns the error only if it was not sent, since the user then sends the text again.
 * @param {Fields} fields
 * @param {(answer: Fields) => any} then
 */
async function direct(fields, then) {
  const answer = await ask("direct", fields), { error, why } = answer;
  if (error === "not_stored" || error === "undelivered") return void toast(why);
  return why ?? then(answer);
}

/** @param {string} text */
function send(text, kind = "text") {
  const { room } = app;
  const sent = () => {
    if (room) room.mark = undefined;
    toEnd();
  };
  if (!room) return NO_ROOM;
  if (room.peer) return kind === "text" ? direct({ peerId: room.peer.peerId, text }, sent) : "/me works in rooms only";
  return withTarget(room, async (item) =>
    (await post("send", room, { kind, text, replyTo: item?.messageId, replyTimeMs: item?.timeMs })) ?? void sent());
}

/** @param {string} rest */
function msg(rest) {
  const [, nick, text] = /^(\S+)\s+([^]+)$/.exec(rest) || [];
  if (!can("direct")) return "Not sent: this page has no direct messages; use a node for them";
  if (!text) return "name the peer and the text: /msg NAME TEXT";
  return direct({ nick, text }, (answer) => enter(talkWith(answer).name));
}

const pair = (words = "") => want(undefined, { slash: "/pair " + words }, (answer) => {
  view("people");
  emit("pairing_begun", answer);
});

/**
 * @param {string} words Any of a room, `--as NAME`, `--once` and `--for TIME`.
 * @param {string} [role]
 */
function inviteBy(words, role) {
  const take = (pattern) => {
    const [option = "", value] = pattern.exec(words) || [];
    words = words.replace(option, "");
    return value;
  };
  const once = Boolean(take(/(?:^|\s)(--once)(?!\S)/));
  const name = take(/(?:^|\s)--as(?:[\s=]+|$)(\S*)/), validFor = take(/(?:^|\s)--for(?:[\s=]+|$)(\S*)/);
  const room = words.trim();
  return role && !room ? "name the room: /private ROOM" : invite(room || app.room?.name, role, name, { once, validFor });
}

/** @param {string} [room] */
export const makeCode = (room) => want("recovery_code", { room: room || app.room?.name }, (answer) => emit("recovery_code", answer));

const diagnose = () => {
  $("node").open = true;
  view("net");
};

/**
 * The commands that change the view, or are not for a page: what to do with words behind them, and what without. A node
 * reads all others by its own table, frontend/commands/table.rs.
 * @type {Record<string, (((words: string) => any) | null)[]>}
 */
const commands = {
  join: [join],
  nick: [rename],
  me: [(text) => send(text, "action")],
  msg: [msg],
  connect: [connect],
  pair: [pair, pair],
  send: [null, () => "a page sends files by the button beside this field"],
  leave: [leave, () => leave()],
  invite: [inviteBy, inviteBy],
  private: [(words) => inviteBy(words, "member")],
  "recovery-code": [makeCode, makeCode],
  peers: [null, diagnose],
};

/**
 * Has the node read a line and word the answer, as for a terminal.
 * @param {string} slash
 * @param {string} word
 */
function typed(slash, word) {
  if (!can("slash")) return `'${slash}' is none of /join ROOM, /nick NAME, /me TEXT, /connect ADDRESS, /invite, /leave`;
  if (/^(q|quit|exit)$/.test(word)) {
    return "/quit would end the node for everybody who uses it: close this page instead, or run 'warren quit'";
  }
  return want(undefined, { slash, outbox: true, room: app.room?.peer ? undefined : app.room?.name }, ({ shown }) => {
    if (shown) tell(shown);
    look();
  });
}

const isPaste = watchPastes($("text"));

/** @param {string} text */
export function say(text) {
  const peer = app.room?.peer;
  const isEdit = app.room?.target?.isEdit;
  // Without the check character: a mistyped code shows nearly all of the right one.
  const hasCode = /(^|\s)(?=\S*[g-z])([a-z\d]{4}-){3}[a-z\d]{4}(?![\w-])/i.test(text);
  if (hasCode && (isEdit || !/^\/(pair|msg)\s/.test(text)) && !peer) {
    return "Not sent: this looks like a pairing code. /pair CODE pairs. If it is something else, put it in quotes";
  }
  if (app.room && isEdit) return refusal(text) || saveEdit(app.room, text);
  if (loneInvitation(text) && !text.startsWith("//")) return join(text);
  if (isPaste(text)) {
    // As a text it would reach the room, which its author did not mean.
    if (!/^\s*\/msg\s/.test(text)) return refusal(text) || send(text);
    return "Not sent: a pasted /msg is not run. Type /msg NAME, and paste the text behind it";
  }
  const [, word, rest] = /^\/(?!\/)(\S*)\s*([^]*)$/.exec(text) || [];
  // An invitation is passed on only to one peer, and only on purpose.
  const isMeant = word === "join" || word === "msg" || (word === "revoke" && can("slash")) || (peer && text.startsWith("//"));
  const why = !isMeant && refusal(text);
  if (why) return why + (can("direct") ? ". /msg NAME TEXT passes an invitation to one peer" : "");
  if (word === undefined) return send(text.replace(/^\/\//, "/"));
  const [given, bare] = Object.hasOwn(commands, word) ? commands[word] : [];
  if (hasLines(text) && !/^(join|msg|me)$/.test(word)) return `/${word} takes one line; //${word} sends all as text`;
  if (peer && (/^(re(move|name|voke|ply)|edit|delete)$/.test(word) || (!rest && /^(leave|invite|history|members|recovery-code)$/.test(word)))) {
    return `/${word} works in rooms only`;
  }
  return given && rest ? given(rest) : bare ? bare("") : typed(text, word);
}

submit("join", "room", (room) => join(room.trim()));
submit("connect", "addr", connect);
submit("rename", "nick", rename);
submit("welcome", "name", rename);
press("leave", () => leave());
// The list changes, so its buttons share one handler.
$("nearlist").onclick = async ({ target }) => {
  const why = target.value && await join(target.value);
  if (why) toast(why);
};
