// The service worker of both pages. Phones show notifications only through one. It handles no requests and stores nothing.

/**
 * Brings the page of a notification to the front, with the room that it is about.
 * @param {Notification} notification
 */
async function openRoom({ data: { path, room } }) {
  const { clients } = Object(self);
  const pages = await clients.matchAll({ includeUncontrolled: true });
  const page = pages.find(({ url }) => new URL(url).pathname === path);
  page?.postMessage({ room });
  await (page ? page.focus() : clients.openWindow(path));
}

addEventListener("notificationclick", (/** @type {any} */ event) => {
  event.notification.close();
  event.waitUntil(openRoom(event.notification));
});
