// Lets a picture or video be attached only if it is known to carry no location, as crates/engine/src/files/photo.rs
// does for a node. The page has room for fewer formats, and refuses the others.
import { refuseUnless } from "../tasks.js";
import { cleanMovie, latin1 } from "./movie.js";

/** JPEG and PNG. The interface has drawn such a photo anew, and sends an original only after asking the user. */
const DRAWN = /^(\xff\xd8\xff|\x89PNG)/;
const BOXED = /^[^ -\xff].{3}([fs]typ|moo[vf]|mdat|wide|free|skip|pnot)/s;
/** Documents, archives and programs. */
const ORDINARY = /^(%PDF|PK|.\x8b|BZh|.?7z|Rar!|\(\xb5|!<arch|.ELF|MZ|\xd0\xcf|.{257}ustar)/s;
/** Other pictures and videos, in the order of a node's list, and songs whose cover is in base64. */
const UNSUPPORTED = new RegExp("^(II[*+RUI\xbc]|MM[\0O]|.{6}HEAP|FUJI|FOVb|\0MRM|.{4}(JXL|jP ) |8BPS|gimp|RIFF.{4}(AVI|WEBP)|" +
  ".E\xdf\xa3|FLV|\x06\x0e\\+4|\\.RMF|nut/|0&\xb2u|\0\0\0?\x01[\xb0-\xbag'@]|OggS.*(theora|_PICTURE=)|(.{4})?(G.{187}(.{4})?){3}G)", "s");
const NAMED = /\.(jpe?g|png|gif|tiff?|bmp|h26.|hei[cf]|jxl|raw|mp4|mov|mkv|avi|m?ts|mpg)$/i;
/** How the metadata of a photo begins, wherever that photo is embedded. */
const METADATA = /Exif\0\0(II|MM)|II\*\0[\b]\0\0\0|MM\0\*\0\0\0[\b]|adobe\.com\/(exif\/|xap\/1\.0\/\0)|XML:com\.adobe|Photoshop 3\.0\0|Raw profile/;
/** An embedded JPEG or PNG with further parts before its pixels, such as a comment. */
const ANNOTATED = /\xe0\0.JFIF.{10}(?!(\xff\xfe\0.Lavc[\d.]+\0)?\xff[\xdb\xe2])|\rIHDR.{0,999}(tEX|[iz]TX)t/s;
/** A song with a tag for the position, which the sound of a video may have brought along. */
const SONG_WITH_POSITION = /^(ID3.*TXXX.{7}|(fLaC|OggS).*\0\0\0)[\w.]*(gps|location|latitude|longitude)[\w.-]*[\0=]/is;
const DRAWING_WITH_PHOTO = /^[^<]{0,9}(<[?!][^>]*>\s*)*<svg.*(data:image\/|GPSLatitude)/s;

/**
 * Returns what may be attached of a file, or refuses it. `bytes` are changed.
 * @param {Uint8Array} bytes
 * @param {string} name
 * @param {string} mediaType
 */
export function withoutLocation(bytes, name, mediaType) {
  const check = (/** @type {unknown} */ isClean) => refuseUnless(isClean, "file", `'${name}' may tell where it was ` +
    "taken, and this page cannot remove that; on a node, 'warren send-file' or 'warren attach --original' sends it as it is");
  const text = latin1(bytes);
  check(!DRAWING_WITH_PHOTO.test(text) && !SONG_WITH_POSITION.test(text));
  if (DRAWN.test(text) || !bytes.includes(0) || ORDINARY.test(text)) return bytes;
  if (BOXED.test(text)) bytes = cleanMovie(bytes, check);
  else if (text.startsWith("GIF8")) bytes = cleanGif(bytes, text, check);
  else check(!UNSUPPORTED.test(text) && !NAMED.test(name) && !/^(image|video)/.test(mediaType));
  const rest = latin1(bytes);
  check(!METADATA.test(rest) && !ANNOTATED.test(rest));
  return bytes;
}

/**
 * Keeps the frames of a GIF, and the extensions for their timing, for repeating and for the colours.
 * @param {Uint8Array} bytes
 * @param {string} text The bytes as they were.
 * @param {(isClean: unknown) => void} check
 */
function cleanGif(bytes, text, check) {
  const palette = (/** @type {number} */ at) => (bytes[at] & 128 ? 6 << (bytes[at] & 7) : 0);
  let at = 13 + palette(10), written = at;
  while (text[at] !== ";") {
    const start = at, isFrame = text[at] === ",";
    check(isFrame || text[at] === "!");
    at += isFrame ? 11 + palette(at + 9) : 2;
    while (bytes[at]) at += 1 + bytes[at];
    at++;
    if (isFrame || /^!(\xf9|\xff\v(NETSCAPE|ICCRGB))/.test(text.slice(start, start + 11))) {
      bytes.copyWithin(written, start, at);
      written += at - start;
    }
  }
  bytes[written] = bytes[at];
  return bytes.subarray(0, written + 1);
}
