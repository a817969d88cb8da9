// The interface of both pages. It speaks to a back end (backend.js) in the JSON of docs/reference/json.md. Each imported part
// takes hold of its elements in index.html, and of the events that concern it.
import "./banners.js";
import "./drafts.js";
import "./compose.js";
import "./menu.js";
import "./network.js";
import "./people.js";
import { $, batched, icon, reveal } from "./dom.js";
import { seen } from "./messages.js";
import { app, emit, look, on } from "./state.js";

/** Ms between polls of what no event reports, and the same while the network view is open. */
const LOOK = 5000;
const LOOK_CLOSELY = 1500;

function poll() {
  if (!document.hidden) look();
  setTimeout(poll, document.body.dataset.view === "net" ? LOOK_CLOSELY : LOOK);
}

/** @param {import("./backend.js").Backend} backend */
export function start(backend) {
  app.backend = backend;
  for (const node of document.querySelectorAll("button")) {
    if (node.dataset.icon) node.prepend(icon(node.dataset.icon));
  }
  for (const dialog of document.querySelectorAll("dialog")) {
    // The dialog's content has padding of its own, so only a click beside it has the dialog as its target.
    dialog.onmousedown = ({ target }) => void (target === dialog && dialog.close());
    // Chromium gives the focus back to the field without its caret, so that keys would be lost.
    dialog.addEventListener("close", () => {
      const node = Object(document.activeElement);
      node.blur();
      node.focus();
    });
    dialog.querySelector("[data-icon=close]")?.addEventListener("click", () => dialog.close());
  }
  reveal({ "as-member": backend.kind === "member" && location.pathname === "/peer" });
  $("sure").onclick = ({ target }) => target.type && $("sure").close(target.value);
  const changes = "room_founded room_opened member_joined member_left member_renamed peer_connected peer_disconnected";
  on(changes + " peer_path listening listening_stopped nat reachability view", batched(look, 100));
  document.addEventListener("visibilitychange", () => {
    if (document.hidden) emit("leaving");
    seen();
    look();
  });
  addEventListener("pagehide", () => emit("leaving"));
  backend.listen((event) => emit(event.event, event));
  setTimeout(poll, LOOK);
}
