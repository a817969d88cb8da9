// Reduces an MP4 or QuickTime file to its sound and its H.264 or H.265 frames, as
// crates/engine/src/files/photo/boxes.rs does. Nothing may move, so a box that is not needed becomes unused space, and
// other data becomes zeros.

/** @typedef {{ kind: string, start: number, content: number, end: number }} Box A box of ISO/IEC 14496-12. */

const CONTAINERS = /moov|trak|edts|mdia|minf|stbl/;
/** The needed boxes: for tracks, their tables, and for decoding and showing a picture. */
const NEEDED = /ftyp|(mv|tk|md|[vsn]m|gm)hd|tref|elst|hdlr|dinf|st(s[dscz]|ts|co)|ctts|cslg|sdtp|co64|sgpd|sbgp|(avc|hvc|lhv|dv.)C|colr|mdcv|clli|amve|pasp|clap|fiel/;
/** The notes on brightness, and the versions of x264 and x265, each behind its type and size. */
const NEEDED_NOTES = /^.\xff*.(\xb5\0[;<]|&\0\cD|\xdcE\xe9\xbd|,\xa2\xde\t)/s;
/** Bytes that one call can take as arguments. */
const ARGUMENTS = 8192;

/**
 * Returns a character for each byte.
 * @param {Uint8Array} bytes
 */
export function latin1(bytes) {
  let text = "";
  for (let at = 0; at < bytes.length; at += ARGUMENTS) text += String.fromCharCode(...bytes.subarray(at, at + ARGUMENTS));
  return text;
}

/**
 * Returns the file without the trailer that some cameras append.
 * @param {Uint8Array} bytes
 * @param {(isClean: unknown) => void} check Refuses the file.
 */
export function cleanMovie(bytes, check) {
  const number = (/** @type {number} */ at, length = 4) => bytes.subarray(at, at + length).reduce((sum, byte) => sum * 256 + byte, 0);
  const textOf = (/** @type {number} */ start, end = start + 4) => latin1(bytes.subarray(start, end));
  /** @type {(parent: Box, skipped?: number) => Box[]} */
  const children = (parent, skipped = 0) => {
    const boxes = [];
    for (let start = parent.content + skipped; start + 8 <= parent.end;) {
      const size = number(start), content = start + (size === 1 ? 16 : 8);
      const end = size ? start + (size === 1 ? number(start + 8, 8) : size) : parent.end;
      if (end < content || end > parent.end) break;
      boxes.push({ kind: textOf(start + 4), start, content, end });
      start = end;
    }
    return boxes;
  };
  /** @type {(parent: Box, kinds: string, skipped?: number) => Box} */
  const find = (parent, kinds, skipped) => {
    const box = children(parent, skipped).find(({ kind }) => kind.match(kinds));
    check(box);
    return Object(box);
  };
  const erase = (/** @type {Box} */ { start, content, end }) => bytes.fill(0, content, end).set([102, 114, 101, 101], start + 4);

  const file = { kind: "", start: 0, content: 0, end: bytes.length }, top = children(file), movie = find(file, "moov");
  // Fragments, and the items of a photo.
  check(!top.some(({ kind, content, end }) => kind === "moof" || kind === "meta" && textOf(content, end).includes("iinf")));
  const data = top.filter(({ kind }) => kind === "mdat"), isKept = new Uint8Array(bytes.length), kinds = [];
  let budget = bytes.length, isSong = true;

  /** @type {(parent: Box, skipped?: number) => void} */
  const prune = (parent, skipped = 0) => {
    const boxes = children(parent, skipped);
    for (const box of boxes) {
      const { kind, start, content, end } = box;
      if (CONTAINERS.test(kind)) prune(box);
      else if (kind === "hdlr" && !isSong) bytes.fill(0, content + 24, end);
      // A song keeps its tags, unless a recorder has noted its position among them.
      else if (isSong && /udta|meta/.test(kind)) /\xa9xyz|\0.loci|\.location|XMP_/s.test(textOf(start, end)) && erase(box);
      else if (!NEEDED.test(kind) && !(parent === file && kind === "mdat")) erase(box);
    }
    bytes.fill(0, boxes.at(-1)?.end ?? parent.content + skipped, parent.end);
  };

  /** @type {(at: number, end: number, isAvc: boolean) => void} Overwrites the notes of the camera (SEI) in a frame. */
  const cleanFrame = (at, end, isAvc) => {
    while (at < end) {
      const start = at + (isAvc ? 5 : 6), type = isAvc ? bytes[at + 4] & 31 : bytes[at + 4] >> 1;
      at += 4 + number(at);
      check(at <= end && (isAvc ? type > 0 && type < 22 : type < 41 || type > 61));
      if (isAvc ? type === 6 : type === 39 || type === 40) cleanNotes(bytes.subarray(start, at), check);
    }
  };

  for (const track of children(movie).filter(({ kind }) => kind === "trak")) {
    const media = find(track, "mdia"), kind = textOf(find(media, "hdlr").content + 8);
    if (!/vide|soun|tmcd|text|sbtl|subt/.test(kind)) {
      erase(track);
      continue;
    }
    kinds.push(kind);
    const tables = find(find(media, "minf"), "stbl"), descriptions = children(find(tables, "stsd"), 8);
    const isAvc = descriptions[0]?.kind[0] === "a";
    for (const description of kind === "vide" ? descriptions : []) {
      isSong = false;
      // Each unit of a frame follows a length of four bytes.
      check((bytes[find(description, isAvc ? "avcC" : "hvcC", 78).content + (isAvc ? 4 : 21)] & 3) === 3);
      prune(description, 78);
    }
    const sizes = find(tables, "stsz").content, runs = find(tables, "stsc"), offsets = find(tables, "stco|co64");
    const width = offsets.kind === "stco" ? 4 : 8, commonSize = number(sizes + 4);
    // QuickTime states the size 1 for some kinds of sound.
    check(descriptions.length && commonSize !== 1);
    let run = runs.content + 8, perChunk = 0, sample = 0;
    for (let chunk = 1, entry = offsets.content + 8; entry < offsets.end; chunk++, entry += width) {
      if (run < runs.end && number(run) === chunk) {
        perChunk = number(run + 4);
        run += 12;
      }
      for (let at = number(entry, width), left = perChunk; left-- && sample < number(sizes + 8); sample++) {
        const start = at;
        at += commonSize || number(sizes + 12 + 4 * sample);
        budget -= at - start || 1;
        check(budget > 0 && data.some(({ content, end }) => content <= start && at <= end));
        isKept.fill(1, start, at);
        if (kind === "vide") cleanFrame(start, at, isAvc);
      }
    }
  }
  // A text track of a video may have the positions of a drone.
  check(kinds.length && (isSong || !/text|sbtl|subt/.test(kinds.join())));
  prune(file);
  for (const { content, end } of data) for (let at = content; at < end; at++) bytes[at] *= isKept[at];
  return bytes.subarray(0, top.at(-1)?.end);
}

/**
 * Turns a unit of notes into padding, unless all of them are needed.
 * @param {Uint8Array} unit The unit without its header.
 * @param {(isClean: unknown) => void} check
 */
function cleanNotes(unit, check) {
  const escaped = latin1(unit), text = escaped.replaceAll("\0\0\x03", "\0\0");
  check(!escaped.includes("\0\0\x01"));
  let at = 0, isNeeded = true;
  const sum = () => {
    const start = at;
    while (text[at] === "\xff") at++;
    return 255 * (at - start) + text.charCodeAt(at++);
  };
  while (at < text.length - 1) {
    const start = at, type = sum(), size = sum();
    at += size;
    isNeeded &&= at < text.length && (type < 3 || type > 5 && type < 182 || NEEDED_NOTES.test(text.slice(start, at)));
  }
  if (isNeeded) return;
  unit.fill(255);
  unit[unit.length - 1] = 128;
  // Padding has the type 3, and a size of one byte.
  for (let start = 0, left = unit.length - 1; left > 1;) {
    const length = left > 256 ? 128 : left;
    unit.set([3, length - 2], start);
    start += length;
    left -= length;
  }
}
