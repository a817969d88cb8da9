// The shelf of bodies, with a database that opens after the page has stopped waiting for it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Body } from "./src/bodies/body.js";
import { Shelf, nameOf } from "./src/bodies/shelf.js";
import { EMPTY, utf8 } from "./src/bytes.js";
import { pause } from "./src/tasks.js";

/** Stands in for IndexedDB during a test. `rows` has a key and a value by name. The function that it returns opens it. */
function lateDatabase(t, rows) {
  const answer = (result) => {
    const request = { result };
    queueMicrotask(() => request.onsuccess());
    return request;
  };
  const table = {
    getAllKeys: () => answer([...rows.values()].map(({ key }) => key)),
    get: ([, name]) => answer(rows.get(name)?.value),
    put: (value, key) => answer(rows.set(key[1], { key, value })),
    delete: ([, name]) => answer(rows.delete(name)),
  };
  const opening = { result: { transaction: () => ({ objectStore: () => table }) } };
  globalThis.indexedDB = { open: () => opening };
  t.after(() => delete globalThis.indexedDB);
  return () => opening.onsuccess();
}

async function picture(room, content) {
  const body = await Body.seal(utf8(content), EMPTY);
  return { body, name: nameOf(room, body) };
}

test("a database that opens late gets every change that came before, in order", async (t) => {
  const [kept, deleted, resent, fresh, fleeting] = await Promise.all([..."abcde"].map((content) => picture("garden", content)));
  const left = await picture("family", "f");
  const rows = new Map([kept, deleted, resent, left].map(({ name, body }) => [name, { key: [Date.now(), name], value: body.bytes }]));
  const open = lateDatabase(t, rows), shelf = new Shelf(() => false);

  for (const { name, body } of [fresh, fleeting]) await shelf.put(name, body);
  for (const { name } of [deleted, resent, fleeting]) await shelf.remove(name);
  await shelf.put(resent.name, resent.body);
  await shelf.dropRoom("family");
  assert.equal(await shelf.get(fresh.name, fresh.body), fresh.body);
  assert.ok(!shelf.has(fleeting.name));

  open();
  await pause(0);
  assert.deepEqual(new Set(rows.keys()), new Set([kept.name, resent.name, fresh.name]));
  for (const { name, body } of [kept, resent, fresh]) assert.deepEqual((await shelf.get(name, body)).bytes, body.bytes);
  for (const { name } of [deleted, fleeting, left]) assert.ok(!shelf.has(name));
});
