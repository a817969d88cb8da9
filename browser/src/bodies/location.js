// Removes the location from a video before it is attached, as a node does in src/base/files/photo.rs. The interface has
// already drawn a photo anew, or has asked the user.
import { refuseUnless } from "../tasks.js";

/** @typedef {{ kind: string, start: number, content: number, end: number }} Box A box of ISO/IEC 14496-12. */

/** Formats that can have a location, and that the page cannot clean: raw photos, JPEG 2000 and XL, Photoshop, AVI, MPEG-TS. */
const UNSUPPORTED = /^(II(U\0|R[OS])|FUJIFILMCCD|\0\0\0\f(jP |JXL) |8BPS\0|RIFF.{4}AVI |(?=.*\0)((G.{187}){8}|(.{4}G.{187}){8}))/s;
/** A GIF or a Matroska video with a location, subtitles or a data track. */
const LOCATED = /^(GIF8.*GPSLatitude|.E\xdf\xa3.*(LOCATION|S_TEXT\/|D_WEBVTT\/|GPSLatitude))/s;
const BOXED = /^(.{4}ftyp|[^ -\xff].{3}(moov|mdat|wide|free|skip|pnot))/s;
const LOCATION_MARKS = /\xa9xyz|loci|quicktime\.location|ns\.adobe\.com|Exif|GPMF/;
/** Positions that a camera has put outside all tracks. */
const STRAY_MARKS = /G[PN]RMC,|GPGGA,|freeGPS|8db42d694ccc4187|\x9afMDPM/;
/** Bytes that one call can take as arguments. */
const ARGUMENTS = 8192;

/**
 * Overwrites the location in `bytes`, or refuses the file. A file that is no video stays unchanged.
 * @param {Uint8Array} bytes
 * @param {string} name
 */
export function removeLocation(bytes, name) {
  const textOf = (start = 0, end = bytes.length) => {
    let text = "";
    for (let at = start; at < end; at += ARGUMENTS) text += String.fromCharCode(...bytes.subarray(at, Math.min(at + ARGUMENTS, end)));
    return text;
  };
  const check = (/** @type {unknown} */ isClean) => refuseUnless(isClean, "file",
    `'${name}' may tell where it was taken, and this page cannot remove that; 'warren send-file' sends it as it is`);
  const head = textOf(0, 8 * 192);
  check(!UNSUPPORTED.test(head) && !(/^(GIF8|.E\xdf\xa3)/s.test(head) && LOCATED.test(textOf())));
  if (!BOXED.test(head)) return;

  const number = (/** @type {number} */ at) => bytes.subarray(at, at + 4).reduce((sum, byte) => sum * 256 + byte, 0);
  /** @type {(parent?: Box) => Box[]} */
  const children = (parent) => {
    const boxes = [];
    for (let start = parent?.content ?? 0, last = parent?.end ?? 0; start + 8 <= last;) {
      const size = number(start), content = start + (size === 1 ? 16 : 8);
      const end = size ? start + (size === 1 ? number(start + 12) : size) : last;
      if (end < content || end > last) break;
      boxes.push({ kind: textOf(start + 4, start + 8), start, content, end });
      start = end;
    }
    return boxes;
  };
  /** @type {(box: Box | undefined, path: string) => Box | undefined} */
  const find = (box, path) => path.split("/").reduce((parent, kind) => children(parent).find((one) => one.kind === kind), box);
  const erase = (/** @type {Box} */ { start, content, end }) => bytes.fill(0, content, end).set([102, 114, 101, 101], start + 4);

  const file = { kind: "", start: 0, content: 0, end: bytes.length }, top = children(file), movie = find(file, "moov");
  // The box `meta` of a photo lists items, which may have a location.
  check(movie && top.at(-1)?.end === bytes.length && !top.some((box) => box.kind === "meta" && textOf(box.content, box.end).includes("iinf")));
  const tracks = children(movie).filter(({ kind }) => kind === "trak");
  for (const box of [...top, ...[movie, ...tracks].flatMap(children)]) {
    const isLocated = /meta|udta|uuid|free|skip/.test(box.kind) && LOCATION_MARKS.test(textOf(box.content, box.end));
    if (isLocated || /mpvd|sefd|^gps|GPS /.test(box.kind)) erase(box);
  }
  const kinds = tracks.map((track) => {
    const handler = find(track, "mdia/hdlr");
    return handler ? textOf(handler.content + 8, handler.content + 12) : "";
  });
  // A text track of a video may have the positions of a drone.
  check(!kinds.includes("vide") || !/text|sbtl|subt/.test(kinds.join()));
  const dropped = tracks.filter((_, at) => !/vide|soun|pict|auxv|tmcd|text|sbtl|subt/.test(kinds[at]));
  if (dropped.length) {
    check(!find(movie, "mvex"));
    // The tracks are interleaved in chunks. A chunk ends at the latest where the next one begins.
    const chunks = [];
    for (const track of tracks) {
      const tables = find(track, "mdia/minf/stbl"), table = find(tables, "stco") ?? find(tables, "co64");
      check(table);
      const { kind, content, end } = Object(table), width = kind === "stco" ? 4 : 8, isKept = +!dropped.includes(track);
      const last = Math.min(end, content + 8 + number(content + 4) * width);
      for (let at = content + 4 + width; at < last; at += width) chunks.push({ offset: number(at), isKept });
    }
    chunks.sort((a, b) => a.offset - b.offset || a.isKept - b.isKept);
    for (const [at, { offset, isKept }] of chunks.entries()) {
      if (isKept) continue;
      const data = top.find(({ kind, content, end }) => kind === "mdat" && content <= offset && offset <= end);
      check(data);
      bytes.fill(0, offset, Math.min(Object(data).end, chunks[at + 1]?.offset ?? Infinity));
    }
    dropped.forEach(erase);
  }
  check(!STRAY_MARKS.test(textOf()));
}
