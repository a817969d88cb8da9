// Peers hand on the notices of private rooms: crates/private/src/service/exchange.rs.
import { EMPTY, ensure, equal, random } from "../bytes.js";
import { hash } from "../keys.js";
import * as limits from "../limits.js";
import { bool, bytes, fixed64, message, repeated, uint } from "../protobuf.js";
import { Admission, compareRevisions } from "./access.js";

export const PROTOCOL = "/warren/notice/1.0.0";
const MESSAGE_BYTES = 2 * limits.NOTICE_BYTES + limits.LINEAGE_BYTES + 256 * (limits.APPLICANTS + 1) + 512;
const Message = message({
  salt: [1, bytes],
  room: [2, bytes],
  epoch: [3, uint],
  time: [4, fixed64],
  sender: [5, bytes],
  notice: [6, bytes],
  proof: [7, bytes],
  hasLost: [8, bool],
  lost: [9, bytes],
  digest: [10, bytes],
  lineage: [11, bytes],
  forks: [12, repeated(bytes)],
  pushesAdmissions: [14, bool],
  admissions: [15, repeated(message({ peer: [1, bytes], admission: [2, Admission] }))],
});

/** A page that offers a lost notice sends no digest. */
const differ = (a, b) => a.digest.length > 0 && b.digest.length > 0 && !equal(a.digest, b.digest);
/** Whether the sender of the first message is to get the notice of the other one. */
const lacks = (a, b) => compareRevisions(a, b) < 0 || differ(a, b);
const standing = (access, peer) => ({ ...access.revision, digest: access.digest, proof: access.proof(peer) });

// Forks come with their keys, so only members get them: as many as have the size of one notice, and others the next time.
function forksFor(access, peer) {
  const forks = access.member(peer) ? access.forks : [];
  forks.push(...forks.splice(0, Math.floor(Math.random() * forks.length)));
  let size = 0;
  return forks.filter(({ length }, at) => (size += length) <= limits.NOTICE_BYTES || at === 0);
}

function newsFor(access, peer, isDifferent) {
  return { notice: access.notice, ...(isDifferent && { lineage: access.lineage.shared.encode(), forks: forksFor(access, peer) }) };
}

/** Compares notices with a peer. Unless `mayApply`, the page shows no admission, by which an owner would list it. */
export async function ask(stream, connection, room, mayApply = true) {
  const { access } = room, { secret } = access, { peer } = connection, own = standing(access, peer), salt = random(16);
  // An owner that does not list this page has to ask for the lost notice, and does so only after a question without a digest.
  if (access.lost && !access.isListed && access.member(peer)?.isOwner) own.digest = EMPTY;
  const pushesAdmissions = mayApply && !access.isListed;
  stream.send(Message, { salt, room: hash("ask", salt, secret.room), ...own, hasLost: Boolean(access.lost), pushesAdmissions });
  // A peer that does not know the room ends the stream.
  if (!(await stream.hasMore())) return;
  const answer = await stream.receive(Message, MESSAGE_BYTES);
  ensure(equal(answer.room, hash("answer", salt, secret.room)), "the peer does not know the room");
  const news = lacks(answer, own) && newsFor(access, peer, differ(answer, own));
  const isAskedToShow = mayApply && answer.pushesAdmissions;
  if (news || isAskedToShow) stream.send(Message, { ...news, admissions: isAskedToShow ? access.admissions : [] });
  room.onNews(answer, peer);
  access.onAdmissions(answer.admissions, peer);
  room.onProof(connection, answer.proof);
}

export async function answer(stream, connection, rooms) {
  const asked = await stream.receive(Message);
  const room = rooms.find(({ access }) => access && equal(asked.room, hash("ask", asked.salt, access.secret.room)));
  if (!room) return;
  const { access } = room, { peer } = connection, own = standing(access, peer);
  // An owner takes no forks if it does not list this page.
  const lost = access.member(peer)?.isOwner && !access.isListed && access.lost;
  stream.send(Message, {
    room: hash("answer", asked.salt, access.secret.room),
    ...own,
    ...(lacks(asked, own) && newsFor(access, peer, differ(asked, own))),
    ...(lost && { lost, forks: [] }),
    pushesAdmissions: asked.pushesAdmissions,
    admissions: access.admissions,
  });
  if (lacks(own, asked) || asked.pushesAdmissions) {
    const push = await stream.receive(Message, MESSAGE_BYTES);
    room.onNews(push, peer);
    access.onAdmissions(push.admissions, peer);
  }
  room.onProof(connection, asked.proof);
}
