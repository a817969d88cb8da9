// Noise XX as libp2p has it. Source: libp2p/specs, noise/README.md.
import { Cursor, EMPTY, bigEndian, chunks, concat, ensure, number, random, utf8 } from "../bytes.js";
import { agreement, cipher, derive, hash, verify } from "../keys.js";
import { bytes, message, repeated } from "../protobuf.js";
import { Stream, batched } from "./stream.js";

const NAME = utf8("Noise_XX_25519_ChaChaPoly_SHA256");
const DOMAIN = "noise-libp2p-static-key:";
const KEY_BYTES = 32, TAG_BYTES = 16;
const Payload = message({ key: [1, bytes], signature: [2, bytes], extensions: [4, message({ hashes: [1, repeated(bytes)] })] });

const send = (stream, data) => stream.write(concat(bigEndian(data.length, 2), data));
const receive = async (stream) => stream.read(number(await stream.read(2)));

class Handshake {
  #chain = NAME;
  #hash = hash(NAME);
  #key;
  #nonce;
  ephemeral = agreement(random(KEY_BYTES));

  mixHash(data) {
    this.#hash = hash(this.#hash, data);
    return data;
  }

  mixKey(secret) {
    [this.#chain, this.#key] = this.split(secret);
    this.#nonce = 0;
  }

  split(secret = EMPTY) {
    return [...chunks(derive(this.#chain, secret, EMPTY, 2 * KEY_BYTES), KEY_BYTES)];
  }

  #encrypt(data) {
    return this.mixHash(cipher(this.#key, this.#nonce++, this.#hash).encrypt(data));
  }

  #decrypt(sealed) {
    const data = cipher(this.#key, this.#nonce++, this.#hash).decrypt(sealed);
    this.mixHash(sealed);
    return data;
  }

  /** The token `s`, its agreement with the peer's ephemeral key, and the payload. */
  writeIdentity(own, theirs) {
    const noiseKey = agreement(random(KEY_BYTES));
    const sealedKey = this.#encrypt(noiseKey.key);
    this.mixKey(noiseKey.shared(theirs));
    const signature = own.sign(concat(DOMAIN, noiseKey.key));
    return concat(sealedKey, this.#encrypt(Payload.encode({ key: own.key, signature })));
  }

  /** The same of the peer. Returns the hashes of its certificates. */
  readIdentity(cursor, expected) {
    const noiseKey = this.#decrypt(cursor.take(KEY_BYTES + TAG_BYTES));
    this.mixKey(this.ephemeral.shared(noiseKey));
    const { key, signature, extensions } = Payload.decode(this.#decrypt(cursor.rest));
    const peer = verify(key, concat(DOMAIN, noiseKey), signature);
    ensure(peer === expected, `another peer answers there: ${peer}`);
    return extensions?.hashes ?? [];
  }
}

/** Returns `keys` for `encrypted`, and the `hashes` of the peer's certificates. Throws unless `peer` answers. */
export async function initiate(stream, own, peer) {
  const state = new Handshake();
  send(stream, state.mixHash(state.ephemeral.key));
  state.mixHash(EMPTY);
  const answer = new Cursor(await receive(stream));
  const theirs = state.mixHash(answer.take(KEY_BYTES));
  state.mixKey(state.ephemeral.shared(theirs));
  const hashes = state.readIdentity(answer, peer);
  send(stream, state.writeIdentity(own, theirs));
  return { keys: state.split(), hashes };
}

export async function respond(stream, own, peer) {
  const state = new Handshake();
  const first = new Cursor(await receive(stream));
  const theirs = state.mixHash(first.take(KEY_BYTES));
  state.mixHash(first.rest);
  state.mixHash(state.ephemeral.key);
  state.mixKey(state.ephemeral.shared(theirs));
  send(stream, concat(state.ephemeral.key, state.writeIdentity(own, theirs)));
  state.readIdentity(new Cursor(await receive(stream)), peer);
  return { keys: state.split().reverse() };
}

export function encrypted(raw, [sending, receiving]) {
  let sent = 0;
  const write = batched((data) => {
    for (const chunk of chunks(data, 65535 - TAG_BYTES)) send(raw, cipher(sending, sent++).encrypt(chunk));
  });
  const reset = () => raw.reset();
  const stream = new Stream({ write, close: reset, reset });
  const decrypt = async () => {
    for (let nonce = 0; ; nonce++) stream.push(cipher(receiving, nonce).decrypt(await receive(raw)));
  };
  decrypt().catch((error) => stream.end(error));
  return stream;
}
