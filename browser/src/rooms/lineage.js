// Which key signs the notices of a room: crates/private/src/lineage.rs and docs/design/succession.md. Keys are
// hexadecimal. Pure.
import { EMPTY, bigEndian, concat, equal, fromHex, hex } from "../bytes.js";
import { isSigned } from "../keys.js";
import * as limits from "../limits.js";
import { bytes, hexBytes, message, repeated, uint32 } from "../protobuf.js";
import { attempt } from "../tasks.js";

/** @typedef {{ kind: number, from: string, to: string, number: number, seal: Uint8Array, signature: Uint8Array }} Link */

const SUCCESSION = 1, CODE = 2, RECOVERY = 3, KEY_BYTES = 32;
const Link = message({
  kind: [1, uint32],
  from: [2, hexBytes],
  to: [3, hexBytes],
  number: [4, uint32],
  seal: [5, bytes],
  signature: [6, bytes],
});
const Endorsement = message({ number: [1, uint32], to: [2, hexBytes], signature: [3, bytes] });
const Wire = message({
  root: [1, hexBytes],
  links: [2, repeated(Link)],
  endorsement: [3, bytes],
  rival: [4, Link],
  settled: [5, uint32],
  pastEndorsements: [6, repeated(Endorsement)],
});

export class Lineage {
  /** @type {Link[]} */
  links = [];
  endorsement = EMPTY;
  /** @type {Link | undefined} A second link from a code that `links` replaces with another code. */
  rival;
  /** How many of the first codes can no longer start a dispute at this page, since its invitation vouches for a later one. */
  settled = 0;
  /** @type {Pick<Link, "number" | "to" | "signature">[]} Former heads have endorsed the code `to` after that recovery. Only nodes keep them. */
  pastEndorsements = [];

  /** @param {string} root The first owners' key. */
  constructor(root = "") {
    this.root = root;
  }

  /**
   * Decodes a lineage without checking a signature. Anything else gives an empty one.
   * @param {Uint8Array} data
   * @returns {Lineage}
   */
  static read(data) {
    const fields = data.length <= limits.LINEAGE_BYTES ? attempt(() => Wire.decode(data)) : undefined;
    return Object.assign(new Lineage(), fields?.links.length <= limits.LINKS && fields);
  }

  encode() {
    return Wire.encode(this);
  }

  /** What peers get. A rival that this page knows to be a thief's would only make them hold the room. */
  get shared() {
    return Object.assign(new Lineage(), this, { rival: this.isCodeDisputed ? this.rival : undefined, settled: 0 });
  }

  /** The keys whose notices count. Any number but one is a dispute. */
  get heads() {
    const live = this.#liveKeys(), successions = this.#ofKind(SUCCESSION).filter(({ from }) => live.includes(from));
    // A rival that has filled all places must not keep the honest succession out.
    return successions.length < limits.SUCCESSIONS ? live.filter((key) => successions.every(({ from }) => from !== key)) : [];
  }

  /** The key of the present recovery code. */
  get code() {
    return this.#ofKind(CODE).at(-1)?.to;
  }

  /** The X25519 key that the links give for the present code. */
  get claimedSeal() {
    return hex((this.#selfSignedSeal() ?? this.#ofKind(CODE).at(-1))?.seal ?? EMPTY);
  }

  /** Whether that key rests on a link by a key that never was the owners'. */
  get hasForeignCode() {
    const [first] = this.#ofKind(CODE);
    return Boolean(first) && !this.#selfSignedSeal() && this.recoveryBefore(first.from) < 0;
  }

  /** Whether a code was replaced by two different codes, and this page cannot tell which of them is a thief's. */
  get isCodeDisputed() {
    return this.rival !== undefined && this.#mayDispute(this.rival.from);
  }

  /** The keys that the room had before its code was replaced twice. An invitation that names one of them takes no side. */
  get commonKeys() {
    const at = this.links.findIndex(({ kind, from }) => kind === CODE && from === this.rival?.from);
    return at < 0 ? this.keys : this.keys.slice(0, 1 + at);
  }

  /** The root, and all keys to which a link leads. */
  get keys() {
    return [this.root, ...this.links.map(({ to }) => to)];
  }

  /**
   * The number of the last recovery before a key, or 0. It is -1 if the key never was the owners'.
   * @param {string} key
   */
  recoveryBefore(key) {
    const starts = [...this.#ofKind(RECOVERY), { to: this.root, number: 0 }];
    return Math.max(-1, ...starts.filter(({ to }) => this.#descendants([to]).includes(key)).map(({ number }) => number));
  }

  /**
   * Takes over the links of a peer's lineage that follow from the keys that this one has.
   * @param {Uint8Array} room
   * @param {Lineage} offered
   */
  absorb(room, { links, rival, endorsement }) {
    for (const link of links.concat(rival ?? [])) this.#add(room, link, false);
    const { heads } = this;
    if (heads.length !== 1 || !endorsement.length || equal(endorsement, this.endorsement)) return;
    if (isSigned(fromHex(heads[0]), this.#endorsed(room), endorsement)) this.endorsement = endorsement;
  }

  /**
   * Whether this lineage, which is a peer's, proves that a code which the key `former` has endorsed has overruled that key,
   * and that `head` is a head since then.
   * @param {Uint8Array} room
   * @param {string} former
   * @param {string} head
   */
  provesRecovery(room, former, head) {
    const endorsement = this.pastEndorsements.slice(-limits.PAST_ENDORSEMENTS)
      .findLast(({ number, to, signature }) => isSigned(fromHex(former), this.#endorsed(room, number, to), signature));
    if (!endorsement) return false;
    const since = new Lineage(former);
    since.links.push({ ...endorsement, kind: CODE, from: former, seal: EMPTY });
    since.absorb(room, this);
    return since.heads.includes(head) && since.recoveryBefore(head) > endorsement.number;
  }

  /**
   * Takes over the first key and the code that a notice vouches for. Returns whether the lineage reaches back to the first
   * key now. Only if an older owner has written the notice does the code come from the lineage that a peer has `offered`.
   * @param {Uint8Array} room
   * @param {import("./forks.js").Opened} notice
   * @param {Lineage} offered
   */
  learnPast(room, { owner, state }, offered) {
    const signed = Lineage.read(state.lineage), root = signed.root || offered.root;
    const isSealSound = state.code ? offered.claimedSeal === state.code : !offered.hasForeignCode;
    this.#adopt(room, owner, signed);
    this.absorb(room, signed);
    if (!offered.code || (!signed.root && isSealSound)) this.#adopt(room, owner, offered);
    this.absorb(room, offered);
    return !root || this.recoveryBefore(root) >= 0;
  }

  /**
   * Takes over an earlier root or a first code from a lineage that `head`, the only head, has endorsed.
   * @param {Uint8Array} room
   * @param {string} head
   * @param {Lineage} offered
   */
  #adopt(room, head, offered) {
    const { root, endorsement } = offered, hasFirstCode = !this.code && Boolean(offered.code);
    const isEndorsed = (/** @type {Lineage} */ lineage) => isSigned(fromHex(head), lineage.#endorsed(room), endorsement);
    if (!root || (!hasFirstCode && root === this.root) || this.heads.join() !== head || !isEndorsed(offered)) return;
    const whole = Object.assign(new Lineage(root), { endorsement, rival: this.rival, settled: this.settled });
    for (const link of [...offered.links, ...this.links]) whole.#add(room, link, true);
    const [codes, own] = [whole, this].map((lineage) => lineage.#ofKind(CODE).map(({ signature }) => hex(signature)));
    const keepsAll = whole.recoveryBefore(this.root) >= 0 && (hasFirstCode || codes.join() === own.join());
    if (!keepsAll || !isEndorsed(whole) || !whole.heads.includes(head)) return;
    Object.assign(this, whole);
    if (hasFirstCode) this.settled = codes.length - 1;
  }

  /**
   * Adds a link if its signer may make it.
   * @param {Uint8Array} room
   * @param {Link} link
   * @param {boolean} isEndorsed An endorsement vouches for the first code.
   */
  #add(room, link, isEndorsed) {
    const { kind, from, to, seal, signature } = link;
    if (this.links.some((other) => equal(other.signature, signature)) || to.length !== 2 * KEY_BYTES || seal.length > KEY_BYTES) return;
    const signed = concat("warren-link:", room, Link.encode({ ...link, signature: EMPTY }));
    if (kind === CODE && this.#ofKind(CODE).slice(1).some((known) => known.from === from && known.to !== to)) {
      const isNews = !this.rival || (!this.isCodeDisputed && this.#mayDispute(from));
      if (isNews && isSigned(fromHex(from), signed, signature)) this.rival = link;
      return;
    }
    if (!this.#maySign(link, isEndorsed) || !isSigned(fromHex(from), signed, signature)) return;
    this.links.push(link);
    if (this.#ofKind(kind).length <= (kind === SUCCESSION ? limits.SUCCESSIONS : limits.RECOVERIES)) return;
    // The latest link that a recovery has overruled makes way, or else the new one, which is at -1.
    const live = this.#liveKeys();
    const at = this.links.findLastIndex((other) => other.kind === kind && !live.includes(kind === SUCCESSION ? other.from : other.to));
    this.links.splice(at, 1);
  }

  /**
   * @param {Link} link
   * @param {boolean} isEndorsed
   */
  #maySign({ kind, from }, isEndorsed) {
    if (kind === SUCCESSION) return this.recoveryBefore(from) >= 0;
    if (this.code) return (kind === CODE || kind === RECOVERY) && from === this.code;
    return kind === CODE && (isEndorsed || (this.heads.length === 1 && this.heads[0] === from));
  }

  /** @param {string} code */
  #mayDispute(code) {
    return this.#ofKind(CODE).slice(this.settled).some(({ to }) => to === code);
  }

  /** The latest recovery in which the present code has signed its own X25519 key. A stored recovery may lack that key. */
  #selfSignedSeal() {
    const signed = this.#ofKind(RECOVERY).filter(({ from, seal }) => from === this.code && seal.length);
    return signed.sort((a, b) => a.number - b.number).at(-1);
  }

  /** The owners' keys since the recovery that counts. */
  #liveKeys() {
    const starts = this.#recoveries().map(({ to }) => to);
    return this.#descendants(starts.length ? starts : [this.root]);
  }

  /**
   * Some keys, and all that have succeeded them.
   * @param {string[]} starts
   */
  #descendants(starts) {
    const keys = new Set(starts), successions = this.#ofKind(SUCCESSION);
    for (const key of keys) for (const { from, to } of successions) if (from === key) keys.add(to);
    return [...keys];
  }

  /** The recoveries that count: those with the highest number, by the latest code that has made one. */
  #recoveries() {
    const all = this.#ofKind(RECOVERY), latest = all.filter(({ from }) => from === all.at(-1)?.from);
    return latest.filter(({ number }) => latest.every((other) => other.number <= number));
  }

  /** @param {number} kind */
  #ofKind(kind) {
    return this.links.filter((link) => link.kind === kind);
  }

  /** @param {Uint8Array} room */
  #endorsed(room, recovery = this.#recoveries()[0]?.number ?? 0, code = this.code ?? "") {
    return concat("warren-lineage:", room, bigEndian(recovery, 4), fromHex(this.root + code));
  }
}
