// From an address to an authenticated session, which has the methods of `Yamux`.
import { ensure, equal } from "../bytes.js";
import * as limits from "../limits.js";
import { debug, timeout } from "../tasks.js";
import { endpoint, peerOf } from "./address.js";
import { encrypted, initiate, respond } from "./noise.js";
import { Stream, batched, choose, propose } from "./stream.js";
import { Yamux } from "./yamux.js";

/** Whether the browser lets a page from this origin dial an address directly. */
export function canDial(addr) {
  const { url, hashes } = endpoint(addr) ?? {};
  if (hashes) return "WebTransport" in globalThis;
  return url !== undefined && !(url.startsWith("ws:") && location.protocol === "https:");
}

/** `known`: further hashes of the peer's certificates. */
export function dial(addr, own, known) {
  const { url, hashes } = endpoint(addr);
  return hashes ? webTransport(url, [...hashes, ...known], own, peerOf(addr)) : upgrade(webSocket(url), own, peerOf(addr), true);
}

/** Noise and yamux on a WebSocket or a circuit. */
export async function upgrade(raw, own, peer, isDialer) {
  const agree = (stream, protocol) => (isDialer ? propose(stream, protocol) : choose(stream, [protocol]));
  const handshake = async () => {
    await agree(raw, "/noise");
    const { keys } = await (isDialer ? initiate : respond)(raw, own, peer);
    const secure = encrypted(raw, keys);
    await agree(secure, "/yamux/1.0.0");
    return new Yamux(secure, isDialer);
  };
  try {
    return await timeout(limits.HANDSHAKE_TIMEOUT, handshake());
  } catch (error) {
    raw.reset();
    throw error;
  }
}

function webSocket(url) {
  const socket = new WebSocket(url);
  const opened = new Promise((resolve) => (socket.onopen = resolve));
  const close = () => socket.close();
  const write = batched(async (bytes) => {
    await opened;
    if (socket.bufferedAmount > limits.STREAM_BYTES) stream.reset(new Error("the peer does not read"));
    if (socket.readyState === WebSocket.OPEN) socket.send(bytes);
  });
  const stream = new Stream({ write, close, reset: close });
  socket.binaryType = "arraybuffer";
  socket.onmessage = ({ data }) =>
    typeof data === "string" ? stream.reset(new Error("the peer sends text")) : stream.push(new Uint8Array(data));
  socket.onclose = () => stream.end(new Error(`${url} is unreachable, or refuses this page`));
  return stream;
}

// Source: libp2p/specs, webtransport/README.md.
async function webTransport(url, hashes, own, peer) {
  const session = new WebTransportSession(url, hashes);
  const handshake = async () => {
    const stream = await session.open();
    const theirs = (await initiate(stream, own, peer)).hashes;
    stream.close();
    session.hashes = theirs.filter(({ length }) => length === hashes[0].length).slice(0, limits.CERTIFICATES);
    return hashes.filter((hash) => theirs.some((other) => equal(hash, other)));
  };
  const confirmed = await timeout(limits.HANDSHAKE_TIMEOUT, handshake()).catch((error) => {
    session.close();
    throw new Error(`WebTransport to ${new URL(url).host} fails, or its certificate has expired (${error.message})`);
  });
  if (confirmed.length === hashes.length) return session;
  // The browser does not say which certificate it saw. One that the peer does not confirm may be an attacker's.
  session.close();
  ensure(confirmed.length, "the certificate is not the peer's");
  return webTransport(url, confirmed, own, peer);
}

class WebTransportSession {
  traffic = { bytesIn: 0, bytesOut: 0 };
  /** Of the certificates that the peer has confirmed. */
  hashes = [];
  #transport;

  constructor(url, multihashes) {
    const serverCertificateHashes = multihashes.map((hash) => ({ algorithm: "sha-256", value: hash.slice(2) }));
    this.#transport = new WebTransport(url, { serverCertificateHashes });
    this.#transport.closed.catch(debug);
  }

  async open() {
    await this.#transport.ready;
    return adapt(await this.#transport.createBidirectionalStream(), this.traffic);
  }

  close() {
    this.#transport.close();
  }

  async run(onStream) {
    for (const incoming = this.#transport.incomingBidirectionalStreams.getReader(); ; ) {
      const { value, done } = await incoming.read();
      ensure(!done, "the connection is closed");
      onStream(adapt(value, this.traffic));
    }
  }
}

function adapt({ readable, writable }, traffic) {
  const reader = readable.getReader(), writer = writable.getWriter();
  let unsent = 0;
  const stream = new Stream({
    write(bytes) {
      unsent += bytes.length;
      traffic.bytesOut += bytes.length;
      if (unsent > limits.STREAM_BYTES) return stream.reset(new Error("the peer does not read"));
      writer.write(bytes).then(() => (unsent -= bytes.length), debug);
    },
    close: () => writer.close().catch(debug),
    reset: () => Promise.allSettled([writer.abort(), reader.cancel()]),
  });
  const receive = async () => {
    for (let chunk; (chunk = (await reader.read()).value); ) {
      traffic.bytesIn += chunk.length;
      stream.push(chunk);
    }
  };
  receive().then(() => stream.end(), (error) => stream.end(error));
  return stream;
}
