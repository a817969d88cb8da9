// The frame of Devices, which shows the table or one device. Only the node's page has this part.
//
// The place's detail is `PEER~FILTER`, and either part may be missing.
import { menuButton } from "./device-actions.js";
import { drawTable, table } from "./device-table.js";
import { closeDevice, deviceView, drawDevice } from "./device-view.js";
import { $, batched, button, dated, el, fill, iconButton, reveal, sentence, write } from "./dom.js";
import { fleet, isInSight, judge, now, refresh, refreshIfDue } from "./fleet.js";
import { go, place } from "./place.js";
import { loadOlder, loadRoom, mayBeSilent, needsOlder } from "./readings.js";
import { app, on } from "./state.js";

/** @import { Device } from "./fleet.js" */
/** @import { Author } from "./readings.js" */

/** Ms between two drawings while readings arrive. */
const REDRAW = 1000;
/** Ms between two drawings while nothing happens, which advance the ages. */
const TICK = 2000;
/** Ms after which the devices are asked for although the page's own poll has not returned, as when the node hangs. */
const OVERDUE = 6000;
/** Searches for silent leaves after each listing of the devices. A search may read the whole history, so the node gets pauses. */
const SEARCHES = 50;
/** What the badge counts. The other troubles are known only while Devices is in sight. */
const BADGE = "waiting or long offline";

/** @type {Device[]} The devices on the screen. */
let shown = [];
/** The peer ID of the device that was last drawn, or an empty text for the table. */
let drawnPeer = "";
let isLoading = false;

/** Returns the opened device's peer ID and the filter. */
const detail = () => /^([^~]*)~?(.*)/s.exec(place.detail)?.slice(1) || [];

/** @type {(peerId: string, filter: string, isCorrection?: boolean) => void} */
const open = (peerId, filter, isCorrection) => go({ view: "devices", detail: peerId + (filter && "~" + filter) }, isCorrection);

/** Loads the recent values of all devices, then older values for those on the screen, and then for leaves that may be silent. */
async function loadValues() {
  if (isLoading || fleet.doubt || !fleet.listedMs) return;
  isLoading = true;
  try {
    const devices = [...fleet.devices.values()];
    for (const room of app.me.rooms) await loadRoom(room, devices.filter(({ rooms }) => rooms.includes(room)).length || 1);
    const connected = devices.filter(({ entry }) => entry.online).flatMap(({ authors }) => authors);
    /** @param {Author} author */
    const isSuspect = (author) => mayBeSilent(author, now());
    const suspects = connected.filter(isSuspect).slice(0, SEARCHES);
    // The devices on the screen may change during a search.
    while (isInSight()) {
      const author = shown.flatMap(({ authors }) => authors).find(needsOlder) || suspects.find(isSuspect);
      if (!author || !await loadOlder(author)) break;
    }
  } finally {
    isLoading = false;
  }
}

function draw() {
  if (!isInSight()) return;
  const [peerId, filter] = detail();
  const device = fleet.devices.get(peerId);
  // The device was removed, or the address is wrong.
  if (peerId && !device && fleet.listedMs) return open("", filter, true);
  judge();
  $("devices").classList.toggle("doubted", Boolean(fleet.doubt));
  write("devices-doubt", sentence(fleet.doubt) + (fleet.listedMs ? ` This was the state at ${dated(fleet.listedMs)}.` : ""));
  write("h-devices", device?.name || "Devices");
  write("device-about", device?.about || "");
  fill("device-more", [device && menuButton(device)]);
  reveal({ "devices-error": fleet.doubt, "device-table": !peerId, "device-view": device, "devices-leave": !peerId, "device-leave": peerId });
  if (device) drawDevice(device);
  else closeDevice();
  shown = device ? [device] : drawTable(filter);
  // The focus follows the user into a device, and back to its row.
  if (peerId !== drawnPeer) (peerId ? $("device-leave") : table.querySelector(`[data-key="${CSS.escape(drawnPeer)}"]`))?.focus();
  drawnPeer = peerId;
}

/** Draws at once, and loads what the drawing lacks. */
function update() {
  draw();
  if (isInSight()) loadValues();
}

const leave = Object.assign(iconButton("back", () => go({ view: "rooms", detail: "" }), "Rooms"), { id: "devices-leave", className: "round back" });
$("devices").append(
  el("div.head", leave, Object.assign(iconButton("back", () => open("", detail()[1]), "All devices"), { id: "device-leave", hidden: true }),
    el("div.lines", el("h2", el("bdi", { id: "h-devices" }, "Devices")), el("bdi.soft", { id: "device-about" })), el("div", { id: "device-more" })),
  el("div.warning", { id: "devices-error", hidden: true }, el("p", { id: "devices-doubt", role: "alert" }), button("retry", () => {
    if (!$("now").hidden) $("now").click();
    refresh();
  }, "Try again")),
  el("p", { id: "devices-done", role: "status" }),
  table,
  deviceView);
$("to-devices").append(el("span.badge", { id: "devices-count" }));

on("open_device", ({ peerId }) => {
  // The outcome of an earlier action would seem to be about this device.
  write("devices-done", "");
  open(peerId, detail()[1]);
});
on("filter_devices", ({ filter, isTyped }) => open("", filter, isTyped));
on("fleet view", update);
on("view", () => {
  if (place.view === "devices") return;
  write("devices-done", "");
  closeDevice();
});
on("readings", batched(draw, REDRAW));
on("looked", () => {
  const { waitingLeaves, overdueLeaves } = app.me;
  const count = (waitingLeaves?.count || 0) + (overdueLeaves?.count || 0);
  fill("devices-count", [count && el("span", { title: BADGE }, String(count), el("span.vh", " " + BADGE))]);
});
setInterval(() => {
  refreshIfDue(OVERDUE);
  draw();
}, TICK);
