// Moves bytes to and from a node in parts, as base64 in its commands.

/** Bytes in one command. As base64 they fit a line of the node. */
const PART = 72 * 1024;

/**
 * @param {Blob} blob
 * @param {(base64: string) => Promise<unknown>} write
 * @param {(bytes: number) => void} [onProgress]
 */
export async function writeParts(blob, write, onProgress) {
  for (let at = 0; at < blob.size; at += PART) {
    onProgress?.(at);
    const bytes = new Uint8Array(await blob.slice(at, at + PART).arrayBuffer());
    let text = "";
    for (let i = 0; i < bytes.length; i += 8192) text += String.fromCharCode(...bytes.subarray(i, i + 8192));
    await write(btoa(text));
  }
}

/**
 * @param {number} size
 * @param {(offset: number) => Promise<import("./backend.js").Fields>} read
 * @param {(bytes: number) => void} onProgress
 */
export async function readParts(size, read, onProgress) {
  let all = new Uint8Array(0);
  for (let at = 0; at < size; onProgress(at)) {
    const part = atob((await read(at)).bytes);
    if (!part) throw Error("the file is shorter than announced");
    // The size is a stranger's word until the node has answered.
    if (!at) all = new Uint8Array(size);
    for (let i = 0; i < part.length; i++) all[at++] = part.charCodeAt(i);
  }
  return all;
}
