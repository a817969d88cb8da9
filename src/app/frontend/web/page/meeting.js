// What a node adds to an invitation: the terms of a private one, a pairing code, and the question about the mainline DHT.
import { $, press, reveal, write } from "./dom.js";
import { invite } from "./invite.js";
import { pair, pairing } from "./pairing.js";
import { app, ask, on, want } from "./state.js";

const dialog = $("invitation");
/** @type {import("./backend.js").Fields} The invitation that the dialog shows. */
let shown = {};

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

/** @param {import("./backend.js").Fields} invitation To a private room. */
function termsOf({ existing, once, as, expiresMs, notes = [] }) {
  const end = expiresMs && new Date(expiresMs).toLocaleString([], { dateStyle: "long", timeStyle: "short" });
  const old = existing ? "This is not a new room: it keeps its members. A new room needs another name. " : "";
  const who = once ? "The first device that uses" : "Whoever has";
  return `${old}${who} this invitation can join${as ? " as " + as : ""}${end ? " until " + end : ""}. Give it only to people you trust.`
    + notes.map((note) => ` Note: ${note}.`).join("");
}

/** @param {string} state */
const chooseMainline = (state) => want("mainline", { state }, () => {
  shown.isAnswered = true;
  return state === "on" && dialog.open ? invite(shown.room, undefined, shown.as, shown.terms) : offerMainline();
});

press("yes", () => chooseMainline("on"));
press("no", () => chooseMainline("off"));
press("code-room", () => pair({ room: shown.room, as: shown.as }));
dialog.onclose = offerMainline;
on("looked", offerMainline);
on("invited", (invitation) => {
  shown = invitation;
  if (shown.isPrivate) write("terms", termsOf(shown));
  write("local", shown.localOnly ? "It works in this network only: the node has no open port and no relay." : "");
  write("room-code", "");
  reveal({ "code-room": shown.isPrivate && app.mayGrant });
  offerMainline();
});
