// What was said in one room. It is also the filter against replays.
import { compare, hex, utf8 } from "../bytes.js";
import { hash } from "../keys.js";
import * as limits from "../limits.js";
import { remember } from "../tasks.js";
import { DATA, TEXT, attachmentOf, msOf } from "./envelope.js";
import { shownAt, textsOf } from "./order.js";
import { Reach } from "./reach.js";
import { linksOf, replaces } from "./revisions.js";

/** The ID of a line, from that of its envelope: `line_id` in crates/model/src/message.rs. */
const lineId = (id, index) => id.with(30, id[30] ^ (index >> 8)).with(31, id[31] ^ (index & 255));
const byTime = (a, b) => Number(a.time - b.time) || compare(a.id, b.id);
const nameOf = ({ author, seqno, time }) => `${author} ${seqno ?? time}`;

export class Log {
  /** By time and ID. Those of plain rooms have no `data`, and are not handed on. */
  entries = [];
  /** The versions of the latest messages by name and by ID, also of those that had to make room. */
  #known = new Map();
  /** `{ id, time }` of the messages that an edit or a deletion has replaced. */
  #replaced = new Map();
  #onReplaced;
  /** `{ bytes, entries }` by author. Data counts apart, so that sensors do not push out chat. */
  #shares = new Map();
  #bytes = 0;
  reach = new Reach(Date.now());

  /** `onReplaced({ id, large })`: all other copies of this message must go. */
  constructor(onReplaced) {
    this.#onReplaced = onReplaced;
  }

  /** What is compared with a neighbour. A replaced message counts without its `data`, or a keeper would send it each time. */
  get compared() {
    return [...this.entries.filter(({ data }) => data), ...this.#replaced.values()].sort(byTime);
  }

  /** Whether some version of this message has been here. */
  knows(message) {
    return this.#known.has(nameOf(message));
  }

  /** The earliest time that is remembered, in milliseconds. */
  since(now) {
    return this.reach.since(now);
  }

  has(data) {
    return this.#known.has(hex(hash(data)));
  }

  /** Returns the entry of a verified message if that is new. A member of a private room can wrap another one's in many frames. */
  add(message, data, now = Date.now()) {
    const { author, nick, time, lead, text, isRecovered } = message, place = message.place?.slice();
    const name = nameOf(message), id = hash(data ?? name), rival = this.#known.get(name);
    const { reply, corrects, revision, original, corrections } = linksOf(message);
    const messageId = rival?.messageId ?? hex(original.length ? original : id);
    const version = { id, messageId, revision, place };
    if (rival && !replaces(version, rival)) {
      if (replaces(rival, version)) this.#retire(id, time);
      return undefined;
    }
    const former = rival && this.#retire(rival.id, time);
    const large = attachmentOf(message), texts = large ? undefined : textsOf(message);
    const parts = texts?.map((text, at) => ({ author, nick, time, lead, place, kind: TEXT, text, id: lineId(id, at), isRecovered }));
    // An attachment is part of the conversation.
    const kind = parts || large ? TEXT : message.kind;
    for (const key of [name, hex(id)]) remember(this.#known, 8 * limits.HISTORY_ENTRIES, key, version);
    const share = kind === DATA ? `${author} data` : author, size = (data ?? utf8(text)).length;
    const shown = former?.shownAt ?? shownAt(time, now, lead);
    const entry = {
      author, nick, time, lead, shownAt: shown, kind, text, parts, large, isRecovered, share, size,
      ...version, reply: reply.slice(), corrections: corrections.slice(), isCorrection: corrects.length > 0,
      data: data?.slice(),
      arrivedAt: former?.arrivedAt ?? now,
      saidAt: former?.saidAt ?? (isRecovered ? Math.min(shown, now) : now),
    };
    this.#insert(entry);
    while (this.entries.length > limits.HISTORY_ENTRIES || this.#bytes > limits.LOG_BYTES) this.#evict();
    return entry;
  }

  /** The data of the latest chat, within so many bytes. */
  latest(bytes, now) {
    const chat = this.entries.filter(({ data, kind, time }) => data && kind !== DATA && msOf(time) >= this.since(now));
    return chat.sort((a, b) => a.saidAt - b.saidAt).reverse().filter(({ size }) => (bytes -= size) >= 0).map(({ data }) => data);
  }

  /** Keeps only the ID of a replaced message, and returns the entry that it had. */
  #retire(id, time) {
    const entry = this.entries.find((other) => other.time === time && !compare(other.id, id));
    if (entry) this.#remove(entry);
    remember(this.#replaced, limits.HISTORY_ENTRIES, hex(id), { id, time });
    this.#onReplaced?.({ id, large: entry?.large });
    return entry;
  }

  #insert(entry) {
    const share = this.#shares.get(entry.share) ?? { bytes: 0, entries: [] };
    for (const entries of [this.entries, share.entries]) entries.splice(entries.findLastIndex((other) => byTime(other, entry) < 0) + 1, 0, entry);
    this.#shares.set(entry.share, share);
    share.bytes += entry.size;
    this.#bytes += entry.size;
  }

  #remove(entry) {
    const share = this.#shares.get(entry.share);
    for (const entries of [this.entries, share.entries]) entries.splice(entries.indexOf(entry), 1);
    if (!share.entries.length) this.#shares.delete(entry.share);
    share.bytes -= entry.size;
    this.#bytes -= entry.size;
  }

  // The author with the most loses its lowest timestamp. Timestamps can start lower again when a wrong clock is corrected, so
  // a line is spared if it was said after the author's highest timestamp had arrived.
  #evict() {
    const { entries } = [...this.#shares.values()].reduce((largest, share) => (share.bytes > largest.bytes ? share : largest));
    const { arrivedAt } = entries.at(-1);
    this.#remove(entries.find(({ saidAt }) => saidAt <= arrivedAt));
  }
}
