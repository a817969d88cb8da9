// How the interface of both pages reads back in a room.
import assert from "node:assert/strict";
import { test } from "node:test";

test("all earlier lines can be read, although the first one in sight is from the future", async () => {
  globalThis.location = new URL("file:///peer.html");
  const { readBack } = await import("../src/app/frontend/web/page/messages.js");
  const { app } = await import("../src/app/frontend/web/page/state.js");
  delete globalThis.location;
  const lines = Array.from({ length: 450 }, (_, at) => ({ messageId: `line ${at}`, timeMs: 1000 + at }));
  const ask = async ({ before, limit }) => ({ messages: lines.filter(({ timeMs }) => timeMs < before).slice(-limit) });
  app.backend = { can: () => true, ask };
  const room = { name: "garden", items: [{ messageId: "ahead", timeMs: 9000 }, ...lines.slice(200)], hasMore: true };
  while (room.hasMore) await readBack(room);
  const ids = (items) => items.map(({ messageId }) => messageId);
  assert.deepEqual(ids(room.items), ids(lines).toSpliced(200, 0, "ahead"));
});
