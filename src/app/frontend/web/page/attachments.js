// Pictures and files that were sent to a room. Their names, types and bytes are a stranger's words.
import { $, button, el, icon, iconButton, press, sentence, sized, write } from "./dom.js";
import { fileName } from "./names.js";
import { isRaster } from "./photo.js";
import { app, on } from "./state.js";

/** @import { Fields } from "./backend.js" */

/** Bytes of a picture that is fetched unasked, and of all that are kept. */
const PREVIEW_BYTES = 8e6;
const KEPT_BYTES = 48e6;
/** A small file can unfold to gigabytes of pixels. */
const PIXELS = 40e6;
/** Pictures that are fetched at once. */
const FETCHES = 3;
/** The longer side of a preview, and the least one, in pixels. */
const SIDE = 320;
const SIDE_LEAST = 120;

/** @type {Map<string, {url: string, size: number, isPicture: boolean}>} By reference, the latest last. */
const kept = new Map();
/** @type {Set<any>} Previews in sight that wait for their turn. */
const waiting = new Set();
let fetches = 0;

/**
 * The only way in which bytes get a URL. With this type no browser opens them as a page or as SVG, while an `img` still
 * knows a raster picture by its content.
 * @param {BlobPart} bytes
 */
export const urlOf = (bytes) => URL.createObjectURL(new Blob([bytes], { type: "application/octet-stream" }));

/**
 * Has the browser save a file.
 * @param {string} href
 * @param {Fields} file
 */
export const save = (href, file) => void el("a", { href, download: fileName(file) }).click();

/**
 * @param {Fields} large
 * @param {(bytes: number) => void} onProgress
 */
async function load(large, onProgress) {
  let file = kept.get(large.reference);
  if (!file) {
    const bytes = await app.backend.download(large, onProgress);
    file = kept.get(large.reference) || { url: urlOf(bytes), size: bytes.length, isPicture: isRaster(bytes) };
  }
  kept.delete(large.reference);
  let total = [...kept.values()].reduce((sum, { size }) => sum + size, file.size);
  for (const [reference, { url, size }] of kept) {
    if (total <= KEPT_BYTES) break;
    URL.revokeObjectURL(url);
    kept.delete(reference);
    total -= size;
  }
  kept.set(large.reference, file);
  return file;
}

async function takeTurns() {
  if (fetches >= FETCHES) return;
  fetches++;
  for (const frame of waiting) {
    waiting.delete(frame);
    if (frame.isConnected) await frame.preview();
  }
  fetches--;
}

const watcher = new IntersectionObserver((entries) => {
  for (const { target, isIntersecting } of entries) {
    if (!isIntersecting) waiting.delete(target);
    else if (waiting.add(target)) takeTurns();
  }
}, { root: $("log"), rootMargin: "400px" });

/**
 * The elements of an attachment in the conversation.
 * @param {Fields} large
 */
export function attachment(large) {
  const name = fileName(large);
  const bar = el("progress", { hidden: true, max: large.size, ariaLabel: "Loading " + name });
  const problem = el("span.problem");
  const about = el("span.soft", sized(large.size));
  const get = async () => {
    bar.hidden = false;
    problem.replaceChildren();
    try {
      return await load(large, (bytes) => (bar.value = bytes));
    } catch (failure) {
      const { error, message } = Object(failure);
      problem.append(error === "no_body" ? "No member who is online has this file." : sentence(message));
    } finally {
      bar.hidden = true;
    }
  };
  const download = async () => {
    const file = await get();
    if (file) save(file.url, large);
  };
  const saver = iconButton("save", download, "Download " + name);
  const title = el("bdi", name, { title: name });
  const [isPicture, w = 4, h = 3] = /^image\/(?:jpeg|png|gif|webp)(?:;w=([1-9]\d{0,5});h=([1-9]\d{0,5}))?$/
    .exec(large.mediaType) || [];
  if (!isPicture || large.size > PREVIEW_BYTES) {
    return [el("div.file", icon("file"), el("span.lines", title, about, bar, problem), saver)];
  }

  const open = async () => {
    const file = await preview();
    if (!file) return;
    write("viewer-name", name);
    $("viewer-frame").replaceChildren(el("img", { src: file.url, alt: name }));
    press("viewer-save", download);
    $("viewer").showModal();
  };
  const frame = button("open", open, bar, problem, { className: "picture", ariaLabel: "View " + name, preview });
  const side = (length) => Math.max(SIDE_LEAST, Math.round((SIDE * length) / Math.max(+w, +h)));
  frame.style.width = side(w) + "px";
  frame.style.aspectRatio = side(w) + "/" + side(h);
  watcher.observe(frame);

  async function preview() {
    watcher.unobserve(frame);
    const file = await get();
    frame.classList.toggle("missing", !file);
    if (!file) return void problem.append(" Click to try again.");
    const img = el("img", { alt: name });
    const isFit = file.isPicture && await new Promise((done) => {
      img.onload = img.onerror = () => done(img.naturalWidth && img.naturalWidth * img.naturalHeight <= PIXELS);
      img.src = file.url;
    });
    if (!isFit) return void problem.append("This is no picture that can be shown.");
    if (!frame.querySelector("img")) frame.prepend(img);
    return file;
  }
  return [frame, el("div.file", el("span.lines", title), saver)];
}

// Whoever comes may have what was missing.
on("member_joined started", () => document.querySelectorAll(".missing").forEach((frame) => watcher.observe(frame)));
