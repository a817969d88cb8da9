// What a member knows of a private room. crates/private/src describes notices, boxes, epochs and frames.
import {
  Cursor, EMPTY, base58, base64url, bigEndian, chunks, compare, concat, ensure, equal, fromBase58, fromHex, hex, number, random, utf8,
} from "../bytes.js";
import { agreement, cipher, derive, hash, isSigned, signer } from "../keys.js";
import * as limits from "../limits.js";
import { bool, bytes, canonical, fixed32, fixed64, hexBytes, message, repeated, string, uint, uint32 } from "../protobuf.js";
import { attempt, remember } from "../tasks.js";
import * as envelope from "./envelope.js";
import { entryOf, numberOf, review } from "./forks.js";
import { KEEPER, OWNER } from "./invitation.js";
import { Lineage } from "./lineage.js";

/** Whether an ephemeral invitation has expired at a time in milliseconds. Its holders are no members from then on. */
export const hasLapsed = (invited, ms) => Boolean(invited?.isEphemeral && invited.expires) && ms >= invited.expires * 1000;

/** Whether no notice has a key for an invitation, so that an owner has to admit its holder. */
const needsOwner = ({ seal }) => /^0+$/.test(seal);

const BOX_BYTES = 56, TAG_BYTES = 8, EPOCH_BOX = 0, SALT_BYTES = 16, KEY_BYTES = 32;
/** The longest digest of a peer ID, by the code of its multihash: the key itself, or SHA-256. */
const PEER_DIGEST_BYTES = { 0: 42, 18: 64 };
const Notice = message({
  room: [1, bytes],
  epoch: [2, uint],
  time: [3, fixed64],
  owner: [4, hexBytes],
  sender: [5, bytes],
  boxes: [6, bytes],
  sealed: [7, bytes],
  signature: [8, bytes],
});
const Member = message({
  peer: [1, bytes],
  seal: [2, hexBytes],
  via: [3, fixed32],
  isOwner: [4, bool],
  changed: [5, fixed64],
  isRemoved: [6, bool],
  name: [7, string],
  named: [8, fixed64],
  pardoned: [9, uint32],
});
const Invited = message({
  key: [1, bytes],
  seal: [2, hexBytes],
  expires: [3, fixed32],
  role: [4, uint],
  changed: [5, fixed64],
  isClosed: [6, bool],
  name: [7, string],
  isOnce: [8, bool],
  isEphemeral: [10, bool],
});
const State = message({
  members: [2, repeated(Member)],
  invitations: [3, repeated(Invited)],
  past: [4, repeated(hexBytes)],
  sender: [5, bytes],
  forgotten: [7, fixed64],
  code: [8, hexBytes],
  lineage: [9, bytes],
  older: [11, bytes],
});
export const Admission = message({ invitation: [1, fixed32], seal: [2, bytes], signature: [3, bytes] });
const Letter = message({ data: [1, bytes], admission: [2, Admission] });
const Frame = message({
  time: [1, fixed64],
  salt: [2, bytes],
  sealed: [3, bytes],
  signature: [4, bytes],
  epoch: [5, fixed32],
  keep: [6, bool],
});

const party = (seed) => ({ signer: signer(derive("warren-party", seed, "sign")), seal: agreement(derive("warren-party", seed, "seal")) });
const signedFrame = (topic, { time, salt, sealed, keep }) => concat("warren-frame:", topic, bigEndian(time, 8), salt, sealed, [Number(keep)]);

const names = ({ owner }, key) => equal(hash(fromHex(key)).subarray(0, owner.length), owner);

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

// A placeholder stands for the box of an open invitation that needs an owner.
function hasPlaceholder({ boxes, sender }, key) {
  const placeholder = derive("warren-placeholder", key, sender, BOX_BYTES);
  return [...chunks(boxes, BOX_BYTES)].some((box) => equal(box, placeholder));
}

// It drops the entries that a node drops, behind which a thief could hide a reader. Of two for one peer, the last counts.
function readState(data) {
  const state = State.decode(data), isKey = (digits) => digits.length === 2 * KEY_BYTES, members = new Map();
  const isValid = ({ seal, name }) => isKey(seal) && utf8(name).length <= limits.NICK_BYTES;
  for (const member of state.members.filter(isValid)) {
    const [code, size] = member.peer, peer = attempt(() => base58(member.peer)) ?? hex(member.peer);
    if (size <= PEER_DIGEST_BYTES[code] && size === member.peer.length - 2) members.set(peer, { ...member, peer });
  }
  const invitations = state.invitations.filter((invited) => invited.key.length === KEY_BYTES && isValid(invited));
  const older = state.older.slice(0, Math.min(limits.OLDER_SECRET_BYTES, state.older.length - (state.older.length % KEY_BYTES)));
  return { ...state, members: [...members.values()], invitations, past: state.past.filter(isKey), older };
}

function openNotice({ data, owner, sender, sealed }, key) {
  const epoch = epochOf(key);
  return { data, owner, epoch, secret: hex(key), state: readState(epoch.cipher("state", sender).decrypt(sealed)) };
}

export class Access {
  /** The latest notice, also one that shuts this page out. */
  notice = EMPTY;
  revision = { epoch: 0, time: 0n, sender: EMPTY };
  /** Empty until the first notice. */
  lineage = new Lineage();
  /** The last state that this page could read, with what the forks add. */
  roster;
  /** Why this page must not write, if so: `Hold` in forks.js. */
  hold;
  /** Whether the room is closed until an owner admits this page by its invitation. */
  awaitsOwner = false;
  /** Counts the changes of all these. */
  changes = 0;
  /** The key that has signed the latest notice. */
  #owner = "";
  /** That notice, if this page can open it. */
  #present;
  /** They stay while the page is shut out, since a merge or a recovery may take it back in. */
  #forks = [];
  /** For the peers that have spoken by an invitation, its key. */
  #admitted = new Map();
  /** The invitation with which the user has chosen a side in a dispute over the code. */
  #choice;
  #epoch;
  #past = [];
  /** The epochs of the notice's older secrets, by those. */
  #older = new Map();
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
    if (this.lineage.isCodeDisputed && !this.lineage.commonKeys.some((key) => names(secret, key))) this.#choice = secret;
    if (this.secrets.some(({ word }) => word === secret.word)) return;
    if (this.secrets.push(secret) > limits.SECRETS) this.secrets.splice(1, 1);
    if (this.notice.length) this.#adopt(this.#read(this.notice));
  }

  /** Undefined while the room is closed. */
  get topic() {
    return this.#epoch?.topic;
  }

  get isRefused() {
    return !this.#epoch && !this.awaitsOwner && this.secrets.every(({ issued }) => envelope.msOf(this.revision.time) >= issued);
  }

  /** Two peers with the same digest have no lineage and no fork to tell each other. */
  get digest() {
    const { links, rival, endorsement } = this.lineage.shared, senders = this.#forks.map(({ state }) => state.sender);
    const signatures = links.concat(rival ?? []).map(({ signature }) => signature);
    const hashes = [...signatures, endorsement, ...senders, fromHex(this.#owner)].map((part) => hash(part));
    return hashes.reduce((sum, next) => sum.map((byte, at) => byte ^ next[at]), new Uint8Array(limits.DIGEST_BYTES));
  }

  /** For each fork, the secret of its epoch and then its notice. */
  get forks() {
    return this.#forks.map(({ secret, data }) => concat(fromHex(secret), data));
  }

  /** A notice that lost against the present one, under the same key. */
  get lost() {
    return this.#forks.find(({ owner }) => owner === this.#present?.owner)?.data;
  }

  /** Whether a page that knows nothing of lineages and forks would misread what this one stores. */
  get isBeyondOldPages() {
    return Boolean(this.hold) || this.#owner !== this.lineage.root;
  }

  /** The owners by the present notice, and the number of the last recovery before it. Undefined while the room is closed. */
  get ownership() {
    const owners = this.#present?.state.members.filter(({ isOwner, isRemoved }) => isOwner && !isRemoved);
    return owners && { owners, recovery: this.lineage.recoveryBefore(this.#owner) };
  }

  /** Whether the present notice itself lists this page. */
  get isListed() {
    return Boolean(this.#present) && entryOf(this.#present.state, this.#own.peer)?.isRemoved === false;
  }

  /** The peers that no owner has listed yet, each with the name and the role of its open invitation. */
  get newcomers() {
    const own = this.isListed ? [] : [[this.#own.peer, party(this.secret.seed).signer.key]];
    return [...this.#admitted, ...own].flatMap(([peer, key]) => {
      const invited = this.#openInvitation(key);
      if (hasLapsed(invited, Date.now())) return [];
      return invited && !this.#listed(peer) ? { peer, name: invited.name, isOwner: invited.role === OWNER, isRemoved: false } : [];
    });
  }

  /** The person whose device this page is, if an owner has named it or its invitation. */
  get person() {
    const entry = this.#epoch && (this.member(this.#own.peer) ?? this.#openInvitation(party(this.secret.seed).signer.key));
    return entry?.name.split("/")[0];
  }

  #openInvitation(key) {
    return this.roster.invitations.find((invited) => !invited.isClosed && equal(invited.key, key));
  }

  /** The entry of a peer that nobody has removed. */
  member(peer) {
    return this.isRemoved(peer) ? undefined : this.#listed(peer);
  }

  /** Takes back what the browser has kept, or throws. Pages before 0.4 kept no lineage. */
  restore(data, lineage, forks) {
    if (!lineage) return this.update(data);
    const notice = this.#read(data);
    this.lineage = Lineage.read(lineage);
    ensure(this.lineage.root, "a lineage is damaged");
    this.#forks = forks.map((fork) => this.#openFork(fork));
    this.#adopt(notice);
  }

  /** Takes what a peer has sent, and returns whether anything was new. A link counts also if its notice does not. */
  receive({ notice, lineage = EMPTY, forks = [] }, from) {
    const { digest } = this, offered = Lineage.read(lineage);
    if (this.#choice) attempt(() => this.#followChoice(this.#read(notice), offered));
    if (this.#owner) this.lineage.absorb(this.secret.room, offered);
    const isNewer = attempt(() => this.update(notice, offered));
    if (this.#present) this.lineage.learnPast(this.secret.room, this.#present, offered);
    if (!equal(digest, this.digest)) this.#review();
    if (this.member(from)) {
      const { heads } = this.lineage, rival = heads.length > 1 && attempt(() => this.#unlock(this.#read(notice)));
      if (rival && rival.owner !== this.#owner && heads.includes(rival.owner)) this.#addFork(rival);
      for (const fork of forks.slice(0, limits.FORKS)) attempt(() => this.#addFork(this.#openFork(fork)));
    }
    return isNewer || !equal(digest, this.digest);
  }

  /** Takes a notice, and returns whether it is newer. Throws if no present owner made it. */
  update(data, offered = new Lineage()) {
    const notice = this.#read(data), { owner } = notice;
    if (!this.#present && this.lineage.recoveryBefore(owner) < 0) this.#trustInvitation(notice, offered);
    const { heads } = this.lineage;
    ensure(heads.includes(owner), "a notice is of another room, or of former owners");
    // In a dispute, the page stays with the head that it has, and no side can shut it out.
    if (owner === this.#owner ? compareRevisions(notice, this.revision) <= 0 : heads.includes(this.#present?.owner)) return false;
    if (heads.length > 1 && this.#owner && !this.#unlock(notice)) return false;
    this.#adopt(notice);
    return true;
  }

  // Begins anew at a key that an invitation names, and to which the lineage so far does not lead.
  #trustInvitation(notice, offered) {
    const isNamed = (key) => !this.lineage.keys.includes(key) && this.secrets.some((secret) => names(secret, key));
    const lineage = this.#lineageFrom(isNamed, notice, offered);
    if (!lineage) return;
    this.lineage = lineage;
    this.#forks = [];
  }

  // Ends a dispute over the code with the lineage that a newcomer with the chosen invitation would take.
  #followChoice(notice, offered) {
    const lineage = this.#lineageFrom((key) => names(this.#choice, key), notice, offered);
    lineage?.absorb(this.secret.room, this.lineage);
    if (!lineage?.rival || lineage.isCodeDisputed) return;
    this.lineage = lineage;
    this.#choice = undefined;
  }

  // The lineage of a page that trusts only a key that an invitation names. Undefined if that does not lead to the notice.
  #lineageFrom(isNamed, notice, offered) {
    const named = [...offered.keys, notice.owner].find(isNamed);
    if (!named) return;
    const lineage = new Lineage(offered.provesRecovery(this.secret.room, named, notice.owner) ? notice.owner : named);
    lineage.absorb(this.secret.room, offered);
    if (!lineage.heads.includes(notice.owner)) return;
    const opened = this.#unlock(notice);
    // A first notice without a box for this page is taken, since it shows that the invitation is refused.
    if (opened ? lineage.learnPast(this.secret.room, opened, offered) : !this.#owner) return lineage;
  }

  #read(data) {
    const notice = canonical(Notice, data, limits.NOTICE_BYTES);
    ensure(equal(notice.room, this.secret.room), "a notice is of another room");
    const signed = concat("warren-notice:", Notice.encode({ ...notice, signature: EMPTY }));
    ensure(isSigned(fromHex(notice.owner), signed, notice.signature), "a notice is forged");
    return { ...notice, data };
  }

  #unlock(notice) {
    const boxFor = ({ seed }) => openBox(notice, party(seed));
    const invited = [...this.secrets].sort((a, b) => a.issued - b.issued).findLast(boxFor);
    const key = openBox(notice, this.#member) ?? (invited && boxFor(invited));
    return key && { ...openNotice(notice, key), invited };
  }

  #adopt(notice) {
    const opened = this.#unlock(notice);
    if (this.#present) this.#forks.unshift(this.#present);
    if (opened?.invited) this.secrets = [...new Set([opened.invited, ...this.secrets])];
    this.#present = opened;
    this.#epoch = opened?.epoch;
    // Only a notice with a placeholder for the owners' key shows that an invitation is closed.
    const isStillWaiting = this.awaitsOwner && !hasPlaceholder(notice, fromHex(notice.owner));
    this.awaitsOwner = !opened && (isStillWaiting || this.secrets.some(({ seed }) => hasPlaceholder(notice, party(seed).signer.key)));
    this.#owner = notice.owner;
    this.notice = notice.data;
    this.revision = { epoch: notice.epoch, time: notice.time, sender: notice.sender };
    this.#review();
  }

  #openFork(fork) {
    return openNotice(this.#read(fork.subarray(KEY_BYTES)), fork.subarray(0, KEY_BYTES));
  }

  #addFork(fork) {
    const isKnown = this.#forks.some(({ data }) => equal(data, fork.data));
    if (isKnown || this.#forks.length >= limits.FORKS || this.lineage.recoveryBefore(fork.owner) < 0) return;
    this.#forks.push(fork);
    this.#review();
  }

  #review() {
    this.changes++;
    this.hold = undefined;
    // For a page that is shut out, the first fork is the last notice that it could read. That opens its earlier conversation.
    const [last, ...others] = this.#present ? [this.#present, ...this.#forks] : this.#forks;
    if (!last) return;
    const { roster, forks, hold } = review(last, others, this.lineage);
    this.roster = roster;
    this.#past = roster.past.slice(0, limits.PRIVATE_EPOCHS + forks.length * limits.FORK_EPOCHS).map((key) => epochOf(fromHex(key)));
    const older = [...chunks(roster.older, KEY_BYTES)].map(hex);
    this.#older = new Map(older.map((key) => [key, this.#older.get(key) ?? epochOf(fromHex(key))]));
    if (!this.#present) return void this.#past.unshift(last.epoch);
    this.hold = hold;
    this.#forks = forks.slice(0, limits.FORKS);
  }

  /** Encrypts an envelope. `keep`: keepers keep it. */
  seal(data, time, keep) {
    ensure(!this.hold, "the room is held");
    const letter = Letter.encode({ data, admission: this.#admission() });
    const padded = new Uint8Array(limits.FRAME_SIZES.find((size) => letter.length + 2 <= size));
    padded.set(concat(bigEndian(letter.length, 2), letter));
    const salt = random(SALT_BYTES), sealed = this.#epoch.cipher("frame", bigEndian(time, 8), salt).encrypt(padded);
    const frame = { time, salt, sealed, keep, epoch: numberOf(this.#epoch.key) };
    return Frame.encode({ ...frame, signature: this.#epoch.sign(signedFrame(this.topic, frame)) });
  }

  /** Returns the message in a frame, or throws. Without `now` it is from the history, and may be of an earlier epoch. */
  open(data, now) {
    ensure(this.#epoch || !now, "the room is closed");
    const frame = canonical(Frame, data, limits.ENVELOPE_BYTES);
    const epoch = this.#epochFor(frame, now);
    ensure(epoch && frame.salt.length === SALT_BYTES, "a frame is of an unknown epoch");
    ensure(isSigned(epoch.key, signedFrame(epoch.topic, frame), frame.signature), "a frame is forged");
    const padded = new Cursor(epoch.cipher("frame", bigEndian(frame.time, 8), frame.salt).decrypt(frame.sealed));
    const letter = Letter.decode(padded.take(number(padded.take(2))));
    const opened = envelope.open(letter.data, epoch.topic);
    ensure(opened.time === frame.time && this.#admits(opened, letter.admission, now), "an author was not invited");
    return opened;
  }

  /** The time of a frame that does not open but may be genuine: its key is unknown, or the roster may have forgotten its author. */
  missedAt(data) {
    const frame = attempt(() => canonical(Frame, data, limits.ENVELOPE_BYTES));
    return frame && (!this.#epochFor(frame) || frame.time <= this.roster.forgotten) ? frame.time : undefined;
  }

  #epochFor(frame, now) {
    const isClaimed = (one) => one && numberOf(one.key) === frame.epoch;
    return [this.#epoch, ...(now ? [] : this.#past)].find(isClaimed) ?? (now ? undefined : this.#older.values().find(isClaimed));
  }

  isRemoved(peer) {
    if (!this.#epoch) return true;
    const listed = this.#listed(peer), key = this.#admitted.get(peer);
    return listed ? listed.isRemoved : key && hasLapsed(this.roster.invitations.find((one) => equal(one.key, key)), Date.now());
  }

  /** @param {string} peer */
  lists(peer) {
    return Boolean(this.#epoch) && this.#listed(peer)?.isRemoved === false;
  }

  /** Shows a peer that this page has the present key. */
  proof(peer) {
    return this.#epoch?.sign(this.#pass(this.#own.peer, peer));
  }

  /** Whether a peer has the present key, or keeps the room. */
  accepts(peer, proof) {
    if (!this.#epoch || !proof.length) return false;
    return isSigned(this.#epoch.key, this.#pass(peer, this.#own.peer), proof) || this.isKeeper(peer, proof);
  }

  /** Whether a peer may fetch lines and large values. */
  sharesWith(peer, proof) {
    return this.accepts(peer, proof) && (!this.bars(peer) || this.isKeeper(peer, proof));
  }

  /** Whether a peer gets nothing unless it is a keeper. An expired invitation yields the key until an owner has closed it. */
  bars(peer) {
    if (!this.roster?.invitations.some(({ isClosed, expires }) => !isClosed && expires && Date.now() >= expires * 1000)) return false;
    return !this.member(peer) && !this.newcomers.some((one) => one.peer === peer);
  }

  /** The proofs of this page's invitations, which it shows in the exchange of notices until an owner has listed it. */
  get admissions() {
    const isPending = ({ seed }) => needsOwner(this.#openInvitation(party(seed).signer.key) ?? {});
    const shown = this.isListed ? [] : this.secrets.filter((secret) => !this.#epoch || secret === this.secret || isPending(secret));
    return shown.map((secret) => ({ peer: fromBase58(this.#own.peer), admission: this.#prove(secret) }));
  }

  /** Takes the proofs that a peer has shown in the exchange of notices. */
  onAdmissions(shown, peer) {
    for (const { admission } of shown.slice(0, limits.SECRETS)) {
      if (this.#epoch && admission && this.bars(peer)) this.#admits({ author: peer, time: 0n }, admission, Date.now());
    }
  }

  isKeeper(peer, proof) {
    const keepers = this.#present.state.invitations.filter(({ role, isClosed }) => role === KEEPER && !isClosed);
    return keepers.some(({ key }) => isSigned(key, this.#pass(peer, this.#own.peer), proof));
  }

  #pass(from, to) {
    return concat("warren-pass:", this.topic, fromBase58(from), fromBase58(to));
  }

  #listed(peer) {
    return entryOf(this.roster, peer);
  }

  #signedAdmission(seal, peer) {
    return concat("warren-admission:", this.secret.room, seal, fromBase58(peer));
  }

  // It goes with each message until an owner has listed this page.
  #admission() {
    return this.isListed ? undefined : this.#prove(this.secret);
  }

  #prove({ seed }) {
    const { key, sign } = party(seed).signer, seal = this.#member.seal.key;
    return { invitation: numberOf(key), seal, signature: sign(this.#signedAdmission(seal, this.#own.peer)) };
  }

  #admits({ author, time }, admission, now) {
    const listed = this.#listed(author);
    if (listed && !listed.isRemoved) return true;
    if (listed && !now) return time < listed.changed;
    const isOpen = ({ isClosed, expires }) => !now || (!isClosed && (!expires || now < expires * 1000));
    const isNamed = ({ key, role }) => role !== KEEPER && numberOf(key) === admission?.invitation;
    const invitations = this.roster.invitations.filter((one) => isNamed(one) && isOpen(one) && !needsOwner(one));
    const invited = invitations.find(({ key }) => isSigned(key, this.#signedAdmission(admission.seal, author), admission.signature));
    if (hasLapsed(invited, Date.now()) && hasLapsed(invited, Number(time >> 16n))) return false;
    if (invited && now && author !== this.#own.peer) remember(this.#admitted, limits.MEMBERS, author, invited.key);
    return Boolean(invited);
  }
}
