// Makes a picture fit to be sent: small, upright, and without the place and the camera that its file tells.

/** The longer side of a sent picture, in pixels. */
const SIDE = 1600;
/** A drawing or screenshot stays a PNG up to this many bytes. */
const PNG_BYTES = 1e6;

/** @param {Uint8Array} bytes */
const headOf = (bytes) => String.fromCharCode(...bytes.subarray(0, 12));

/**
 * Whether bytes begin as a JPEG, PNG, GIF or WebP does.
 * @param {Uint8Array} bytes
 */
export const isRaster = (bytes) => /^(\xff\xd8\xff|\x89PNG|GIF8|RIFF[^]{4}WEBP)/.test(headOf(bytes));

/**
 * What is sent for a file. `isPicture`: it can be previewed. `isClean`: it was drawn anew. `isUnread`: it is a picture
 * that this browser cannot decode, so that all its metadata is still in it.
 * @param {File} file
 * @returns {Promise<{name: string, mediaType: string, blob: Blob} & import("./backend.js").Fields>}
 */
export async function prepared(file) {
  const bytes = new Uint8Array(await file.slice(0, 12).arrayBuffer());
  const head = headOf(bytes);
  const asItIs = { name: file.name, mediaType: file.type || "application/octet-stream", blob: file };
  // By its content, too: HEIF, AVIF, and the TIFF of raw photos.
  const isRare = /^(II\*|MM\0\*|[^]{4}ftyp(hei|mif|avif|crx))/.test(head);
  if (!isRare && !isRaster(bytes) && !/^image\/(?!svg)/.test(file.type)) return asItIs;
  try {
    // This turns the picture as its EXIF says.
    const bitmap = await createImageBitmap(file);
    const isGif = head.startsWith("GIF8");
    const scale = isGif ? 1 : Math.min(1, SIDE / Math.max(bitmap.width, bitmap.height));
    const [width, height] = [bitmap.width, bitmap.height].map((side) => Math.max(1, Math.round(side * scale)));
    const size = `;w=${width};h=${height}`;
    // It may move, and no camera writes one.
    if (isGif) return { ...asItIs, mediaType: "image/gif" + size, isPicture: true };
    const canvas = Object.assign(document.createElement("canvas"), { width, height });
    const pen = Object(canvas.getContext("2d"));
    const encoded = (type) => new Promise((done) => canvas.toBlob(done, type, 0.85));
    pen.imageSmoothingQuality = "high";
    pen.drawImage(bitmap, 0, 0, width, height);
    bitmap.close();
    let blob = head.includes("PNG") && await encoded("image/png");
    if (!blob || blob.size > PNG_BYTES) {
      // A JPEG would show what is transparent as black.
      pen.globalCompositeOperation = "destination-over";
      pen.fillStyle = "#fff";
      pen.fillRect(0, 0, width, height);
      blob = await encoded("image/jpeg");
    }
    const name = file.name.replace(/(\.\w+)?$/, blob.type === "image/png" ? ".png" : ".jpg");
    return { name, mediaType: blob.type + size, blob, isPicture: true, isClean: true };
  } catch {
    return { ...asItIs, mediaType: "application/octet-stream", isUnread: true };
  }
}
