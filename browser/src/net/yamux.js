// Many streams in one. Source: hashicorp/yamux, spec.md.
import { EMPTY, bigEndian, concat, ensure, number } from "../bytes.js";
import * as limits from "../limits.js";
import { Stream } from "./stream.js";

const DATA = 0, WINDOW = 1, PING = 2, GO_AWAY = 3;
const SYN = 1, ACK = 2, FIN = 4, RST = 8;

/** A session: `open()`, `close()`, and `run(onStream)`, which throws at the end. */
export class Yamux {
  /** Bytes of its streams. */
  traffic = { bytesIn: 0, bytesOut: 0 };
  #below;
  #channels = new Map();
  #next;
  #isClosed = false;

  constructor(below, isDialer) {
    this.#below = below;
    this.#next = isDialer ? 1 : 2;
  }

  async open() {
    ensure(!this.#isClosed, "the connection is closed");
    this.#next += 2;
    return this.#add(this.#next - 2, SYN);
  }

  close() {
    this.#isClosed = true;
    this.#below.reset();
    for (const { stream } of this.#channels.values()) stream.end(new Error("the connection is closed"));
  }

  async run(onStream) {
    for (;;) {
      const head = await this.#below.read(12);
      const [version, type, , flags] = head;
      const id = number(head.subarray(4, 8)), length = number(head.subarray(8));
      ensure(type !== GO_AWAY, "the peer closed the connection");
      ensure(version === 0 && type < GO_AWAY && (type !== DATA || length <= limits.YAMUX_WINDOW), "a malformed frame");
      if (type === PING) {
        if (flags & SYN) this.#send(0, PING, ACK, length);
        continue;
      }
      const data = type === DATA ? await this.#below.read(length) : EMPTY;
      this.traffic.bytesIn += data.length;
      if (flags & SYN) {
        ensure(id % 2 !== this.#next % 2 && !this.#channels.has(id), "a stream has a wrong number");
        if (this.#channels.size < limits.YAMUX_STREAMS) onStream(this.#add(id, ACK));
        else this.#send(id, WINDOW, RST, 0);
      }
      this.#channels.get(id)?.onFrame(flags, data, type === WINDOW ? length : 0);
    }
  }

  #add(id, flags) {
    const channel = new Channel((...frame) => this.#send(id, ...frame), () => this.#channels.delete(id));
    this.#channels.set(id, channel);
    this.#send(id, WINDOW, flags, 0);
    return channel.stream;
  }

  #send(id, type, flags, length, data = EMPTY) {
    this.traffic.bytesOut += data.length;
    if (!this.#isClosed) this.#below.write(concat([0, type, 0, flags], bigEndian(id, 4), bigEndian(length, 4), data));
  }
}

/** The windows and the two ends of one stream. */
class Channel {
  stream = new Stream(this);
  #credit = limits.YAMUX_WINDOW;
  #window = limits.YAMUX_WINDOW;
  #read = 0;
  #unsent = EMPTY;
  #isClosing = false;
  #isSending = true;
  #isReceiving = true;

  constructor(send, forget) {
    this.send = send;
    this.forget = forget;
  }

  onFrame(flags, data, credit) {
    this.#window -= data.length;
    ensure(this.#window >= 0, "the peer sends beyond its window");
    this.#credit += credit;
    this.stream.push(data);
    if (flags & RST) this.#isSending = false;
    if (flags & (FIN | RST)) {
      this.#isReceiving = false;
      this.stream.end();
    }
    this.#flush();
  }

  onRead(count) {
    this.#read += count;
    if (this.#read < limits.YAMUX_WINDOW / 2 || !this.#isReceiving) return;
    this.send(WINDOW, 0, this.#read);
    this.#window += this.#read;
    this.#read = 0;
  }

  write(bytes) {
    if (!this.#isSending) return;
    this.#unsent = concat(this.#unsent, bytes);
    if (this.#unsent.length > limits.STREAM_BYTES) this.stream.reset(new Error("the peer does not read"));
    this.#flush();
  }

  close() {
    this.#isClosing = true;
    this.#flush();
  }

  reset() {
    this.#isSending = this.#isReceiving = false;
    if (this.forget()) this.send(WINDOW, RST, 0);
  }

  #flush() {
    while (this.#isSending && this.#unsent.length && this.#credit) {
      const data = this.#unsent.subarray(0, Math.min(this.#credit, limits.YAMUX_FRAME_BYTES));
      this.#unsent = this.#unsent.subarray(data.length);
      this.#credit -= data.length;
      this.send(DATA, 0, data.length, data);
    }
    if (this.#isSending && this.#isClosing && !this.#unsent.length) {
      this.#isSending = false;
      this.send(DATA, FIN, 0);
    }
    if (!this.#isSending && !this.#isReceiving) this.forget();
  }
}
