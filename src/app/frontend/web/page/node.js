// The node's page: the interface, with the node's WebSocket as its back end, and the parts that the member page lacks.
import { start } from "./app.js";
import "./contacts.js";
import "./devices.js";
import "./direct.js";
import "./meeting.js";
import "./reach.js";
import "./search.js";
import "./slash.js";
import { readParts, writeParts } from "./bytes.js";
import { $, ICONS, complain, reveal, stored, submit } from "./dom.js";
import { sendFile } from "./files.js";
import { forgetHash, hasForeignHash } from "./place.js";
import { app, on } from "./state.js";

/** @import { Fields } from "./backend.js" */

/** First and longest delay of a reconnection, in ms. */
const WAIT = [1_000, 30_000];

/** @type {WebSocket | null} */
let socket = null;
/** @type {(event: Fields) => void} */
let emit;
let retry;
let tries = 0;
let asked = 0;
let token = "";
/** @type {Promise<unknown>} A client of the node sends one large value at a time. */
let sending = Promise.resolve();
/** @type {Map<number, (answer: Fields) => void>} */
const asks = new Map();

/**
 * Keeps the token in a text, and returns whether there was one.
 * @param {string} text
 */
function takeToken(text) {
  const found = /[0-9a-f]{40}/i.exec(text)?.[0];
  token = stored("token", found) || found || token;
  return found;
}

function takeHash() {
  takeToken(hasForeignHash() ? location.hash : "");
  if (hasForeignHash()) forgetHash();
}

const withToken = () => ({ headers: { authorization: "Bearer " + token } });

/**
 * The words of a list that the node serves.
 * @param {"/hosts" | "/sites"} path
 */
const listAt = async (path) => (await (await fetch(path, withToken())).text()).split(" ").filter(Boolean);

function open() {
  clearTimeout(retry);
  if (!token) return needToken("");
  emit({ event: "link", state: "trying", text: "Connecting …" });
  const ws = (socket = new WebSocket(location.origin.replace("http", "ws") + "/ws", ["warren", "token." + token]));
  let wasUp = false;
  ws.onopen = () => {
    wasUp = $("ask").hidden = true;
    tries = 0;
    emit({ event: "link", state: "on", text: "Connected" });
    // This page shows what it sends when the node reports it, so that all pages have the same order.
    ws.send('{"cmd":"listen","own":true,"keep":true}');
    emit({ event: "started" });
  };
  ws.onmessage = ({ data }) => {
    const event = JSON.parse(data);
    (asks.get(event.id) || emit)(event);
    asks.delete(event.id);
  };
  ws.onclose = () => ws === socket && lost(wasUp);
}

/** @param {boolean} wasUp */
async function lost(wasUp) {
  socket = null;
  for (const done of asks.values()) done({ message: "the node is gone, and may have done this" });
  asks.clear();
  let why = navigator.onLine ? "The node does not answer" : "This device is offline";
  if (!wasUp) {
    // Browsers do not report why a WebSocket was refused, but the response to a plain request shows it.
    const answer = await fetch("/ws", withToken()).catch(() => null);
    if (answer?.status === 401) return needToken("This is not the token of this node.");
    if (answer?.status === 503) why = "The page is open in too many browsers";
    if (answer?.status === 426 && !/^http:..(localhost|[\d.]+|\[.*]):/.test(location.origin)) {
      const isNamed = (await listAt("/sites").catch(() => [""])).includes(location.origin);
      why = isNamed ? "A proxy does not pass WebSockets on" : "The node needs --web-host " + location.origin;
    }
  }
  if (socket) return;
  const wait = Math.min(WAIT[0] * 2 ** tries++, WAIT[1]) * (0.75 + Math.random() / 2);
  emit({ event: "link", state: "off", text: `${why}; trying again in ${Math.ceil(wait / 1000)} s`, retry: open });
  retry = setTimeout(open, wait);
}

/** @param {string} why */
function needToken(why) {
  emit({ event: "link", state: "off", text: "Not connected" });
  $("ask").hidden = false;
  complain("token", why);
}

/**
 * @param {Fields} command
 * @returns {Promise<Fields>}
 */
const ask = (command) => new Promise((done, fail) => {
  if (socket?.readyState !== WebSocket.OPEN) return fail({ message: "not connected to the node" });
  asks.set(++asked, (answer) => (answer.event === "ok" ? done : fail)(answer));
  socket.send(JSON.stringify({ ...command, id: asked }));
});

Object.assign(ICONS, {
  devices: "M7 7h10v10H7zM10 3v4M14 3v4M10 17v4M14 17v4M3 10h4M3 14h4M17 10h4M17 14h4",
  search: "M4 10a6 6 0 0 0 12 0 6 6 0 0 0-12 0M15 15l5 5",
});

start({
  kind: "node",
  can: () => true,
  ask,
  sendFile,
  listen: (onEvent) => (emit = onEvent),
  upload({ blob, ...labels }, onProgress) {
    const send = async () => {
      await ask({ cmd: "send_large", subject: "attachment", size: blob.size, ...labels });
      await writeParts(blob, (bytes) => ask({ cmd: "append", bytes }), onProgress);
    };
    return (sending = sending.then(send, send));
  },
  download: ({ room, reference, size }, onProgress) =>
    readParts(size, (offset) => ask({ cmd: "read", room, reference, offset }), onProgress),
  async memberPage() {
    const hosts = (await listAt("/hosts")).map((host) => "http://" + host);
    const sites = await listAt("/sites");
    // A browser keeps its key for one origin, and a name outlasts an IP address.
    const origins = [...(sites.includes(location.origin) ? [] : sites), location.origin, ...hosts];
    const origin = origins.find((origin) => !/\/(localhost|127\.|0\.|\[::1?])/.test(origin));
    const remedy = "Start the node with --web 0.0.0.0:" + location.port;
    if (!origin) throw Error("this page listens on loopback only, which no phone reaches. " + remedy);
    if (!(await fetch("/peer", { method: "HEAD" })).ok) throw Error("this node has no member page installed");
    return origin + "/peer";
  },
});

on("lagged", ({ missed }) => emit({ event: "error", message: `This page was too slow and missed ${missed} events` }));
on("stopped", () => emit({ event: "error", message: "The node has ended" }));
on("draw", () => {
  const { me, room } = app;
  const isOnDisk = me.histories?.some((/** @type {Fields} */ history) => history.room === room?.name && history.onDisk);
  reveal({ forgetful: room && !room.peer && !isOnDisk });
});
submit("ask", "token", (text) => {
  if (!takeToken(text)) return "A token has 40 digits and letters from a to f. Copy the whole URL.";
  open();
});
addEventListener("hashchange", () => {
  takeHash();
  if (!socket) open();
});
// A dead connection may stay open for minutes. One to this machine outlasts the network.
addEventListener("offline", () => {
  if (!socket || /^(localhost|127\.|\[::1])/.test(location.hostname)) return;
  socket.close();
  lost(true);
});
addEventListener("online", () => socket || open());
takeHash();
open();
