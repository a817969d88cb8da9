// What a line of the user means. Each command returns the error, if there is one.
import { $, isSure, press, submit, toast } from "./dom.js";
import { invite } from "./invite.js";
import { toEnd } from "./log.js";
import { givenName } from "./names.js";
import { post } from "./outbox.js";
import { DOUBT, findInvitation, hasLines, loneInvitation, pairingRefusal, refusal, watchPastes } from "./privacy.js";
import { saveEdit, withTarget } from "./revise.js";
import { enter, view } from "./rooms.js";
import { app, can, look, rooms, want } from "./state.js";
import { sendStaged } from "./tray.js";

/** @import { Room } from "./state.js" */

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

/**
 * Changes the nickname. That has no effect in a room whose roster names this device.
 * @param {string} nick
 */
function rename(nick) {
  const name = givenName(app.room);
  if (name) return `Not changed: in ${app.room?.name} you are ${name}. Only an owner can change that, with /rename`;
  return refusal(nick) || want("nick", { nick: nick.trim() }, () => {
    const others = [...rooms.values()].filter(givenName).map((room) => `${givenName(room)} in ${room.name}`);
    if (others.length) toast(`You stay ${others.join(", ")}. Only an owner can change that.`);
    look();
  });
}

/** @param {string} addr */
const connect = (addr) => refusal(addr) || want("connect", { addr: addr.trim() }, () => toast("Dialling …"));

/**
 * Sends a text after the files in the tray, and only if they have left.
 * @param {string} text It may be empty if there are files.
 */
export function send(text, kind = "text") {
  const { room } = app;
  if (!room) return NO_ROOM;
  const sent = () => {
    room.mark = undefined;
    toEnd();
  };
  if (room.peer) return commands.sendToPeer?.(room, text, kind, sent);
  return withTarget(room, async (item) => {
    const reply = { replyTo: item?.messageId, replyTimeMs: item?.timeMs };
    const why = kind === "text" ? await sendStaged(room, text, reply) : undefined;
    if (why || !text) return why;
    return (await post("send", room, { kind, text, ...reply })) ?? void sent();
  });
}

/**
 * @param {string} words Any of a room, `--as NAME`, `--once` and `--for TIME`.
 * @param {string} [role]
 */
export function inviteBy(words, role) {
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

const diagnose = () => {
  $("node").open = true;
  view("net");
};

/**
 * `known` has for each command what to do with words behind it, and what without. `other` gets all other lines. The node's
 * page extends both in slash.js, and adds `sendToPeer` in direct.js.
 * @type {{known: Record<string, (((words: string) => any) | null)[]>, other: (slash: string, word: string) => any,
 *   sendToPeer?: (room: Room, text: string, kind: string, onSent: () => void) => Promise<string | undefined>}}
 */
export const commands = {
  known: {
    join: [join],
    nick: [rename],
    me: [(text) => send(text, "action")],
    msg: [() => "Not sent: this page has no direct messages; use a node for them"],
    connect: [connect],
    leave: [leave, () => leave()],
    invite: [inviteBy, inviteBy],
    peers: [null, diagnose],
  },
  other: (slash) => `'${slash}' is none of /join ROOM, /nick NAME, /me TEXT, /connect ADDRESS, /invite, /leave`,
};

const isPaste = watchPastes($("text"));

/**
 * @param {string} text
 * @param {boolean} isConfirmed The user has answered that the text is not the secret which it resembles.
 */
export function say(text, isConfirmed) {
  const peer = app.room?.peer;
  const isEdit = app.room?.target?.isEdit;
  const leak = !peer && (isEdit || !/^\/(pair|msg)\s/.test(text)) && pairingRefusal(text, isConfirmed);
  if (leak) return leak;
  const secret = refusal(text, isConfirmed);
  if (app.room && isEdit) return secret || saveEdit(app.room, text);
  if (loneInvitation(text) && !text.startsWith("//")) return join(text);
  if (isPaste(text)) {
    // As a text it would reach the room, which its author did not mean.
    if (!/^\s*\/msg\s/.test(text)) return secret || send(text);
    return "Not sent: a pasted /msg is not run. Type /msg NAME, and paste the text behind it";
  }
  const [, word, rest] = /^\/(?!\/)(\S*)\s*([^]*)$/.exec(text) || [];
  // An invitation is passed on only to one peer, and only on purpose.
  const isMeant = word === "join" || word === "msg" || (word === "revoke" && can("slash")) || (peer && text.startsWith("//"));
  if (secret && !isMeant) return secret + (can("direct") && !secret.includes(DOUBT) ? ". /msg NAME TEXT passes an invitation to one peer" : "");
  if (word === undefined) return send(text.replace(/^\/\//, "/"));
  const [given, bare] = Object.hasOwn(commands.known, word) ? commands.known[word] : [];
  if (hasLines(text) && !/^(join|msg|me)$/.test(word)) return `/${word} takes one line; //${word} sends all as text`;
  if (peer && (/^(re(move|name|voke|ply)|edit|delete)$/.test(word) || (!rest && /^(leave|invite|history|members|recovery-code)$/.test(word)))) {
    return `/${word} works in rooms only`;
  }
  return given && rest ? given(rest) : bare ? bare("") : commands.other(text, word);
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
