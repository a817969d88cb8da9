// The field in which the user writes.
import { say, send } from "./commands.js";
import { $, complain, press, reveal, submit, toast } from "./dom.js";
import { DOUBT, loneInvitation } from "./privacy.js";
import { giveBack } from "./revise.js";
import { app, ask, on } from "./state.js";
import { attach, stagedIn } from "./tray.js";

/** Ms between two typing marks. */
const TYPING = 4000;

const field = $("text");
let typedMs = 0;

function grow() {
  field.style.height = "auto";
  field.style.height = field.scrollHeight + 2 + "px";
}

submit("say", "text", async (text, { submitter }) => {
  const { room } = app;
  typedMs = 0;
  const why = await say(text, submitter === $("anyway"));
  // The text must not be lost if the user is typing the next one, nor come back into the field of another room.
  if (why && room && (room !== app.room || field.value)) giveBack(room, text);
  if (why && room && room !== app.room) return toast(why);
  reveal({ anyway: why?.includes(DOUBT) });
  return why;
});
// Files without a text. This runs before the field is emptied.
$("say").addEventListener("submit", async () => {
  const { room } = app;
  if (field.value.trim() || !room || room.target?.isEdit) return;
  if ((await stagedIn(room)).length && room === app.room) complain("text", await send(""));
}, true);
field.onkeydown = (event) => {
  if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
  event.preventDefault();
  $("say").requestSubmit();
};
field.onchange = grow;
field.oninput = () => {
  const { room } = app;
  grow();
  reveal({ anyway: false });
  if (!room || !/^[^/]/.test(field.value) || Date.now() - typedMs < TYPING) return;
  typedMs = Date.now();
  ask("typing", room.peer ? { peerId: room.peer.peerId } : { room: room.name });
};
for (const input of [field, $("room")]) {
  input.onpaste = (event) => {
    const { files } = event.clipboardData;
    const text = event.clipboardData.getData("text");
    const invitation = loneInvitation(text);
    // Office programs add a picture to copied text; file managers add the name to a file.
    if (input === field && files.length && (!text || text.includes(files[0].name))) attach(files);
    else if (invitation && !input.value && !(input === field && app.room?.target?.isEdit)) {
      // A pasted invitation needs no more keys.
      input.value = invitation;
      input.form.requestSubmit();
    } else return;
    event.preventDefault();
  };
}
press("attach", () => $("attached").click());
$("attached").onchange = ({ target }) => {
  attach([...target.files]);
  target.value = "";
};
// A file that is dropped anywhere else would replace the page.
document.ondragover = document.ondrop = (event) => {
  if (!event.dataTransfer?.types.includes("Files")) return;
  event.preventDefault();
  if (event.type === "drop" && $("log").clientHeight) attach(event.dataTransfer.files);
};
on("shown", ({ before }) => {
  if (before) before.draft = field.value;
  // The user may have begun to type before the first room was known.
  if (before || !field.value) field.value = app.room?.draft || "";
  typedMs = 0;
  complain("text");
  reveal({ anyway: false });
  grow();
});
on("view", grow);
