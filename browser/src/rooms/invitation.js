// `warren:ROOM?p&a=ADDR#SECRET`: crates/model/src/invitation.rs and crates/model/src/invitation/secret.rs. No error
// quotes a secret.
import { Cursor, base64url, ensure, equal, fromBase64url, number } from "../bytes.js";
import { hash } from "../keys.js";
import * as limits from "../limits.js";
import * as address from "../net/address.js";
import { attempt } from "../tasks.js";

export const MEMBER = 1, OWNER = 2, KEEPER = 3;
const DAMAGED = "the invitation is damaged; copy the whole line again";

export const isInvitation = (line) => /^warren:\S/i.test(line);
export const hasSecret = (text) => [...text.matchAll(/(?:#|%23)([\w-]{72})/g)].some(([, word]) => attempt(() => readSecret(word)));

/** Returns `{ name, addrs, secret, lifetimeMs }`, without the addresses whose protocols a page does not know. */
export function readInvitation(line) {
  const [, room, query = "", word] = /^warren:([^?#]*)(?:\?(.*?))?(?:(?:#|%23)(.*))?$/is.exec(line);
  const parameters = new URLSearchParams(query), name = attempt(() => decodeURIComponent(room));
  // A line without a parameter may be what is left of a private room's invitation.
  ensure(name && (word || (/[a-z\d]/i.test(query) && !/[?&]p\b/.test(line))), DAMAGED);
  const encoded = parameters.getAll("a").slice(0, limits.INVITATION_ADDRESSES);
  const addrs = encoded.flatMap((addr) => attempt(() => address.decode(fromBase64url(addr))) ?? []);
  const lifetimeMs = Number(parameters.get("t")) * 1000 || limits.INVITATION_AGE;
  return { name, addrs, lifetimeMs, secret: word === undefined ? undefined : readSecret(word) };
}

export function readSecret(word) {
  ensure(/^[\w-]{72}$/.test(word), DAMAGED);
  const bytes = fromBase64url(word), cursor = new Cursor(bytes);
  const [[role], issued, room, seed, owner, sum] = [1, 4, 16, 16, 14, 3].map((size) => cursor.take(size));
  ensure(equal(sum, hash(bytes.subarray(0, -3)).subarray(0, 3)), DAMAGED);
  return { word, role, issued: number(issued) * 1000, room, seed, owner };
}

export function writeInvitation(name, addrs) {
  const parameters = addrs.slice(0, limits.INVITATION_ADDRESSES).map((addr) => "a=" + base64url(address.encode(addr)));
  return `warren:${encodeURIComponent(name)}?${parameters.join("&") || "n"}`;
}
