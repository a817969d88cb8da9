// Finds a recovery code in a text, as people copy it: crates/model/src/recovery_code.rs. Pure.
import { bigEndian, equal } from "../bytes.js";
import { hash } from "../keys.js";

const ALPHABET = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";
const DIGITS = 56, BYTES = 35, CHECK_BYTES = 3;

/** @param {string} text */
export function hasRecoveryCode(text) {
  const words = text.toUpperCase().replace(/O/g, "0").replace(/[IL]/g, "1").match(/[A-Z\d]+/g) ?? [];
  return words.some((_, at) => isCode(words.slice(at, at + DIGITS).join("").slice(0, DIGITS)));
}

/** @param {string} word */
function isCode(word) {
  const digits = [...word].map((letter) => ALPHABET.indexOf(letter));
  if (digits.length < DIGITS || digits.includes(-1)) return false;
  const bytes = bigEndian(digits.reduce((sum, digit) => sum * 32n + BigInt(digit), 0n), BYTES);
  return equal(bytes.subarray(-CHECK_BYTES), hash(bytes.subarray(0, -CHECK_BYTES)).subarray(0, CHECK_BYTES));
}
