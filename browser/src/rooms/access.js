// What a member knows of a private room. src/engine/rooms/private describes notices, boxes, epochs and frames.
import { Cursor, EMPTY, base64url, bigEndian, chunks, compare, concat, ensure, equal, fromBase58, number, random } from "../bytes.js";
import { agreement, cipher, derive, hash, isSigned, signer } from "../keys.js";
import * as limits from "../limits.js";
import { bool, bytes, canonical, fixed32, fixed64, message, repeated, uint } from "../protobuf.js";
import * as envelope from "./envelope.js";
import { KEEPER } from "./invitation.js";

const BOX_BYTES = 56, TAG_BYTES = 8, EPOCH_BOX = 0, SALT_BYTES = 16;
const Notice = message({
  room: [1, bytes],
  epoch: [2, uint],
  time: [3, fixed64],
  owner: [4, bytes],
  sender: [5, bytes],
  boxes: [6, bytes],
  sealed: [7, bytes],
  signature: [8, bytes],
});
const Member = message({ peer: [1, bytes], changed: [5, fixed64], isRemoved: [6, bool] });
const Invited = message({ key: [1, bytes], expires: [3, fixed32], role: [4, uint], isClosed: [6, bool] });
const State = message({ members: [2, repeated(Member)], invitations: [3, repeated(Invited)], past: [4, repeated(bytes)] });
const Admission = message({ invitation: [1, fixed32], seal: [2, bytes], signature: [3, bytes] });
const Letter = message({ data: [1, bytes], admission: [2, Admission] });
const Frame = message({
  time: [1, fixed64],
  salt: [2, bytes],
  sealed: [3, bytes],
  signature: [4, bytes],
  epoch: [5, fixed32],
  keep: [6, bool],
});

const numberOf = (key) => number(key.subarray(0, 4));
const party = (seed) => ({ signer: signer(derive("warren-party", seed, "sign")), seal: agreement(derive("warren-party", seed, "seal")) });
const signedFrame = (topic, { time, salt, sealed, keep }) => concat("warren-frame:", topic, bigEndian(time, 8), salt, sealed, [Number(keep)]);

/** Positive if the first one is newer. */
export const compareRevisions = (a, b) => a.epoch - b.epoch || Number(a.time - b.time) || compare(a.sender, b.sender);

function epochOf(secret) {
  const keys = signer(derive("warren-epoch", secret, "sign"));
  return { ...keys, topic: base64url(keys.key), cipher: (...info) => cipher(derive("warren-epoch", secret, concat(...info))) };
}

function openBox({ boxes, sender }, { seal }) {
  const derived = derive("warren-box", seal.shared(sender), concat([EPOCH_BOX], sender, seal.key), TAG_BYTES + 32);
  const box = [...chunks(boxes, BOX_BYTES)].find((box) => equal(box.subarray(0, TAG_BYTES), derived.subarray(0, TAG_BYTES)));
  return box && cipher(derived.slice(TAG_BYTES)).decrypt(box.slice(TAG_BYTES));
}

export class Access {
  /** The latest notice, also one that shuts this page out. */
  notice = EMPTY;
  revision = { epoch: 0, time: 0n, sender: EMPTY };
  #epoch;
  #past = [];
  #state;
  #own;
  #member;

  constructor(own, secret) {
    /** Of the invitations: the one in use, then the others as they came. */
    this.secrets = [secret];
    this.#own = own;
    this.#member = party(concat("member:", secret.room, own.secret));
  }

  get secret() {
    return this.secrets[0];
  }

  /** Takes another invitation. A former member can forge one, so it is used only when a notice has a box for it. */
  offer(secret) {
    if (this.secrets.some(({ word }) => word === secret.word)) return;
    if (this.secrets.push(secret) > limits.SECRETS) this.secrets.splice(1, 1);
    if (this.notice.length) this.#unlock(Notice.decode(this.notice));
  }

  /** Undefined while the room is closed. */
  get topic() {
    return this.#epoch?.topic;
  }

  get isRefused() {
    return !this.#epoch && this.secrets.every(({ issued }) => envelope.msOf(this.revision.time) >= issued);
  }

  /** Takes a notice, and returns whether it is newer. Throws if no owner made it. */
  update(data) {
    const notice = canonical(Notice, data, limits.NOTICE_BYTES), { room, owner } = this.secret;
    ensure(equal(notice.room, room) && equal(hash(notice.owner).subarray(0, owner.length), owner), "a notice is of another room");
    const signed = concat("warren-notice:", Notice.encode({ ...notice, signature: EMPTY }));
    ensure(isSigned(notice.owner, signed, notice.signature), "a notice is forged");
    if (compareRevisions(notice, this.revision) <= 0) return false;
    this.#unlock(notice);
    this.notice = data;
    this.revision = { epoch: notice.epoch, time: notice.time, sender: notice.sender };
    return true;
  }

  #unlock(notice) {
    const boxFor = ({ seed }) => openBox(notice, party(seed));
    const invited = [...this.secrets].sort((a, b) => a.issued - b.issued).findLast(boxFor);
    const key = openBox(notice, this.#member) ?? (invited && boxFor(invited)), epoch = key && epochOf(key);
    this.#state = epoch && State.decode(epoch.cipher("state", notice.sender).decrypt(notice.sealed));
    this.#past = this.#state?.past.slice(0, limits.PRIVATE_EPOCHS).map(epochOf);
    this.#epoch = epoch;
    if (invited) this.secrets = [...new Set([invited, ...this.secrets])];
  }

  /** Encrypts an envelope. `keep`: keepers keep it. */
  seal(data, time, keep) {
    const letter = Letter.encode({ data, admission: this.#admission() });
    const padded = new Uint8Array(limits.FRAME_SIZES.find((size) => letter.length + 2 <= size));
    padded.set(concat(bigEndian(letter.length, 2), letter));
    const salt = random(SALT_BYTES), sealed = this.#epoch.cipher("frame", bigEndian(time, 8), salt).encrypt(padded);
    const frame = { time, salt, sealed, keep, epoch: numberOf(this.#epoch.key) };
    return Frame.encode({ ...frame, signature: this.#epoch.sign(signedFrame(this.topic, frame)) });
  }

  /** Returns the message in a frame, or throws. Without `now` it is from the history, and may be of an earlier epoch. */
  open(data, now) {
    ensure(this.#epoch, "the room is closed");
    const frame = canonical(Frame, data, limits.ENVELOPE_BYTES);
    const epoch = [this.#epoch, ...(now ? [] : this.#past)].find(({ key }) => numberOf(key) === frame.epoch);
    ensure(epoch && frame.salt.length === SALT_BYTES, "a frame is of an unknown epoch");
    ensure(isSigned(epoch.key, signedFrame(epoch.topic, frame), frame.signature), "a frame is forged");
    const padded = new Cursor(epoch.cipher("frame", bigEndian(frame.time, 8), frame.salt).decrypt(frame.sealed));
    const letter = Letter.decode(padded.take(number(padded.take(2))));
    const opened = envelope.open(letter.data, epoch.topic);
    ensure(opened.time === frame.time && this.#admits(opened, letter.admission, now), "an author was not invited");
    return opened;
  }

  isRemoved(peer) {
    return !this.#epoch || this.#listed(peer)?.isRemoved;
  }

  /** Shows a peer that this page has the present key. */
  proof(peer) {
    return this.#epoch?.sign(this.#pass(this.#own.peer, peer));
  }

  /** Whether a peer has the present key, or keeps the room. */
  accepts(peer, proof) {
    if (!this.#epoch || !proof.length) return false;
    const keepers = this.#state.invitations.filter(({ role, isClosed }) => role === KEEPER && !isClosed);
    return [this.#epoch, ...keepers].some(({ key }) => isSigned(key, this.#pass(peer, this.#own.peer), proof));
  }

  #pass(from, to) {
    return concat("warren-pass:", this.topic, fromBase58(from), fromBase58(to));
  }

  #listed(peer) {
    const id = fromBase58(peer);
    return this.#state.members.find((member) => equal(member.peer, id));
  }

  #signedAdmission(seal, peer) {
    return concat("warren-admission:", this.secret.room, seal, fromBase58(peer));
  }

  // It goes with each message until an owner has listed this page.
  #admission() {
    if (this.#listed(this.#own.peer)?.isRemoved === false) return;
    const { key, sign } = party(this.secret.seed).signer, seal = this.#member.seal.key;
    return { invitation: numberOf(key), seal, signature: sign(this.#signedAdmission(seal, this.#own.peer)) };
  }

  #admits({ author, time }, admission, now) {
    const listed = this.#listed(author);
    if (listed && !listed.isRemoved) return true;
    if (listed && !now) return time < listed.changed;
    const isOpen = ({ isClosed, expires }) => !now || (!isClosed && (!expires || now < expires * 1000));
    const isNamed = ({ key, role }) => role !== KEEPER && numberOf(key) === admission?.invitation;
    const invitations = this.#state.invitations.filter(isNamed).filter(isOpen);
    return invitations.some(({ key }) => isSigned(key, this.#signedAdmission(admission.seal, author), admission.signature));
  }
}
