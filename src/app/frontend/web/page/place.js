// Where the user is. The browser's history keeps it, so that Back, Forward and a reload work as on any site.
//
// The address names the view, as `#/net` or `#/devices/DETAIL`. The room is only in the entry's state, since the name of a
// private room does not belong in a bookmark. Any other hash is *foreign*: a token or an invitation, which its reader removes.
import { $ } from "./dom.js";
import { emit } from "./state.js";

/** `view`: the ID of the part in sight. `detail`: what that view has opened, such as a device. `room`: the room's name. */
export const place = { view: "talk", detail: "", room: "" };

export const hasForeignHash = () => /^#[^/]/.test(location.hash);

/** @param {"pushState" | "replaceState"} how */
function record(how) {
  const { view, detail, room } = place;
  const hash = view === "talk" ? "" : "#/" + view + (detail && "/" + encodeURIComponent(detail));
  history[how]({ room }, "", location.pathname + hash);
}

/** Takes a foreign hash off the screen, and out of bookmarks and of the history's entry. */
export const forgetHash = () => record("replaceState");

/**
 * Goes to another place, and emits `place`.
 * @param {Partial<typeof place>} change
 * @param {boolean} [isCorrection] The user has not asked for the change, so Back must not return to the old place.
 */
export function go(change, isCorrection) {
  const isNew = Object.entries(change).some(([part, value]) => place[part] !== value);
  Object.assign(place, change);
  // An invitation stays until the user has answered it, so that a reload brings it back.
  if (isNew && !hasForeignHash()) record(isCorrection ? "replaceState" : "pushState");
  emit("place");
}

function read() {
  const [, view, detail = ""] = location.hash.split("/");
  place.view = $(view)?.matches("main > section, #rooms") ? view : "talk";
  place.room = history.state?.room ?? place.room;
  try {
    place.detail = decodeURIComponent(detail);
  } catch {
    // The user has mistyped the address.
    place.detail = "";
  }
}

addEventListener("popstate", () => {
  if (hasForeignHash()) return;
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  read();
  emit("place");
});
if (!hasForeignHash()) read();
document.body.dataset.view = place.view;
