// What an operator can do with a device: its menu, and the questions before a change. Only the node's page has this part.
import { button, el, sentence, toast, write } from "./dom.js";
import { age, fleet, isInSight, isLeaf, refresh } from "./fleet.js";
import { short } from "./names.js";
import { removals } from "./owning.js";
import { openPerson } from "./people.js";
import { app, ask, emit, look, on, rooms } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Device } from "./fleet.js" */

/** Pixels between the menu and the edge of the window. */
const EDGE = 8;
const NOT_ALLOWED = "For this, open the page as localhost on the machine of a node without a proxy, or start the node with --web-grants.";

const menu = el("dialog", { id: "device-menu", ariaLabel: "Actions for a device" });
const dialog = el("dialog", { id: "device-question" });
dialog.setAttribute("aria-labelledby", "h-device-question");
document.body.append(menu, dialog);

/**
 * Asks before a command, and gives it. After an error, the question stays open.
 * @param {object} question
 * @param {string} question.verb
 * @param {string} question.name The device's name.
 * @param {any[]} question.parts The explanation, and any field.
 * @param {() => Promise<Fields>} question.act Gives the command.
 * @param {string} question.done Says what has happened.
 * @param {boolean} [question.isAllowed] Whether this page may give the command.
 */
function propose({ verb, name, parts, act, done, isAllowed = app.mayGrant }) {
  const error = el("p.error", { role: "alert" }, !isAllowed && NOT_ALLOWED);
  const yes = el("button.main", verb, { hidden: !isAllowed, value: verb });
  /** @param {Event} event */
  const onsubmit = async (event) => {
    event.preventDefault();
    yes.disabled = true;
    const { why, notes = [] } = await act();
    // A change may have taken effect although it has failed, as when it was not stored.
    await refresh();
    yes.disabled = false;
    look();
    const text = [why || done, ...notes].map((note) => sentence(note.replace("'warren approve'", "approval"))).join(" ");
    // The user may have closed this question in the meantime, or opened another one.
    const isAsked = dialog.open && yes.isConnected;
    if (isAsked && why) {
      error.textContent = text;
      return yes.focus();
    }
    if (isAsked) dialog.close();
    if (isInSight()) write("devices-done", text);
    else toast(text);
  };
  write("devices-done", "");
  dialog.replaceChildren(el("form.body", { onsubmit }, el("h2", { id: "h-device-question" }, verb + " ", el("bdi", name)), ...parts, error,
    el("div.row", button("Cancel", () => dialog.close(), "Cancel"), yes)));
  dialog.showModal();
}

/** @param {Device} device */
function admit({ entry: { room, peerId, name: claimed, reason }, name }) {
  const isNamesake = (entry) => isLeaf(entry) && !entry.waiting && entry.room === room && entry.name === claimed;
  const old = [...fleet.devices.values()].find(({ entry }) => isNamesake(entry))?.entry;
  const state = old?.online ? "is still online" : old?.lastSeenMs ? "was last seen " + age(old.lastSeenMs) : "is offline";
  propose({
    verb: old ? "Replace" : "Admit",
    name,
    parts: [
      el("p", `The device ${short(peerId)} waits to join ${room}, because ${reason}. Admit only a device that you know.`),
      old && el("p.problem", `It takes the place of the leaf ${short(old.peerId)}, which ${state}. `,
        "That leaf is removed for good. To keep both, rename it first."),
    ],
    act: () => ask("approve", { room, peerId, force: old?.online }),
    done: `The device ${name} is ${old ? "replaced" : "admitted"}`,
  });
}

/**
 * Removes a leaf, or refuses a device that waits. A whole fleet may share its invitation, which therefore stays open by default.
 * @param {Fields} entry
 */
function removeLeaf({ room, peerId, name, waiting }) {
  const closing = el("input", { type: "checkbox", id: "close-invitation" });
  propose({
    verb: waiting ? "Refuse" : "Remove",
    name,
    parts: [
      el("p", `The device ${short(peerId)} will be shut out of ${room} for good. It can come back only with an empty state directory.`),
      el("label.row", closing, "It may be stolen: also close its invitation. New devices with the same image then wait for approval."),
    ],
    act: () => ask("remove", { room, peerId, keepInvitation: !closing.checked }),
    done: `The device ${name} is ${waiting ? "refused" : "removed"}`,
    isAllowed: true,
  });
}

/** @param {Device} device */
function rename({ entry, name }) {
  const { room, peerId } = entry;
  const field = el("input", { id: "device-name", value: entry.name, required: true, autocomplete: "off", autocapitalize: "off", spellcheck: false });
  propose({
    verb: "Rename",
    name,
    parts: [
      el("label", { htmlFor: field.id }, isLeaf(entry) ? "New name, as cellar, or with a group, as sensor/cellar" : "A person, as ada, or a device, as ada/phone"),
      field,
      isLeaf(entry) && el("p.problem", "The leaf can then publish only under its new name, so change its scripts. It loses its permissions here."),
    ],
    act: () => ask("rename", { room, peerId, name: field.value.trim() }),
    done: `The device ${name} is renamed`,
  });
  field.select();
}

/**
 * Returns the actions for a device, each with its text.
 * @param {Device} device
 * @returns {[string, () => unknown][]}
 */
function actionsOf(device) {
  const { entry } = device;
  const { peerId, name, role, local, waiting } = entry;
  const room = rooms.get(entry.room);
  const peer = { peerId, nick: name, role, room: entry.room };
  if (local) return [];
  if (waiting) return [["Admit", () => admit(device)], ["Refuse", () => removeLeaf(entry)]];
  /** @type {[string, () => unknown][]} */
  const actions = [["Message, file or permissions", () => openPerson(peer, room)]];
  if (isLeaf(entry) || (room?.isOwner && role !== "keeper")) actions.push(["Rename", () => rename(device)]);
  if (isLeaf(entry)) return [...actions, ["Remove", () => removeLeaf(entry)]];
  for (const name of device.rooms) {
    const owned = rooms.get(name);
    for (const [text, act] of owned?.isOwner ? removals({ ...peer, room: name }, owned) : []) actions.push([`${text} (${name})`, act]);
  }
  return actions;
}

/**
 * Opens the menu of a device below its button.
 * @param {Device} device
 * @param {Element} opener
 */
function openMenu(device, opener) {
  /** @type {[string, () => unknown]} */
  const details = ["Details", () => emit("open_device", device.entry)];
  menu.replaceChildren(el("p", el("bdi", device.name)), ...[details, ...actionsOf(device)].map(([text, act]) => button(text, () => {
    menu.close();
    return act();
  }, text)));
  menu.showModal();
  const { right, bottom } = opener.getBoundingClientRect();
  menu.style.setProperty("--left", Math.max(EDGE, right - menu.offsetWidth) + "px");
  menu.style.setProperty("--top", Math.max(EDGE, Math.min(bottom, innerHeight - menu.offsetHeight - EDGE)) + "px");
}

/**
 * Makes a button for a device. An unchanged button outlasts a refresh, so it looks the device up when it is pressed.
 * @param {Device} device
 * @param {string} name What it does.
 * @param {(device: Device, node: Element) => void} act
 * @param {...any} parts As for `el`.
 */
function buttonFor({ entry: { peerId }, name: deviceName }, name, act, ...parts) {
  const node = button(name + peerId, () => {
    const device = fleet.devices.get(peerId);
    if (device) act(device, node);
  }, { ariaLabel: `${name} ${deviceName}` }, ...parts);
  return node;
}

/** @param {Device} device */
export const menuButton = (device) => buttonFor(device, "Actions for", openMenu, { className: "round dots", ariaHasPopup: "dialog" });

/**
 * Says why a device waits, and offers to admit or refuse it.
 * @param {Device} device
 */
export const approvalOf = (device) => el("div.approval", el("p.problem", sentence(device.entry.reason)), el("div.row",
  buttonFor(device, "Admit", admit, "Admit", { className: "main" }), buttonFor(device, "Refuse", ({ entry }) => removeLeaf(entry), "Refuse")));

on("remove_leaf", removeLeaf);
