// What the owner of a private room does: founding, inviting a person, revoking, removing, and making the recovery code.
import { $, isSure, press, reveal, submit, toast, write } from "./dom.js";
import { invite } from "./invite.js";
import { tell } from "./messages.js";
import { label, listed } from "./names.js";
import { refusal } from "./privacy.js";
import { makeCode } from "./slash.js";
import { app, ask, emit, look, on, rooms, want } from "./state.js";

/** @import { Fields } from "./backend.js" */
/** @import { Room } from "./state.js" */

/** @param {Fields[]} devices */
const namesOf = (devices) => devices.map((device) => device.name || label(device)).join(", ");

/**
 * The ways to remove a member, each with the text of its button.
 * @param {Fields} peer
 * @param {Room} room
 * @returns {[string, () => unknown][]}
 */
export function removals(peer, room) {
  const { person, role = peer.role } = listed(peer);
  const members = (room.roster?.devices || []).filter(({ role }) => role !== "leaf");
  const own = members.filter((device) => person && device.person?.normalize() === person.normalize() && !device.local);
  const one = () => remove(room, [peer], { peerId: peer.peerId });
  const all = () => remove(room, own, { nick: person });
  if (role === "keeper") return [];
  // Devices asks whether to close the invitation, which a whole fleet may share.
  if (role === "leaf") return [["Remove from room", () => emit("remove_leaf", { name: peer.nick, ...peer, room: room.name })]];
  return own.length > 1 ? [["Remove this device", one], [`Remove ${own.length} devices of ${person}`, all]] : [["Remove from room", one]];
}

/**
 * @param {Room} room
 * @param {Fields[]} devices
 * @param {Fields} whom What `remove` calls them.
 */
async function remove(room, devices, whom) {
  const ending = devices.some(({ role }) => role === "owner") ? "all open invitations end" : "their invitation ends";
  if (!(await isSure(`Remove ${namesOf(devices)} from ${room.name}? They can read nothing new, and ${ending}.`, "Remove"))) return;
  const roster = room.roster?.devices || [];
  const answer = await ask("remove", { ...whom, room: room.name });
  const { why, removed, others = [], owners = [], hasRights, notes = [] } = answer;
  if (why) return why;
  const stay = namesOf(others.map((peerId) => roster.find((device) => device.peerId === peerId) || { peerId }));
  tell(`${namesOf(removed)} ${removed[1] ? "were" : "was"} removed${stay && ". These came by the same invitation, and stay: " + stay}`, room);
  if (owners.length) tell("The owners are now: " + namesOf(owners), room);
  for (const note of notes) tell(note, room);
  if (hasRights) tell("A removed device still has permissions at this node. Withdraw them under Contacts.", room);
  look();
}

press("new", () => $("founding").showModal());
submit("found", "title", async (text) => {
  // No room has a space in its name.
  const name = text.trim().replace(/\s+/g, "-");
  if (rooms.has(name)) return `You are in a room '${name}' already. Choose another name.`;
  const why = refusal(text) || await invite(name, "member");
  if (!why) $("founding").close();
  return why;
});
press("invite-person", () => $("naming").showModal());
submit("named", "guest", async (name) => {
  const terms = { once: $("once").checked, validFor: $("lifetime").value.trim() || undefined };
  const why = refusal(name) || await invite(app.room?.name, undefined, name.trim(), terms);
  if (!why) $("naming").close();
  return why;
});
press("make-recovery", () => makeCode());

/** For each state of a recovery code: what is true until the user confirms it, after a yes, and after a no, if that is a choice. */
const CODE_TEXTS = {
  proposed: ["It is stored nowhere, and works only after you confirm it here.", "The recovery code works from now on.",
    "The code is void. To make another, open Members."],
  stored: ["It works already, and this node stores it until you confirm it here.", "The recovery code works, and this node no longer stores it.",
    "The code still works, and this node still stores it. To see it again, open Members."],
  unanswered: ["It may work already. Confirm it again to be sure.", "The recovery code works."],
};

/**
 * Shows a recovery code, and asks the user to confirm it.
 * @param {Fields} preview
 * @param {keyof typeof CODE_TEXTS} state
 */
function offerCode({ room, code }, state) {
  const [effect, confirmed, declined] = CODE_TEXTS[state];
  const text = `This is the recovery code for ${room}. Write it down, and keep it away from your devices. ${effect} `
    + "Whoever has it can take the room with 'warren recover', also from a thief.";
  /** @param {boolean} isYes */
  const answer = async (isYes) => {
    if (!isYes) return declined;
    const { why, error, notStored } = await ask("recovery_code", { room, code });
    // The node may have got the command. To repeat it does no harm.
    if (why && !error) offerCode({ room, code }, "unanswered");
    if (why || notStored) emit("error", { error: "trouble", message: why ? `The recovery code is not confirmed: ${why}` : notStored });
    else tell(confirmed, rooms.get(room));
    look();
  };
  emit("question", { text, code, yes: "I have written it down", no: declined && "Not now", answer });
}

// A room that a script has founded has a code already, which the node stores until somebody has seen it.
on("recovery_code", (preview) => offerCode(preview, preview.hasRecoveryCode ? "stored" : "proposed"));
on("revoke", async ({ invitation, room }) => {
  if (!(await isSure(`End the invitation ${invitation}? Members who came by it stay, but keepers do not.`, "End it"))) return;
  const why = await want("revoke_invitation", { invitation, room });
  if (why) toast(why);
});
on("invited", ({ room, isFounded }) => {
  const protect = async () => {
    const why = app.mayGrant ? await makeCode(room) : "to make one, open this page on the node's own machine";
    if (why) tell("This room has no recovery code: " + why, rooms.get(room));
  };
  // A guest who scans the invitation must not see the code.
  if (isFounded) $("invitation").addEventListener("close", protect, { once: true });
});
on("draw", () => {
  const mayOwn = app.room?.isOwner && app.mayGrant;
  const { hasRecoveryCode, recoveryCodeWaits } = app.room?.roster || {};
  write("make-recovery", recoveryCodeWaits ? "Show recovery code" : "Make a recovery code");
  reveal({ "invite-person": mayOwn, "make-recovery": mayOwn && (hasRecoveryCode === false || recoveryCodeWaits) });
});
