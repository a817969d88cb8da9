// New private rooms, invitations as QR code, link, line and pairing code, and the question about the mainline DHT.
import { $, copy, drawing, fill, press, reveal, submit, write } from "./dom.js";
import { pair, pairing } from "./pairing.js";
import { refusal } from "./privacy.js";
import { enter } from "./rooms.js";
import { app, ask, look, on, rooms, want } from "./state.js";

/** Modules of white around a QR code. */
const QUIET = 4;

const dialog = $("invitation");
/** @type {import("./backend.js").Fields} The answer to `invite` that the dialog shows. */
let shown = {};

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
 */
export const invite = (room, role) => want("invite", { room, role }, async (answer) => {
  const { room, invitation, expiresMs, localOnly } = answer;
  const isPrivate = invitation.includes("#");
  let noLink = "";
  const link = await memberPage().then((url) => `${url}#${invitation}`, ({ message }) => void (noLink = message));
  const { rows } = link ? await ask("qr", { text: link }) : { rows: null };
  await look();
  if (role) enter(room);
  shown = answer;
  write("h-invitation", `Invite to the ${isPrivate ? "private" : "public"} room ${room}`);
  const end = expiresMs && new Date(expiresMs).toLocaleString([], { dateStyle: "long", timeStyle: "short" });
  const old = answer.existing ? "This is not a new room: it keeps its members. A new room needs another name. " : "";
  write("terms", isPrivate
    ? `${old}Whoever has this invitation can join${end ? " until " + end : ""}. Give it only to people you trust.`
    : "Anybody can join and read this room. The invitation does not end.");
  write("local", localOnly ? "It works in this network only: the node has no open port and no relay." : "");
  write("no-link", noLink && `There is no link and no QR code: ${noLink}.`);
  write("room-code", "");
  fill("qr", [rows && qrCode(rows)]);
  $("url").value = link || "";
  $("line").value = invitation;
  reveal({ scan: rows, linked: link, "code-room": isPrivate && app.mayGrant });
  if (!dialog.open) dialog.showModal();
  await offerMainline();
});

/** Offers BitTorrent's DHT beside an invitation that needs it, or after the user has joined by one that may. */
async function offerMainline() {
  const { state, wanted, unasked } = await ask("mainline");
  const isLocal = dialog.open && shown.localOnly;
  const place = $(dialog.open ? "offers" : "banners");
  if ($("mainline").parentNode !== place) place.append($("mainline"));
  write("why", isLocal ? "Other homes can find this node in BitTorrent's DHT, without a server."
    : "From another network, the other node is found in BitTorrent's DHT.");
  reveal({ mainline: state === "off" && ((isLocal && !shown.isAnswered) || wanted || (pairing.number && unasked)) });
}

/** @param {string} state */
const chooseMainline = (state) => want("mainline", { state }, () => {
  shown.isAnswered = true;
  return state === "on" && dialog.open ? invite(shown.room) : offerMainline();
});

press("invite", () => invite(app.room?.name));
press("yes", () => chooseMainline("on"));
press("no", () => chooseMainline("off"));
press("copy", () => copy($("line")));
press("copy-url", () => copy($("url")));
press("code-room", () => pair({ room: shown.room }));
press("new", () => $("founding").showModal());
submit("found", "title", async (text) => {
  // No room has a space in its name.
  const name = text.trim().replace(/\s+/g, "-");
  if (rooms.has(name)) return `You are in a room '${name}' already. Choose another name.`;
  const why = refusal(text) || await invite(name, "member");
  if (!why) $("founding").close();
  return why;
});
dialog.onclose = offerMainline;
on("looked", offerMainline);
