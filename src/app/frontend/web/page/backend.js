// What the interface needs of a back end: the node's WebSocket (node.js), or the peer in a browser (browser/src).
// This file has only types, and is not served.

/**
 * An event, an answer or a part of one, with the fields of docs/reference/json.md. Pages have two more events:
 * `{event: "link", state: "on" | "trying" | "off", text, retry?()}` is the state of the connection, and
 * `{event: "question", text, code?, yes, no?, answer(isYes)}` is a banner with a button for `yes`, and one for `no`.
 *
 * Of `status` the interface needs `peerId`, `nick` and `rooms`; it shows what else there is. With `unnamed: true` in
 * it, it asks for the user's name. `rooms` may have `nearby`: the names of public rooms to offer. An `error` event with
 * `error: "trouble"` stays in sight until it is closed, or `{event: "trouble_ended", message}` repeats its message.
 * `{event: "show", room}` opens a room.
 * @typedef {Record<string, any>} Fields
 */

/**
 * @typedef {object} Backend
 * @property {"node" | "member"} kind
 * @property {(cmd: string) => boolean} can Whether it has a command. "slash" stands for `{slash, room}`.
 * @property {(command: Fields) => Promise<Fields>} ask Gives the `ok`, or rejects with the `error`.
 * @property {(onEvent: (event: Fields) => void) => void} listen `started` comes at each connection. The user's own
 *   messages come as `said`, and own attachments as `large`.
 * @property {(file: Attachment, onProgress: (bytes: number) => void) => Promise<unknown>} upload
 * @property {(large: Fields, onProgress: (bytes: number) => void) => Promise<Uint8Array<ArrayBuffer>>} download
 * @property {(peerId: string, name: string, blob: Blob, onProgress: (bytes: number) => void) => Promise<void>} [sendFile]
 *   A back end with direct messages has it.
 * @property {() => Promise<string>} [memberPage] The URL at which other devices open the member page, for links. It
 *   rejects with a `message` that says why there is none. Without it, that is this page's own URL, if others reach it.
 */

/** @typedef {{room: string, name: string, mediaType: string, blob: Blob, original?: boolean, replyTo?: string, replyTimeMs?: number}} Attachment */

export {};
