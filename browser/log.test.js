// What a full log gives up, when an author's timestamps are not in the order of its lines.
import assert from "node:assert/strict";
import { test } from "node:test";
import { random } from "./src/bytes.js";
import * as limits from "./src/limits.js";
import { TEXT } from "./src/rooms/envelope.js";
import { Log } from "./src/rooms/log.js";

const HOUR = 3_600_000, NOW = Date.now(), LINES = 100, BYTES = Math.floor(limits.LOG_BYTES / LINES);
const line = (text, ms, more) => ({ author: "ada", kind: TEXT, text, time: BigInt(ms) << 16n, ...more });
const texts = (log) => log.entries.map(({ text }) => text);

/** Its lines were said an hour ago, with timestamps that are `ahead` of that. */
function fullLog({ ahead = 0, ...more }) {
  const log = new Log();
  for (let at = 0; at < LINES; at++) log.add(line(`old ${at}`, NOW - HOUR + ahead + at, more), random(BYTES), NOW - HOUR + at);
  assert.equal(log.entries.length, LINES);
  return log;
}

const LEADING = { ahead: 6 * HOUR, lead: 6 * 3600 };
for (const [situation, old, fresh] of [
  ["after timestamps with a lead", LEADING, line("new", NOW)],
  ["that was fetched after timestamps with a lead", { ...LEADING, isRecovered: true }, line("new", NOW, { isRecovered: true })],
  ["after a fast clock was corrected", { ahead: 3 * HOUR }, line("new", NOW)],
  ["of a slow clock", {}, line("new", NOW - 3 * HOUR)],
]) {
  test(`a full log keeps and saves a new line ${situation}`, () => {
    const log = fullLog(old), data = random(BYTES);
    log.add(fresh, data, NOW);
    assert.deepEqual(["new", "old 0", "old 1"].map((text) => texts(log).includes(text)), [true, false, true]);
    assert.deepEqual(log.latest(BYTES, NOW), [data]);
  });
}

test("a full log keeps a fetched line whose author's clock has fallen behind", () => {
  const log = fullLog({});
  log.add(line("new", NOW - HOUR + LINES, { lead: 2 * 3600, isRecovered: true }), random(BYTES), NOW);
  assert.deepEqual([texts(log)[0], texts(log).at(-1)], ["old 1", "new"]);
});

test("older history does not push a line out of a full log", () => {
  const log = fullLog({}), before = texts(log);
  log.add(line("older", NOW - 2 * HOUR, { isRecovered: true }), random(BYTES), NOW);
  assert.deepEqual(texts(log), before);
});
