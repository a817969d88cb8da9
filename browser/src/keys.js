// Cryptography, and libp2p's keys and peer IDs. A page from http:// has no `crypto.subtle`, so nothing here uses it.
import { chacha20poly1305 } from "@noble/ciphers/chacha.js";
import { ed25519, x25519 } from "@noble/curves/ed25519.js";
import { secp256k1 } from "@noble/curves/secp256k1.js";
import { hkdf } from "@noble/hashes/hkdf.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { base58, concat, delimited, ensure, littleEndian } from "./bytes.js";
import { bytes, explicit, message } from "./protobuf.js";
import { attempt } from "./tasks.js";

const ED25519 = 1, SECP256K1 = 2;
const PublicKey = message({ type: [1, explicit], data: [2, bytes] });

export const hash = (...parts) => sha256(concat(...parts));
export const derive = (salt, secret, info, size = 32) => hkdf(sha256, secret, concat(salt), concat(info), size);
export const cipher = (key, nonce = 0, associated = undefined) =>
  chacha20poly1305(key, concat([0, 0, 0, 0], littleEndian(nonce, 8)), associated);

/** An X25519 key pair. `shared` throws for a key of small order. */
export const agreement = (secret) => ({
  key: x25519.getPublicKey(secret),
  shared: (other) => x25519.getSharedSecret(secret, other),
});

/** An Ed25519 key pair. */
export const signer = (secret) => ({ key: ed25519.getPublicKey(secret), sign: (data) => ed25519.sign(data, secret) });

/** By RFC 8032, and never for a key of small order. */
export const isSigned = (key, data, signature) =>
  attempt(() => ed25519.verify(signature, data, key, { zip215: false })) === true;

// Both kinds of keys are short enough to be their own multihash.
const peerOf = (key) => base58(concat([0], delimited(PublicKey.encode(key))));

export function identity(secret) {
  const { key: data, sign } = signer(secret);
  return { secret, sign, key: PublicKey.encode({ type: ED25519, data }), peer: peerOf({ type: ED25519, data }) };
}

/** Returns the peer ID of a libp2p public key if it made the signature, and throws otherwise. */
export function verify(encodedKey, data, signature) {
  const key = PublicKey.decode(encodedKey);
  const isSecp = key.type === SECP256K1 && key.data.length === 33;
  ensure(isSecp || key.type === ED25519, "the key is neither Ed25519 nor secp256k1");
  const isValid = isSecp ? secp256k1.verify(signature, data, key.data, { format: "der" }) : isSigned(key.data, data, signature);
  ensure(isValid, "the signature is forged");
  return peerOf(key);
}
