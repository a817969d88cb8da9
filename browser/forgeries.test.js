// The page judges forged messages as a node does. tests/system/web/forgeries makes the vectors, and runs this file.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { env } from "node:process";
import { test } from "node:test";
import { bigEndian, concat, delimited, fromHex, littleEndian } from "./src/bytes.js";
import { cipher, derive, identity, signer } from "./src/keys.js";
import { Access } from "./src/rooms/access.js";
import { TEXT, seal } from "./src/rooms/envelope.js";
import { numberOf } from "./src/rooms/forks.js";
import { readInvitation } from "./src/rooms/invitation.js";
import { attempt } from "./src/tasks.js";

const field = (tag, bytes) => concat([tag * 8 + 2], delimited(bytes));

/** The topic, the code and the members with which the page would write afterwards. */
function hear(access, { notice, lineage, from }) {
  access.receive({ notice: fromHex(notice), lineage: fromHex(lineage) }, from);
  if (!access.topic || access.hold) return "";
  const members = access.roster.members.filter(({ isRemoved }) => !isRemoved).map(({ peer }) => peer);
  return `${access.topic} ${access.lineage.code ?? ""} ${members.sort()}`;
}

/** Whether the page takes a line whose author has the room's key and shows this proof. */
function show(access, { admission, author, epoch, now }) {
  const { topic } = access, time = BigInt(now) << 16n, salt = new Uint8Array(16);
  const line = seal(identity(fromHex(author)), { topic, nick: "guest", time, kind: TEXT, text: "hello" });
  const letter = concat(field(1, line), field(2, fromHex(admission)));
  const keyFor = (...info) => derive("warren-epoch", fromHex(epoch), concat(...info)), { key, sign } = signer(keyFor("sign"));
  const sealed = cipher(keyFor("frame", bigEndian(time, 8), salt)).encrypt(concat(bigEndian(letter.length, 2), letter));
  const signature = sign(concat("warren-frame:", topic, bigEndian(time, 8), salt, sealed, [0]));
  const frame = concat([9], littleEndian(time, 8), field(2, salt), field(3, sealed), field(4, signature), [45], littleEndian(numberOf(key), 4));
  return Boolean(attempt(() => access.open(frame, now)));
}

test("each message has the same outcome as at a node", () => {
  const vectors = readFileSync(env.WARREN_VECTORS, "utf8").trim().split("\n").map((line) => JSON.parse(line));
  const failures = vectors.flatMap(({ name, identity: own, file, secret, steps }) => {
    // A node derives its key in a room from its whole key file.
    const access = new Access({ ...identity(fromHex(own)), secret: fromHex(file) }, readInvitation("warren:family?p#" + secret).secret);
    const at = steps.findIndex((step) => (step.author ? show : hear)(access, step) !== step.outcome);
    return at < 0 ? [] : `${name}, step ${at}`;
  });
  assert.deepEqual(failures, []);
});
