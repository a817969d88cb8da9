// Notifications, and the icon for a phone's home screen. A saved file has no node that serves the worker or the icon.
import { el } from "./dom.js";
import { emit } from "./state.js";

const { protocol, pathname: path } = location;
const kind = protocol.startsWith("http") && { "/": "node", "/peer": "member" }[path];
const ICON = "/icon.png";

/** @type {ServiceWorkerRegistration | undefined} */
let worker;

async function register() {
  const { serviceWorker } = navigator;
  const createScriptURL = () => "/worker.js";
  const policy = Object(window).trustedTypes?.createPolicy("worker", { createScriptURL }) ?? { createScriptURL };
  serviceWorker.onmessage = ({ data }) => emit("show", data);
  // After a reload the worker is ready at once, while registering it again can take seconds.
  serviceWorker.ready.then((ready) => (worker = ready));
  await serviceWorker.register(policy.createScriptURL(""));
}

/**
 * Shows a notification, if the user allows them. It replaces the one before of its room.
 * @param {string} title
 * @param {string} body
 * @param {string} room
 */
export async function notify(title, body, room) {
  try {
    if (Notification.permission !== "granted") return;
    const options = { body, tag: room, renotify: true, data: { path, room } };
    if (worker) return await worker.showNotification(title, { ...options, icon: ICON });
    new Notification(title, options).onclick = () => {
      focus();
      emit("show", { room });
    };
  } catch {
    // Some browsers have no notifications for a page; the title still counts.
  }
}

if (kind) {
  document.head.append(
    el("link", { rel: "manifest", href: `/${kind}.webmanifest`, crossOrigin: "use-credentials" }),
    el("link", { rel: "apple-touch-icon", href: ICON }));
  // It fails with a certificate that the browser does not trust. A desktop's notifications work without it.
  if (protocol === "https:") register().catch(() => {});
}
