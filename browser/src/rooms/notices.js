// Peers hand on the notices of private rooms: src/engine/rooms/private/service/exchange.rs.
import { ensure, equal, random } from "../bytes.js";
import { hash } from "../keys.js";
import * as limits from "../limits.js";
import { bytes, fixed64, message, uint } from "../protobuf.js";
import { compareRevisions } from "./access.js";

export const PROTOCOL = "/warren/notice/1.0.0";
const MESSAGE_BYTES = 2 * limits.NOTICE_BYTES + 512;
const Message = message({
  salt: [1, bytes],
  room: [2, bytes],
  epoch: [3, uint],
  time: [4, fixed64],
  sender: [5, bytes],
  notice: [6, bytes],
  proof: [7, bytes],
});

export async function ask(stream, connection, room) {
  const { secret, revision, notice } = room.access, salt = random(16);
  stream.send(Message, { salt, room: hash("ask", salt, secret.room), ...revision, proof: room.access.proof(connection.peer) });
  // A peer that does not know the room ends the stream.
  if (!(await stream.hasMore())) return;
  const answer = await stream.receive(Message, MESSAGE_BYTES);
  ensure(equal(answer.room, hash("answer", salt, secret.room)), "the peer does not know the room");
  if (compareRevisions(revision, answer) > 0) stream.send(Message, { notice });
  room.onNotice(answer.notice);
  room.onProof(connection, answer.proof);
}

export async function answer(stream, connection, rooms) {
  const asked = await stream.receive(Message);
  const room = rooms.find(({ access }) => access && equal(asked.room, hash("ask", asked.salt, access.secret.room)));
  if (!room) return;
  const { access } = room, lead = compareRevisions(access.revision, asked);
  stream.send(Message, {
    room: hash("answer", asked.salt, access.secret.room),
    ...access.revision,
    notice: lead > 0 ? access.notice : undefined,
    proof: access.proof(connection.peer),
  });
  if (lead < 0) room.onNotice((await stream.receive(Message, MESSAGE_BYTES)).notice);
  room.onProof(connection, asked.proof);
}
