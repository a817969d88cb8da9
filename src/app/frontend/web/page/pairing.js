// Pairing by a code, under Contacts and in an invitation.
import { $, complain, press, reveal, toast, write } from "./dom.js";
import { withNames } from "./names.js";
import { app, ask, look, on, want } from "./state.js";

/** `number`: of the pairing that this page has opened. */
export const pairing = { number: 0 };

/** @param {string} text */
function showPairing(text, number = 0) {
  pairing.number = number;
  write("paired", text);
  if (!number && $("room-code").textContent) write("room-code", text);
  reveal({ unpair: number });
  look();
}

/**
 * Begins a pairing. Returns the error, if there is one.
 * @param {import("./backend.js").Fields} wish The fields of `pair`.
 */
export const pair = (wish) => want("pair", wish, (answer) => {
  const use = "Enter it at the other node, under Contacts. It works once, for 10 minutes, while this page is open.";
  const command = ["warren pair", answer.code, ...answer.options ?? []].join(" ");
  const elsewhere = answer.options?.length ? `\nA machine in another network can run: ${command}` : "";
  const text = wish.code ? "Looking for the other end …" : `${answer.code}\n${use}${elsewhere}`;
  $("code").value = "";
  write("room-code", wish.room ? text : "");
  showPairing(text, answer.pairing);
});

/** @param {string} [code] */
async function pairByForm(code) {
  const [name, allow] = ["called", "allow"].map((id) => $(id).value.trim() || undefined);
  complain("code", await pair({ code, name, allow }));
}

$("pair").onsubmit = (event) => {
  event.preventDefault();
  pairByForm($("code").value.trim() || undefined);
};
press("make-code", () => pairByForm());
press("unpair", () => want("pair", { cancel: true }, () => showPairing("")));
on("pairing_begun", (answer) => showPairing(answer.shown, answer.pairing));
on("paired pairing_failed", (event) => {
  if (event.pairing === pairing.number) showPairing(withNames(event.message));
  else toast(withNames(event.message));
  look();
});
on("link", ({ state }) => {
  if (pairing.number && state !== "on") showPairing("The pairing has ended with the connection to the node.");
});
on("started", async () => {
  // A new connection has no pairing to cancel, so the refusal only tells whether the page may grant.
  app.mayGrant = (await ask("pair", { cancel: true })).error === "contact";
  look();
});
