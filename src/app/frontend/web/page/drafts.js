// What the user has begun and not sent. Texts outlast a reload of the tab. Files cannot, so the browser asks before it leaves.
import { storedInTab } from "./dom.js";
import { refusal } from "./privacy.js";
import { draftOf } from "./revise.js";
import { app, emit, on, rooms } from "./state.js";

/** @import { Room } from "./state.js" */

/** @type {Set<{name: string}>} The files outside the rooms' trays that only this page has. */
export const unsentFiles = new Set();

/** @type {Record<string, Pick<Room, "draft" | "target">> | undefined} The drafts of the rooms that were not in sight yet. */
let saved;

/** A draft for a private room must not come back in a public room of its name. @param {Room} room */
const keyOf = (room) => `${room.kind} ${room.name}`;

const fileNames = () => [...unsentFiles, ...[...rooms.values()].flatMap(({ staged }) => staged)].map(({ name }) => name);

on("started", () => {
  if (saved) return;
  const { drafts = {}, files = [] } = storedInTab("drafts " + app.backend.kind) || {};
  saved = drafts;
  if (files.length) emit("error", { error: "trouble", message: `The page was closed or reloaded before it had sent ${files.join(", ")}.` });
});
on("showing", ({ room }) => {
  Object.assign(room, saved?.[keyOf(room)]);
  delete saved?.[keyOf(room)];
});
on("leaving", () => {
  if (!saved) return;
  const drafts = { ...saved };
  for (const room of rooms.values()) {
    const draft = [...room.staged.map(({ caption }) => caption), draftOf(room)].filter(Boolean).join("\n");
    // The field keeps a secret that was refused, but the browser must not.
    if ((draft || room.target) && !refusal(draft)) drafts[keyOf(room)] = { draft, target: room.target };
  }
  storedInTab("drafts " + app.backend.kind, { drafts, files: fileNames() });
});
addEventListener("beforeunload", (event) => fileNames().length && event.preventDefault());
