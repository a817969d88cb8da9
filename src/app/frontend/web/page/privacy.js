// What keeps private things private on both pages: the node's, and the browser peer's, which bundles this file.
// crates/model/src/invitation.rs and crates/model/src/invitation/secret.rs specify invitations.

const PRIVATE = /warren:[^?#:]+\?[\w&=-]*(?:#|%23)[\w-]{72}/i;
const PUBLIC = /warren:[^?#:]+\?[am]=[\w&=-]{40,}/i;
/** The text of a Markdown link, punctuation, and the address of the page in a link. */
const BEFORE = /(?:\[[^\]]*\])?[\p{P}<`]*(?:https?:[^#]*#)?/u;
const ALONE = RegExp(`^${BEFORE.source}(${PRIVATE.source}|${PUBLIC.source})[\\p{P}\`]*$`, "iu");
export const PEER_ID = /\b(12D3KooW|Qm|16Uiu2\w{3})\w{44}\b/g;

/** Part of each refusal that may be mistaken, and that the user can overrule. */
export const DOUBT = "Or is it something else?";

/** An invitation whose colon or question mark is percent-encoded, up to the next parameter of a link around it. */
const ENCODED = /warren(?:%(?:25)*3a|:(?=[^?:]*%3f(?:p(?:[%&#=]|$)|[am](?:%3d|=)))(?![^?:]*\?))[^&?]*/i;
/** How often a link may have been encoded. */
const ENCODINGS = 3;

/**
 * A text whose invitation has lost the percent-encoding and the slashes of a URL: crates/model/src/invitation/url.rs.
 * @param {string} text
 */
function withoutUrl(text) {
  for (let round = 0; round < ENCODINGS; round++) {
    text = text.replace(ENCODED, (link) => link.replace(/%[2-7][\da-f]/gi, decodeURIComponent));
  }
  return text.replace(/(?:web\+)?(warren:)\/{0,3}([^?#:]*?)\/?(?=\?)/gi, "$1$2")
    .replace(/(warren:)\/{2,3}([^?#:]*?)\/?$/i, "$1$2").replace(/\?p=(?=[&#])/, "?p");
}

/**
 * A text without what mail adds to an invitation. A field of one line has turned line breaks into spaces, so those go too.
 * @param {string} text
 */
const squeezed = (text) => withoutUrl(text.replace(/[\s>|\p{Cf}]|\\(?=[_&#-])/gu, ""))
  .replace(/(%26|[?&])[am](%3d|=)(?=[\w-]{40})/gi, decodeURIComponent).replace(/&(amp;)+|&#(38|x26);|\\u0026/g, "&");

/**
 * The invitation, on one line, if the text is nothing else.
 * @param {string} text
 */
export const loneInvitation = (text) => ALONE.exec(squeezed(text))?.[1]
  ?? /^(?:https?:[^#\s]*#)?(warren:\S+)$/i.exec(withoutUrl(text.trim().replace(/^<(.*)>$/, "$1")))?.[1];

/**
 * The same, or a private invitation within other text. Only its secret, of a fixed length, shows where it ends.
 * @param {string} text
 */
export const findInvitation = (text) => PRIVATE.exec(squeezed(text))?.[0] ?? loneInvitation(text);

/**
 * A text in which each long word is joined to the next one, as it was before it was wrapped. Quote marks begin a line.
 * @param {string} text
 */
const unwrapped = (text) => text.replace(/([^\s>|]*)([\s>|]*)/g, (_, word, gap) =>
  word + (/[\w#&=%?;-]{12}$/.test(word) ? "" : /[\n>|]/.test(gap) ? "\n" : " "));

/**
 * Random base64 changes between capitals, small letters and digits at about every second letter, and a name in camel case
 * at every fourth or later. Hexadecimal numbers have only one case.
 * @param {string} word
 */
const looksRandom = (word) =>
  /[a-z]/.test(word) && /[A-Z]/.test(word) && word.replace(/[A-Z]?[a-z]+|[A-Z]+|\d+/g, ".").length * 3 > word.length;

/**
 * Why a text must become neither a message nor a name, or undefined if it may.
 * @param {string} text
 * @param {boolean} [isConfirmed] The user has answered a refusal with `DOUBT`.
 */
export function refusal(text, isConfirmed) {
  if (/\b([a-z\d]{4}-\s*){13}/i.test(text)) return "Not sent: this looks like a recovery code, which is only for 'warren recover'";
  const joined = unwrapped(text.replace(PEER_ID, ".").replace(/^\/(\/|\w+\s+)/, ""));
  // A secret begins with its role, which base64 turns into an A.
  if (/warren:[^?#:]+\?p[&#%]|&a=[\w-]{40,}#/i.test(squeezed(text)) || /(#|%23)A[\w-]{39}/.test(joined)) {
    return "Not sent: this is an invitation to a private room, or part of one. To join, paste all of it under Rooms";
  }
  // The last lines of an invitation have no mark but their randomness. Fewer than 23 last letters hold nothing of the key.
  if (!isConfirmed && joined.match(/(^[\w#-]{16,100}| [\w#-]{40,100})(?![\w#+/=:@-]|\.\w)/gm)?.some(looksRandom)) {
    return `Not sent: this looks like the end of an invitation. To join, paste all of it, from "warren:" on. ${DOUBT}`;
  }
}

/**
 * Whether the check character of a pairing code is right: crates/model/src/code.rs.
 * @param {string} word
 */
const isPairingCode = (word) => [...word.toUpperCase().replaceAll("-", "")]
  .reduce((sum, digit) => (sum << 1) ^ ((sum >> 4) * 0b10_0101) ^ "0123456789ABCDEFGHJKMNPQRSTVWXYZ".indexOf(digit), 0) === 26;

/**
 * Why a text with a pairing code must not reach a room, or undefined if it may.
 * @param {string} text
 * @param {boolean} [isConfirmed] As for `refusal`.
 */
export function pairingRefusal(text, isConfirmed) {
  const words = text.match(/(?<!\S)(?=\S*[g-z])([a-z\d]{4}-){3}[a-z\d]{4}(?![\w-])/gi) || [];
  // One in 32 other words passes the check by chance, but only codes are shown in capitals.
  if (words.some((word) => isPairingCode(word) && !/[a-z]/.test(word))) return "Not sent: this is a pairing code. /pair CODE pairs";
  // A mistyped code shows nearly all of the right one.
  const isSuspect = words.some((word) => isPairingCode(word) || /\d|^[A-Z-]+$/.test(word));
  if (isSuspect && !isConfirmed) return `Not sent: this looks like a pairing code, with which any reader could pair. ${DOUBT}`;
}

/** @param {string} text */
export const hasLines = (text) => text.trim().includes("\n");

/**
 * Returns a function that tells whether the text of a field begins with a paste of several lines, which is no command.
 * @param {HTMLTextAreaElement} field
 * @returns {(text: string) => boolean}
 */
export function watchPastes(field) {
  let pasted = "";
  field.addEventListener("beforeinput", ({ data }) => {
    if (!field.value.slice(0, field.selectionStart).trim()) pasted = data && hasLines(data) ? data.trim().split(/\s/)[0] : "";
  });
  return (text) => Boolean(pasted) && hasLines(text) && text.trim().startsWith(pasted);
}

/**
 * Characters in lower case that look like another one.
 * @type {Record<string, string>}
 */
const TWINS = {};
for (const pair of "аa вb еe кk мm нh оo рp сc тt уy хx іl ѕs јj ԁd һh ӏl αa βb εe ηh ιl κk μm νv οo ρp τt υu χx ıl il 1l |l 0o øo łl 5s".split(" ")) {
  TWINS[pair[0]] = pair[1];
}

/**
 * How a name looks at a glance.
 * @param {string} name
 */
export const lookOf = (name) => [...name.normalize("NFKD").toLowerCase().replace(/[\p{M}\p{C}\p{P}\p{Z}\p{DI}]/gu, "")]
  .map((c) => TWINS[c] || c).join("").replace(/rn/g, "m").replace(/vv/g, "w");

/**
 * The warning for a public room whose name looks like that of a private one or like a plainer name, or "".
 * @param {string} name
 * @param {string[]} privateNames
 */
export function lookAlikeWarning(name, privateNames) {
  const twin = privateNames.find((other) => lookOf(other) === lookOf(name));
  if (twin) return `'${name}' is a public room that anybody can read. It is not the private room '${twin}'.`;
  const meant = name.normalize().replace(/^[#"'`\p{Pi}„]+|["'`\p{Pi}\p{Pf}.,;]+$|\xad/gu, "");
  return meant && meant !== name ? `'${name}' is used as written. It is not the room '${meant}'.` : "";
}
