// Files between this node and one peer.
import { save, urlOf } from "./attachments.js";
import { readParts, writeParts } from "./bytes.js";
import { $, button, el, fill, icon, list, press, reveal, sized, storedInTab, toast, write } from "./dom.js";
import { unsentFiles } from "./drafts.js";
import { deviceLabel, fileName, label, withNames } from "./names.js";
import { view } from "./rooms.js";
import { app, ask, emit, on, rooms, want } from "./state.js";

/** @import { Fields } from "./backend.js" */

/** Ms that a browser gets to begin saving a file. */
const SAVING = 60_000;
/** Ms between two requests for the list while a transfer runs. A transfer that stalls sends no event with its falling rate. */
const REFRESH = 5000;
/** Peers to choose from, as many as a room lists. Any other is chosen among the members or the contacts. */
const RECEIVERS = 512;

/** @type {Map<number, Fields>} By their number. */
let transfers = new Map();
/** @type {Map<number, number>} The bytes of each download that this page has so far. */
const downloads = new Map();
/** @type {Map<number, string>} The names of the files that this page is copying to the node. */
const uploads = new Map();
/** @type {Map<number, string>} The same for copies that a reload or a lost connection has broken off. The node would wait for the rest. */
const broken = new Map(storedInTab("uploads"));
let receiver = "";

/**
 * Copies a file to the node, which sends it on, also when this page is closed.
 * @param {string} peerId
 * @param {string} name
 * @param {Blob} blob
 * @param {(bytes: number) => void} [onProgress]
 */
export async function sendFile(peerId, name, blob, onProgress) {
  const step = async (command) => {
    const [file] = (await app.backend.ask(command)).files;
    update(file);
    return file;
  };
  const { transfer, name: listedName } = await step({ cmd: "send_copy", peerId, name, size: blob.size });
  uploads.set(transfer, listedName);
  try {
    await writeParts(blob, (bytes) => step({ cmd: "upload", transfer, bytes }), onProgress);
  } catch (error) {
    broken.set(transfer, listedName);
    refresh();
    throw error;
  } finally {
    uploads.delete(transfer);
  }
}

/** @param {string} peerId */
export function chooseFile(peerId) {
  receiver = peerId;
  $("file").click();
}

/** @param {Fields} file */
async function download(file) {
  const { transfer, size } = file;
  const onProgress = (bytes) => {
    downloads.set(transfer, bytes);
    draw();
  };
  onProgress(0);
  try {
    const read = (offset) => app.backend.ask({ cmd: "download", transfer, offset });
    const url = urlOf(await readParts(size, read, onProgress));
    save(url, file);
    setTimeout(URL.revokeObjectURL, SAVING, url);
  } catch (error) {
    toast(Object(error).message);
  }
  downloads.delete(transfer);
  draw();
}

/**
 * A cause or an error without the advice that is meant for a shell.
 * @param {string} text
 */
const plain = (text) => withNames(text)
  .replace(/on that machine, type [^;]*/, "its owner can pair with this node, under Contacts")
  .split("; ").filter((part, i) => !i || !/ --\w|'warren /.test(part)).join("; ");

/** @param {Fields} file */
const isOffered = ({ direction, state }) => direction === "inbound" && state === "offered";

/**
 * A time in its two largest units, as "1 min 20 s".
 * @param {number} seconds
 */
function roughTime(seconds) {
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  if (hours >= 24) return `${Math.floor(hours / 24)} d ${hours % 24} h`;
  if (hours) return `${hours} h ${minutes % 60} min`;
  return minutes ? `${minutes} min ${seconds % 60} s` : `${seconds} s`;
}

/**
 * The rate, the time left and the path of a running transfer, as far as they are known.
 * @param {Fields} file
 */
function paceOf({ bytesPerSecond, secondsLeft, connection }) {
  const parts = [];
  if (bytesPerSecond !== undefined) parts.push(`${sized(bytesPerSecond)}/s`);
  if (secondsLeft !== undefined) parts.push(`${roughTime(secondsLeft)} left`);
  if (connection) {
    const { relay, transport } = connection;
    parts.push(`${relay ? `through the relay ${label(relay)}` : "direct"} by ${transport}`);
  }
  return parts.join(", ");
}

/** @param {Fields} file */
function rowOf(file) {
  const { transfer, state, size, path, cause } = file;
  const name = fileName(file);
  const isInbound = file.direction === "inbound";
  const isOffer = isOffered(file);
  const isHere = isInbound && state === "done";
  const isLoading = downloads.has(transfer);
  const usual = isHere ? "saved as " + path : cause ? `${state} (${plain(cause)})`
    : state === "preparing" ? "being copied to the node" : state;
  const how = !file.partial ? usual : isInbound ? `saved as ${path}; it ${cause}` : cause;
  const action = (text, key, act = () => want(key, { transfer })) =>
    button(key, act, text, { ariaLabel: `${text} ${name}` });
  const bar = (isLoading || /preparing|running/.test(state)) && el("progress", { ariaLabel: name });
  const about = el("span.soft", `${sized(size)} ${isInbound ? "from" : "to"} ${label(file)}: ${how}`);
  const pace = state === "running" && el("span.soft.pace");
  return el("div.file", { id: "file" + transfer }, icon("file"), el("span.lines", el("bdi", name), about, bar, pace),
    isOffer && action("Accept", "accept_file"),
    isHere && !isLoading && action("Download", "download", () => download(file)),
    !/done|cancelled|failed/.test(state) && action(isOffer ? "Decline" : "Cancel", "cancel_file"));
}

function draw() {
  const files = [...transfers.values()].reverse();
  const offers = files.filter(isOffered).length;
  // Progress is set afterwards, so that it leaves the buttons in place and no click is lost.
  for (const bar of $("filelist").querySelectorAll("progress")) bar.removeAttribute("value");
  for (const pace of $("filelist").querySelectorAll(".pace")) pace.replaceChildren();
  list("filelist", files.map(rowOf), "No file was sent or received yet.");
  for (const file of files) {
    const { transfer, offset, size } = file;
    const part = (downloads.get(transfer) ?? offset) / size || 0;
    $("file" + transfer).querySelector("progress")?.setAttribute("value", part);
    $("file" + transfer).querySelector(".pace")?.append(paceOf(file));
  }
  write("offers-count", offers ? String(offers) : "");
}

/** Offers the contacts, and the members who are online or were seen. A browser takes no files. */
function drawReceivers() {
  if (document.body.dataset.view !== "files") return;
  /** @type {Fields[]} */
  const members = [...rooms.values()].flatMap(({ name, members, known }) =>
    [...known.values(), ...members].map((peer) => ({ ...peer, room: name })));
  const peers = new Map([...members, ...app.contacts].map((peer) => [peer.peerId, peer]));
  const receivers = [...peers.values()].filter(({ peerId }) => peerId && peerId !== app.me.peerId && !app.browsers.has(peerId));
  const options = receivers.slice(0, RECEIVERS).map((peer) => el("option", deviceLabel(peer), { value: peer.peerId }));
  const { value } = $("receiver");
  fill("receiver", options.sort((one, other) => one.text.localeCompare(other.text)));
  if (options.some((option) => option.value === value)) $("receiver").value = value;
  reveal({ receivers: options.length, "no-receivers": !options.length });
}

/** @param {Fields} file */
function update(file) {
  transfers.set(file.transfer, file);
  draw();
}

$("file").onchange = async ({ target }) => {
  const [peerId, files] = [receiver, [...target.files]];
  target.value = "";
  view("files");
  for (const file of files) unsentFiles.add(file);
  for (const file of files) {
    await sendFile(peerId, file.name, file).catch(({ message }) => {
      emit("error", { error: "trouble", message: `${file.name} was not sent: ${plain(message)}` });
    });
    unsentFiles.delete(file);
  }
};
press("send-file", () => chooseFile($("receiver").value));
on("leaving", () => storedInTab("uploads", [...uploads, ...broken]));
// A tab that is closed cannot do this at its next start.
addEventListener("pagehide", () => uploads.forEach((_, transfer) => ask("cancel_file", { transfer })));
on("view draw", drawReceivers);
on("file_progress", update);
on("file", (file) => {
  update(file);
  if (isOffered(file)) toast(`${label(file)} offers ${fileName(file)}. See Files.`);
  if (file.partial) toast(`${fileName(file)} arrived with exceptions. See Files.`);
  else if (file.state === "failed") toast(`${fileName(file)}: ${plain(file.cause || "failed")}`);
});
on("looked", refresh);
setInterval(() => [...transfers.values()].some(({ state }) => state === "running") && refresh(), REFRESH);

async function refresh() {
  const { files } = await ask("files");
  if (!files) return;
  $("to-files").hidden = false;
  transfers = new Map(files.map((file) => [file.transfer, file]));
  for (const { transfer, name, state } of files) {
    if (state === "preparing" && broken.get(transfer) === name) ask("cancel_file", { transfer });
  }
  broken.clear();
  draw();
}
