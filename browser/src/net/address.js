// Multiaddrs. They are strings everywhere but on the wire.
import { Cursor, EMPTY, base58, base64url, bigEndian, chunks, concat, delimited, ensure } from "../bytes.js";
import { fromBase58, fromBase64url, number, text, utf8, varint } from "../bytes.js";
import { attempt } from "../tasks.js";

const port = { size: 2, read: number, write: (word) => bigEndian(word, 2) };
const domain = { read: text, write: utf8 };
const flag = { size: 0 };
const PROTOCOLS = [
  { name: "ip4", code: 4, size: 4, read: (bytes) => bytes.join("."), write: (word) => word.split(".").map(Number) },
  { name: "ip6", code: 41, size: 16, read: readIp6, write: writeIp6 },
  { name: "tcp", code: 6, ...port },
  { name: "udp", code: 273, ...port },
  { name: "dns", code: 53, ...domain },
  { name: "dns4", code: 54, ...domain },
  { name: "dns6", code: 55, ...domain },
  { name: "p2p", code: 421, read: base58, write: fromBase58 },
  { name: "certhash", code: 466, read: (bytes) => "u" + base64url(bytes), write: (word) => fromBase64url(word.slice(1)) },
  { name: "p2p-circuit", code: 290, ...flag },
  { name: "tls", code: 448, ...flag },
  { name: "quic-v1", code: 461, ...flag },
  { name: "webtransport", code: 465, ...flag },
  { name: "ws", code: 477, ...flag },
  { name: "wss", code: 478, ...flag },
];

function readIp6(bytes) {
  const groups = [...chunks(bytes, 2)].map((group) => number(group).toString(16));
  return new URL(`ws://[${groups.join(":")}]`).hostname.slice(1, -1);
}

function writeIp6(word) {
  const [head, tail = []] = word.split("::").map((half) => half.split(":").filter(Boolean));
  const groups = [...head, ...Array(8 - head.length - tail.length).fill("0"), ...tail];
  return concat(...groups.map((group) => bigEndian("0x" + group, 2)));
}

export function encode(addr) {
  const words = addr.split("/").slice(1);
  const parts = [];
  while (words.length) {
    const word = words.shift();
    const protocol = PROTOCOLS.find(({ name }) => name === word);
    ensure(protocol, `'${word}' in '${addr}' is no protocol that this page knows`);
    const value = protocol.write?.(words.shift()) ?? EMPTY;
    parts.push(varint(protocol.code), protocol.size === undefined ? delimited(value) : value);
  }
  return concat(...parts);
}

export function decode(bytes) {
  let addr = "";
  for (const cursor = new Cursor(bytes); cursor.rest.length; ) {
    const code = cursor.varint();
    const protocol = PROTOCOLS.find((protocol) => protocol.code === code);
    ensure(protocol, `an address has the unknown protocol ${code}`);
    const value = protocol.read?.(cursor.take(protocol.size ?? cursor.varint()));
    ensure(/^[\w.:-]+$/.test(value), "an address is malformed");
    addr += protocol.read ? `/${protocol.name}/${value}` : `/${protocol.name}`;
  }
  return addr;
}

export const peerOf = (addr) => /\/p2p\/(\w+)$/.exec(addr)?.[1];
export const withPeer = (addr, peer) => (peerOf(addr) ? addr : `${addr}/p2p/${peer}`);
/** The address of the relay, if this is one of a circuit. */
export const relayOf = (addr) => /^(.*?\/p2p\/\w+)\/p2p-circuit\/p2p\/\w+$/.exec(addr)?.[1];

/** A node announces the hashes of its certificates once, as an address without a host. They hold for each of its QUIC ports. */
export function withWebTransport(addrs) {
  const suffix = addrs.find((addr) => addr.startsWith("/webtransport/"));
  return addrs.map((addr) => (suffix ? addr.replace(/(\/quic-v1)\/p2p\/\w+$/, "$1" + suffix) : addr));
}

/** The same for two addresses that lead to the same port in the same way. */
export const wayOf = (addr) => addr.replace(/\/ws(?=\/p2p\/)|\/certhash\/[\w-]+/g, "");

/** `{ url, hashes }` for WebTransport, `{ url }` for WebSocket, or undefined. A node has WebSocket on each TCP port. */
export function endpoint(addr) {
  const [, family, name, kind, port, rest] = /^\/(\w+)\/([\w.:-]+)\/(tcp|udp)\/(\d+)(.*)\/p2p\/\w+$/.exec(addr) ?? [];
  const host = family === "ip6" ? `[${name}]:${port}` : `${name}:${port}`;
  if (kind === "tcp" && ["", "/ws"].includes(rest)) return { url: `ws://${host}/` };
  if (kind === "tcp" && ["/wss", "/tls/ws"].includes(rest)) return { url: `wss://${host}/` };
  if (kind === "udp" && /^\/quic-v1\/webtransport(\/certhash\/u[\w-]{46})+$/.test(rest)) {
    const hashes = rest.split("/certhash/u").slice(1).map(fromBase64url);
    return { url: `https://${host}/.well-known/libp2p-webtransport?type=noise`, hashes };
  }
}

/** 2 for this machine, 1 for a local network, 0 for the internet. */
export function nearness(addr) {
  const [, family, name] = addr.split("/");
  // The URL parser knows all spellings of an IP address that a name may hide.
  const host = attempt(() => new URL(family === "ip6" ? `ws://[${name}]` : `ws://${name}`).hostname);
  if (!host || /^(127\.|0\.|\[::)|(^|\.)localhost\.?$/.test(host)) return 2;
  const isPrivate = /^(10\.|192\.168\.|169\.254\.|172\.(1[6-9]|2\d|3[01])\.|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7])\.|\[f)/;
  return Number(isPrivate.test(host) || /^[\w-]+$|\.(lan|local|arpa|internal)\.?$/.test(host));
}
