// What the user does: forms, buttons and commands.
import { findInvitation, hasLines, loneInvitation, refusal, watchPastes } from "../../../src/face/web/page/privacy.js";
import { ensure } from "../bytes.js";
import { ACTION, TEXT, isRoomName } from "../rooms/envelope.js";
import { isInvitation, readInvitation } from "../rooms/invitation.js";
import { attempt } from "../tasks.js";
import { $, sentence, setText } from "./dom.js";

/** Blanks and invisible marks around a name, which no room has: `Room::read` in src/model.rs. */
const EDGES = /^[\s\u200b-\u200f\u202a-\u202e\u2060-\u206f]+|[\s\u200b-\u200f\u202a-\u202e\u2060-\u206f]+$/g;

/** Does some work, and shows its error at a field. */
async function report(field, work) {
  setText(`${field}-error`, "");
  try {
    await work();
  } catch (error) {
    setText(`${field}-error`, sentence(error));
  }
}

function onSubmit(field, work, giveBack = (text) => ($(field).value = text)) {
  $(field).form.onsubmit = (event) => {
    event.preventDefault();
    const text = $(field).value.trim();
    $(field).value = "";
    if (text) report(field, async () => {
      try {
        await work(text);
      } catch (error) {
        giveBack?.(text);
        throw error;
      }
    });
  };
}

/** Returns a text that has no part of a secret, or throws. */
function harmless(text) {
  const why = refusal(text);
  ensure(!why, why);
  return text;
}

function commandsOf(client, view) {
  const room = () => {
    ensure(view.room, "join a room first");
    return view.room;
  };
  const say = async (text, kind = TEXT) => {
    if (harmless(text)) await room().say(text, kind);
    $("log").scrollTop = $("log").scrollHeight;
  };
  return {
    say,
    me: (text) => say(text, ACTION),
    join: (line) => view.show(client.join(findInvitation(line) ?? harmless(line).replace(EDGES, ""))),
    nick: (nick) => client.rename(harmless(nick)),
    connect: (addr) => client.connect(harmless(addr)),
    leave() {
      if (room().access?.topic && !confirm(`Leave the private room '${room().name}'? You need an invitation to come back.`)) return;
      client.leave(room());
      view.show();
    },
    invite() {
      ensure(!room().access, "only an owner's node invites to a private room");
      $("line").value = client.invite(room());
      setText("line-label", `Others paste this line into their page or terminal to join the public room ${room().name}:`);
      $("invitation").hidden = false;
      $("line").select();
    },
  };
}

/** Takes an invitation from behind the page's address. Any site can put one there, so `join(line)` waits for a click. */
export function offerLink(view, join) {
  const line = findInvitation(location.hash) ?? location.hash.slice(1);
  // A site that frames the page could steer the click.
  if (!isInvitation(line) || top !== self) return;
  history.replaceState(null, "", location.pathname);
  const { name = "", secret } = attempt(() => readInvitation(line)) ?? {};
  if (!isRoomName(name)) return view.warn("The invitation in this link is damaged; copy the whole line again.");
  setText("offered", name);
  setText("offered-kind", secret ? "private" : "public");
  $("offer").hidden = false;
  $("decline").onclick = () => ($("offer").hidden = true);
  $("accept").onclick = () => {
    $("offer").hidden = true;
    join(line);
  };
  view.turnTo("talk");
}

export function bindControls(client, view, wake) {
  const commands = commandsOf(client, view), isPaste = watchPastes($("text"));
  const enter = async (line) => {
    const { room } = view;
    // A pasted /msg stays a command, which this page refuses: as a text it would reach the room.
    const command = isPaste(line) && !/^\/msg\s/.test(line) ? null : /^\/(\w+)(?:\s+|$)(.*)$/s.exec(line);
    const [, name = loneInvitation(line) ? "join" : "say", rest = line] = command ?? [];
    try {
      ensure(name !== "msg", "not sent: this page has no direct messages; use a node for them");
      if (name !== "join") harmless(line);
      ensure(Object.hasOwn(commands, name), `'/${name}' is none of the commands /${Object.keys(commands).join(", /")}`);
      ensure(!hasLines(line) || ["say", "me", "join"].includes(name), `'/${name}' takes one line; /say before it sends all as text`);
      if (name === "say") setText("send", "Sending …");
      await commands[name](rest);
    } catch (error) {
      view.returnDraft(room, line);
      throw error;
    } finally {
      setText("send", "Send");
    }
  };
  onSubmit("text", enter, null);
  onSubmit("room", commands.join);
  onSubmit("nick", commands.nick);
  onSubmit("name", commands.nick);
  onSubmit("addr", commands.connect);
  $("text").onkeydown = (event) => {
    if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
    event.preventDefault();
    $("say").requestSubmit();
  };
  $("roomlist").onclick = $("nearlist").onclick = ({ target }) => {
    const button = target.closest("button");
    if (button) report("room", () => view.show(client.join(button.value)));
  };
  for (const button of $("views").children) button.onclick = () => view.turnTo(button.dataset.to);
  $("invite").onclick = () => report("text", commands.invite);
  $("leave").onclick = commands.leave;
  $("close").onclick = () => ($("invitation").hidden = true);
  $("dismiss").onclick = () => ($("ask").hidden = true);
  $("now").onclick = () => (view.isReplaced ? location.reload() : wake());
  // A page from http:// has no `navigator.clipboard`.
  $("copy").onclick = () => {
    $("line").select();
    document.execCommand("copy");
  };
  $("switch").hidden = location.pathname !== "/peer";
}
