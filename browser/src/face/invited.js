// The screen that a link opens: the room, one button, and the question for a name if the user has none.
import { $, button, complain, el, icon, reveal, sentence, write } from "../../../src/app/frontend/web/page/dom.js";
import * as limits from "../limits.js";

/** @param {import("./offer.js").Offer} offer */
function formOf({ room, isPrivate }) {
  const kind = isPrivate ? "private" : "public", field = el("input", { id: "own-name", autocomplete: "nickname" });
  field.setAttribute("aria-describedby", "own-name-error");
  return el("form.body",
    el("i.avatar." + kind, icon(kind)),
    el("h2", { id: "h-arrival" }, el("span.soft", `A link invites you to the ${kind} room `), el("bdi", room)),
    el("div", { id: "who" }, el("label", "What is your name?", { htmlFor: "own-name" }), field),
    el("p.error", { id: "own-name-error", role: "alert" }),
    el("button.main", { id: "accept" }),
    button("ignore", () => $("arrival").close(), "Ignore"),
    el("p.soft", "Join only if you trust the link's sender, whose peers can then read and write in your public rooms."));
}

/**
 * @param {import("./offer.js").Offer} offer
 * @param {(room?: string) => void} onEnd Gets the room, if the user has joined it.
 */
export function showOffer(offer, onEnd) {
  $("arrival")?.remove();
  const form = formOf(offer), dialog = el("dialog", { id: "arrival" }, form), askAt = Date.now() + limits.NAME_PATIENCE;
  dialog.setAttribute("aria-labelledby", "h-arrival");
  document.body.append(dialog);
  const draw = () => {
    if (!dialog.isConnected) return;
    const { name, isUnread } = offer, isSettled = name || !isUnread || Date.now() >= askAt;
    reveal({ who: isSettled && !name, accept: isSettled });
    write("accept", name ? `Join as ${name}` : "Join");
    $("own-name").required = !name;
    if (!isUnread) return;
    offer.lookUp();
    setTimeout(draw, limits.TICK / 10);
  };
  form.onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    try {
      dialog.close(offer.accept($("own-name").value));
    } catch (error) {
      complain("own-name", sentence(Object(error).message));
    }
  };
  dialog.onclose = () => {
    dialog.remove();
    onEnd(dialog.returnValue);
  };
  draw();
  dialog.showModal();
  // A key that the user holds down on another site must not press the button.
  dialog.tabIndex = -1;
  dialog.focus();
}
