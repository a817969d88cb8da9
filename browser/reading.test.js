// How the interface of both pages reads back in a room.
import assert from "node:assert/strict";
import { test } from "node:test";

const lines = Array.from({ length: 450 }, (_, at) => ({ messageId: `line ${at}`, timeMs: 1000 + at }));
const ids = (items) => items.map(({ messageId }) => messageId);

/** The modules of the interface, on a backend whose history has `lines`. */
async function page(t) {
  const before = { location: globalThis.location, document: globalThis.document };
  t.after(() => Object.assign(globalThis, before));
  Object.assign(globalThis, { location: new URL("file:///peer.html"), document: { hidden: true } });
  const modules = {};
  for (const name of ["messages", "past", "state"]) Object.assign(modules, await import(`../src/app/frontend/web/page/${name}.js`));
  const ask = async ({ before = Infinity, limit }) => ({ messages: lines.filter(({ timeMs }) => timeMs < before).slice(-limit) });
  modules.app.backend = { can: () => true, ask };
  return modules;
}

test("all earlier lines can be read, although the first one in sight is from the future", async (t) => {
  const { readBack } = await page(t);
  const room = { name: "garden", items: [{ messageId: "ahead", timeMs: 9000 }, ...lines.slice(200)], hasMore: true };
  while (room.hasMore) await readBack(room);
  assert.deepEqual(ids(room.items), ids(lines).toSpliced(200, 0, "ahead"));
});

test("what the user reads stays in sight when more history arrives, and leads on to the latest line", async (t) => {
  const { app, readOn, reading, remember, roomOf, showPast } = await page(t);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  reading.isBack = true;
  for (const count of [50, 400]) {
    const room = (app.room = Object.assign(roomOf(`garden ${count}`), { items: lines.slice(0, count) }));
    remember(room);
    t.mock.timers.runAll();
    await new Promise(setImmediate);
    assert.deepEqual(room.past.items, lines.slice(0, count));
    while (room.past && (await readOn(room, room.past))) showPast(room, room.past);
    assert.deepEqual(ids(room.items), ids(lines));
  }
});

test("lines of one millisecond get the order of the history", async (t) => {
  const { app, remember, roomOf } = await page(t);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const messages = lines.slice(0, 6).map((line) => ({ ...line, timeMs: 1000 }));
  app.backend.ask = async () => ({ messages });
  const room = Object.assign(roomOf("burst"), { items: [4, 5, 1, 3].map((at) => messages[at]) });
  remember(room);
  t.mock.timers.runAll();
  await new Promise(setImmediate);
  assert.deepEqual(ids(room.items), ids(messages));
});

test("a late line stands between its author's other lines, whatever the live lines around it are dated", async (t) => {
  const { app, remember, roomOf } = await page(t);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const now = Date.now(), line = (messageId, peerId, minutes) => ({ messageId, peerId, timeMs: now + 60_000 * minutes, dayMs: now });
  const wanted = [line("fast", "ada", 180), line("first", "ada", -3), line("late", "ada", -2), line("last", "ada", -1), line("slow", "bob", -180)];
  app.backend.ask = async () => ({ messages: [wanted[2]] });
  const room = Object.assign(roomOf("clocks"), { items: wanted.toSpliced(2, 1) });
  remember(room);
  t.mock.timers.runAll();
  await new Promise(setImmediate);
  assert.deepEqual(ids(room.items), ids(wanted));
});
