// The field in which the user writes, and the files that wait above it for the next Send.
import { urlOf } from "./attachments.js";
import { say } from "./commands.js";
import { $, complain, el, icon, iconButton, isSure, press, sized, submit, toast } from "./dom.js";
import { toEnd } from "./log.js";
import { remember } from "./messages.js";
import { prepared } from "./photo.js";
import { loneInvitation } from "./privacy.js";
import { app, ask, on } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Room } from "./state.js" */

/** The largest value that a room takes: LARGE_BYTES in src/base/limits/bodies.rs. */
const LARGE_BYTES = 16 * 1024 * 1024;
/** Ms between two typing marks. */
const TYPING = 4000;

const field = $("text");
let typedMs = 0;
/** @type {Promise<unknown>} Files are prepared one by one, and Send waits for them. */
let staging = Promise.resolve();

function grow() {
  field.style.height = "auto";
  field.style.height = field.scrollHeight + 2 + "px";
}

const drawTray = () => $("tray").replaceChildren(...(app.room?.staged || []).map(({ chip }) => chip));

/**
 * @param {Room} room
 * @param {Fields} file
 */
function unstage(room, file) {
  room.staged = room.staged.filter((other) => other !== file);
  URL.revokeObjectURL(file.url);
  drawTray();
}

/**
 * @param {Room} room
 * @param {File} chosen
 */
async function stage(room, chosen) {
  /** @type {Fields} */
  const file = await prepared(chosen);
  const { name, blob: { size } } = file;
  if (!room.peer && size > LARGE_BYTES) throw Error("a room takes up to 16 MB. Choose one member to send it to");
  if (!size) throw Error("it is empty");
  const question = `This browser cannot read ${name}, so it cannot take out where the picture was taken.`;
  if (file.isUnread && !(await isSure(question, "Attach it as it is"))) return;
  file.url = file.isPicture && urlOf(file.blob);
  file.bar = el("progress", { hidden: true, max: size, ariaLabel: "Sending " + name });
  file.drop = iconButton("close", () => unstage(room, file), "Remove " + name);
  const about = el("span.soft", sized(size), file.isClean ? ", without location" : "");
  const thumb = file.url ? el("img", { src: file.url, alt: "" }) : icon("file");
  file.chip = el("li.file", thumb, el("span.lines", el("bdi", name), about, file.bar), file.drop);
  room.staged.push(file);
  drawTray();
}

/** @param {Iterable<File>} files */
function attach(files) {
  const { room } = app;
  if (!room) return;
  complain("text");
  for (const file of files) {
    staging = staging.then(() => stage(room, file))
      .catch(({ message }) => complain("text", `${file.name}: ${message}`));
  }
  field.focus();
}

/** @param {Room} room */
async function sendStaged(room) {
  await staging;
  const files = room.staged.filter(({ bar }) => bar.hidden);
  const setBusy = (file, isBusy) => (file.bar.hidden = !(file.drop.hidden = isBusy));
  for (const file of files) setBusy(file, true);
  for (const file of files) {
    const { name, mediaType, blob, bar } = file;
    const onProgress = (bytes) => (bar.value = bytes);
    try {
      if (room.peer) await app.backend.sendFile?.(room.peer.peerId, name, blob, onProgress);
      else await app.backend.upload({ room: room.name, name, mediaType, blob, original: file.isUnread }, onProgress);
      unstage(room, file);
      remember(room);
      if (room.peer) toast(`${name} is offered. See it under Files.`);
      if (room === app.room) toEnd();
    } catch (error) {
      setBusy(file, false);
      toast(`${name} was not sent: ${Object(error).message}`);
    }
  }
}

submit("say", "text", async (text) => {
  const { room } = app;
  typedMs = 0;
  const why = await say(text);
  if (!why || !room || room === app.room) return why;
  // It must not come back into the field of another room.
  room.draft ||= text;
  toast(why);
});
// Before the field is emptied. A command, an edit or an invitation is no message that files would go with.
$("say").addEventListener("submit", () => {
  if (app.room && !app.room.target?.isEdit && !/^\/(?!\/)/.test(field.value) && !loneInvitation(field.value)) sendStaged(app.room);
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
  if (before) {
    before.draft = field.value;
    field.value = app.room?.draft || "";
  }
  typedMs = 0;
  complain("text");
  drawTray();
  grow();
});
on("view", grow);
