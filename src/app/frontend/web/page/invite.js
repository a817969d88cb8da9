// Invitations as QR code, link and line.
import { $, copy, drawing, fill, press, reveal, write } from "./dom.js";
import { enter } from "./rooms.js";
import { app, ask, emit, look, want } from "./state.js";

/** Modules of white around a QR code. */
const QUIET = 4;

const dialog = $("invitation");

/** The URL of the member page for other devices. */
async function memberPage() {
  if (app.backend.memberPage) return app.backend.memberPage();
  if (!/^http/.test(location.protocol) || /^(localhost|127\.|\[::1])/.test(location.hostname)) {
    throw Error("other devices cannot open this page");
  }
  return location.origin + location.pathname;
}

/** @param {string[]} rows */
function qrCode(rows) {
  const side = rows.length + 2 * QUIET;
  const squares = rows.flatMap((row, y) =>
    [...row].map((bit, x) => (+bit ? `M${x + QUIET} ${y + QUIET}h1v1h-1z` : "")));
  return drawing("qr", `${side} ${side}`, ["", squares.join("")]);
}

/**
 * Shows an invitation. Returns the error, if there is one.
 * @param {string} [room]
 * @param {string} [role] With it, a private room is made if there is none.
 * @param {string} [as] The person or the device that it is for.
 * @param {{once?: boolean, validFor?: string}} [terms]
 */
export const invite = (room, role, as, terms) => want("invite", { room, role, as, ...terms }, async (answer) => {
  const { room, invitation } = answer;
  const isPrivate = invitation.includes("#");
  let noLink = "";
  const link = await memberPage().then((url) => `${url}#${invitation}`, ({ message }) => void (noLink = message));
  const { rows } = link ? await ask("qr", { text: link }) : { rows: null };
  await look();
  if (role) enter(room);
  write("h-invitation", `Invite to the ${isPrivate ? "private" : "public"} room ${room}`);
  if (!isPrivate) write("terms", "Anybody can join and read this room. The invitation does not end.");
  write("no-link", noLink && `There is no link and no QR code: ${noLink}.`);
  fill("qr", [rows && qrCode(rows)]);
  $("url").value = link || "";
  $("line").value = invitation;
  reveal({ scan: rows, linked: link });
  if (!dialog.open) dialog.showModal();
  emit("invited", { ...answer, as, terms, isPrivate, isFounded: role && !answer.existing });
});

press("invite", () => invite(app.room?.name));
press("copy", () => copy($("line")));
press("copy-url", () => copy($("url")));
