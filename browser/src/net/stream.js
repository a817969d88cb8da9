// A stream of bytes in both directions, which every layer takes and gives, and multistream-select on it.
import { concat, delimited, ensure, text, utf8 } from "../bytes.js";
import * as limits from "../limits.js";

export class Stream {
  #chunks = [];
  #unread = 0;
  #end;
  #wake;
  #below;

  /** `below` has `write(bytes)`, `close()` for this direction, `reset()` for both, and may have `onRead(count)`. */
  constructor(below) {
    this.#below = below;
  }

  /** The layer below has received bytes. */
  push(bytes) {
    if (this.#end || !bytes.length) return;
    this.#chunks.push(bytes);
    this.#unread += bytes.length;
    if (this.#unread > limits.STREAM_BYTES) this.reset(new Error("the peer sends too much"));
    this.#wake?.();
  }

  /** Reads behind the last byte throw `error`. */
  end(error = new Error("the peer closed the stream")) {
    this.#end ??= error;
    this.#wake?.();
  }

  write(bytes) {
    this.#below.write(bytes);
  }

  close() {
    this.#below.close();
  }

  reset(error) {
    this.#chunks = [];
    this.end(error);
    this.#below.reset();
  }

  /** Waits for a byte or for the end. */
  async hasMore() {
    while (!this.#chunks.length && !this.#end) await new Promise((resolve) => (this.#wake = resolve));
    return this.#chunks.length > 0;
  }

  async read(count) {
    const bytes = new Uint8Array(count);
    for (let at = 0; at < count; ) {
      await this.hasMore();
      const chunk = this.#chunks.shift();
      if (!chunk) throw this.#end;
      const size = Math.min(chunk.length, count - at);
      bytes.set(chunk.subarray(0, size), at);
      if (size < chunk.length) this.#chunks.unshift(chunk.subarray(size));
      at += size;
      this.#unread -= size;
      this.#below.onRead?.(size);
    }
    return bytes;
  }

  /** Writes a message behind its length. */
  send(type, value) {
    this.write(delimited(type.encode(value)));
  }

  async receive(type, most = limits.CONTROL_BYTES) {
    for (let length = 0, shift = 0; ; shift += 7) {
      const [byte] = await this.read(1);
      length |= (byte & 127) << shift;
      ensure(length <= most && shift < 21, "a message is too long");
      if (byte < 128) return type.decode(await this.read(length));
    }
  }
}

/** Joins what is written in one turn, so that it takes one packet. */
export function batched(write) {
  const waiting = [];
  return (bytes) => {
    if (waiting.push(bytes) === 1) queueMicrotask(() => write(concat(...waiting.splice(0))));
  };
}

const MULTISTREAM = "/multistream/1.0.0";
const Line = { encode: (line) => utf8(line + "\n"), decode: (bytes) => text(bytes).slice(0, -1) };

export class Unsupported extends Error {}

export async function propose(stream, protocol) {
  stream.send(Line, MULTISTREAM);
  stream.send(Line, protocol);
  ensure((await stream.receive(Line)) === MULTISTREAM, "the peer does not speak libp2p");
  if ((await stream.receive(Line)) !== protocol) throw new Unsupported(`the peer does not speak ${protocol}`);
}

/** Returns the first of the peer's proposals that is among `protocols`. */
export async function choose(stream, protocols) {
  stream.send(Line, MULTISTREAM);
  ensure((await stream.receive(Line)) === MULTISTREAM, "the peer does not speak libp2p");
  for (;;) {
    const protocol = await stream.receive(Line);
    stream.send(Line, protocols.includes(protocol) ? protocol : "na");
    if (protocols.includes(protocol)) return protocol;
  }
}
