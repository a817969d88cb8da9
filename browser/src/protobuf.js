// Protocol buffers, encoded as prost does it: signatures and message IDs depend on that.
import { Cursor, EMPTY, concat, delimited, ensure, equal, fromHex, fromLittleEndian, hex, littleEndian, text, utf8, varint } from "./bytes.js";

const VARINT = 0, FIXED64 = 1, DELIMITED = 2, FIXED32 = 5;
const same = (value) => value;

export const uint = { wire: VARINT, absent: 0, encode: (value) => varint(Number(value)), decode: same };
/** Higher bits are dropped, as a node does before it checks a signature. */
export const uint32 = { ...uint, decode: (value) => value >>> 0 };
export const bool = { ...uint, absent: false, decode: Boolean };
/** A number that is written also if it is 0, as proto2 has it. */
export const explicit = { ...uint, absent: undefined };
export const bytes = { wire: DELIMITED, absent: EMPTY, encode: same, decode: same };
export const string = { wire: DELIMITED, absent: "", encode: utf8, decode: text };
/** Bytes as a hexadecimal string, which can be compared and be in a set. */
export const hexBytes = { ...string, encode: fromHex, decode: hex };
export const fixed64 = { wire: FIXED64, absent: 0n, encode: (value) => littleEndian(value, 8), decode: fromLittleEndian };
export const fixed32 = {
  wire: FIXED32,
  absent: 0,
  encode: (value) => littleEndian(value, 4),
  decode: (data) => Number(fromLittleEndian(data)),
};
export const repeated = (type) => ({ ...type, isRepeated: true });

/** A type from `{ name: [tag, type] }`, in the order of the tags. Decoding throws on malformed input. */
export function message(schema) {
  const fields = Object.entries(schema).map(([name, [tag, type]]) => ({ name, key: tag * 8 + type.wire, ...type }));
  return {
    wire: DELIMITED,
    encode: (value) => concat(...fields.flatMap((field) => encodeField(field, value[field.name]))),
    decode: (data) => decode(fields, new Cursor(data)),
  };
}

/** Decodes a message that has only one valid encoding. */
export function canonical(type, data, most) {
  ensure(data.length <= most, "a message is too long");
  const value = type.decode(data);
  ensure(equal(type.encode(value), data), "not the one valid encoding");
  return value;
}

function encodeField({ key, wire, absent, encode, isRepeated }, value) {
  if (value === undefined || value === absent || value.length === 0) return [];
  const encoded = (isRepeated ? value : [value]).map((item) => encode(item));
  return encoded.map((item) => concat(varint(key), wire === DELIMITED ? delimited(item) : item));
}

function decode(fields, cursor) {
  const value = Object.fromEntries(fields.map((field) => [field.name, field.isRepeated ? [] : field.absent]));
  while (cursor.rest.length) {
    const key = cursor.varint();
    const raw = readField(cursor, key % 8);
    const field = fields.find((field) => field.key >> 3 === Math.floor(key / 8));
    if (!field) continue;
    ensure(field.key === key, "a field has the wrong type");
    if (field.isRepeated) value[field.name].push(field.decode(raw));
    else value[field.name] = field.decode(raw);
  }
  return value;
}

function readField(cursor, wire) {
  if (wire === VARINT) return cursor.varint();
  if (wire === DELIMITED) return cursor.take(cursor.varint());
  ensure(wire === FIXED64 || wire === FIXED32, "not a protobuf");
  return cursor.take(wire === FIXED64 ? 8 : 4);
}
