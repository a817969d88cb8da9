// The files that wait above the field for the next Send.
import { urlOf } from "./attachments.js";
import { $, complain, el, icon, iconButton, isSure, sized, toast } from "./dom.js";
import { toEnd } from "./log.js";
import { remember } from "./messages.js";
import { prepared } from "./photo.js";
import { app, emit, on } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Room } from "./state.js" */

/** The largest value that a room takes: LARGE_BYTES in src/base/limits/bodies.rs. */
const LARGE_BYTES = 16 * 1024 * 1024;
/** The errors after which a file is in the room all the same, and must not be sent twice. */
const PUBLISHED = ["not_stored", "undelivered"];

/** @type {Promise<unknown>} Files are prepared one by one, and Send waits for them. */
let staging = Promise.resolve();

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
export function attach(files) {
  const { room } = app;
  if (!room) return;
  complain("text");
  for (const file of files) {
    staging = staging.then(() => stage(room, file))
      .catch(({ message }) => complain("text", `${file.name}: ${message}`));
  }
  $("text").focus();
}

/**
 * The files of a room that are not being sent yet.
 * @param {Room} room
 */
export async function stagedIn(room) {
  await staging;
  return room.staged.filter(({ bar }) => bar.hidden);
}

/**
 * Sends the files of a room. Returns the error of the first that fails, which then stays in the tray with all later ones.
 * @param {Room} room
 * @param {string} caption The text that follows the files. It is saved with the draft until then.
 * @param {Fields} reply The fields that make a message a reply. Without a caption, the first file gets them.
 * @returns {Promise<string | undefined>}
 */
export async function sendStaged(room, caption, reply) {
  const files = await stagedIn(room);
  /** @type {(file: Fields, isBusy: boolean) => void} */
  const setBusy = (file, isBusy) => {
    file.bar.hidden = !isBusy;
    file.drop.hidden = isBusy;
    file.caption = isBusy && file === files.at(-1) && caption;
  };
  for (const file of files) setBusy(file, true);
  for (const file of files) {
    const { name, mediaType, blob, bar } = file;
    /** @param {number} bytes */
    const onProgress = (bytes) => (bar.value = bytes);
    const links = !caption && file === files[0] && reply;
    try {
      if (room.peer) await app.backend.sendFile?.(room.peer.peerId, name, blob, onProgress);
      else await app.backend.upload({ room: room.name, name, mediaType, blob, original: file.isUnread, ...links }, onProgress);
    } catch (failure) {
      const { error, message } = Object(failure);
      if (room.peer || !PUBLISHED.includes(error)) {
        for (const other of files) setBusy(other, false);
        return `${name} was not sent${caption && ", and so neither was your text"}: ${message.replace(/^not sent: /, "")}`;
      }
      emit("error", { error: "trouble", message });
    }
    unstage(room, file);
    remember(room);
    if (room.peer) toast(`${name} is offered. See it under Files.`);
    if (room === app.room) toEnd();
  }
}

on("shown", drawTray);
