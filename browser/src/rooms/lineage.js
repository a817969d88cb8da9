// Which key signs the notices of a room: src/engine/rooms/private/lineage.rs and docs/succession.md. Keys are hexadecimal. Pure.
import { EMPTY, bigEndian, concat, equal, fromHex } from "../bytes.js";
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
const Wire = message({ root: [1, hexBytes], links: [2, repeated(Link)], endorsement: [3, bytes] });

export class Lineage {
  /** @type {Link[]} */
  links = [];
  endorsement = EMPTY;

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
   * Takes over the valid links of a peer's lineage.
   * @param {Uint8Array} room
   * @param {Lineage} offered
   */
  absorb(room, offered) {
    for (const link of offered.links) this.#add(room, link, false);
    const { heads } = this, { endorsement } = offered;
    if (heads.length !== 1 || equal(endorsement, this.endorsement)) return;
    const isEndorsed = (/** @type {Lineage} */ lineage) => isSigned(fromHex(heads[0]), lineage.#endorsed(room), endorsement);
    if (isEndorsed(this)) this.endorsement = endorsement;
    else if (!this.code && isEndorsed(offered)) {
      const whole = new Lineage(offered.root);
      for (const link of [...offered.links, ...this.links]) whole.#add(room, link, true);
      if (isEndorsed(whole) && whole.heads.includes(heads[0])) Object.assign(this, whole, { endorsement });
    }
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
  #endorsed(room) {
    return concat("warren-lineage:", room, bigEndian(this.#recoveries()[0]?.number ?? 0, 4), fromHex(this.root + (this.code ?? "")));
  }
}
