// The network view: each peer with its path and traffic, and the addresses.
import { button, copy, drawing, el, fill, list, reveal, sized } from "./dom.js";
import { card, label, peerName, short } from "./names.js";
import { app, ask, emit, on } from "./state.js";

/** @import { Fields } from "./backend.js" */

/** Peers that are listed, and that are sampled also while the view is closed. */
const SHOWN = 512;
const WATCHED = 32;
/** Ms that a plot spans at most, and between two of its samples at least. */
const SPAN = 300_000;
const SAMPLE = 900;

/** @type {Map<string, number[][]>} Time, bytes in and bytes out, by peer ID. The node's own are its totals. */
let samples = new Map();

/** @param {Fields[]} counters */
function sample(counters) {
  const now = Date.now();
  samples = new Map(counters.filter(({ bytesIn }) => bytesIn >= 0).map(({ peerId, bytesIn, bytesOut }) => {
    const row = (samples.get(peerId) || []).filter(([ms]) => now - ms < SPAN);
    return [peerId, now - Number(row.at(-1)?.[0]) < SAMPLE ? row : [...row, [now, bytesIn, bytesOut]]];
  }));
}

/**
 * A plot of the bytes per second, above the latest rates.
 * @param {Fields} peer
 */
function traffic({ peerId }) {
  const row = samples.get(peerId);
  if (!row) return;
  // A counter starts again with a new connection.
  const rates = row.slice(1).map(([ms, ...bytes], i) =>
    [ms, ...bytes.map((count, way) => Math.max(0, count - row[i][way + 1]) * 1000 / (ms - row[i][0]))]);
  const [end, down, up] = rates.at(-1) || [0, 0, 0];
  const most = Math.max(1000, ...rates.flatMap(([, ...both]) => both));
  const point = (ms, rate) => `${100 * (ms - row[0][0]) / (end - row[0][0])} ${29 - 27 * rate / most}`;
  const line = (way) => row.map(([ms], i) => point(ms, rates[i && i - 1][way])).join(" ");
  const paths = end ? [["in", `M0 30 ${line(1)}V30`], ["out", "M" + line(2)]] : [];
  return el("div.traffic", drawing("plot", "100 30", ...paths),
    el("span.in", `in ${sized(down)}/s`), " ", el("span.out", `out ${sized(up)}/s`));
}

/** @param {string} peerId */
const nameOf = (peerId) => peerName(peerId) || short(peerId);

/** @param {Fields} peer */
function rowOf(peer) {
  const { path, addrs = [], rttMs } = peer;
  const isRelayed = path === "relayed";
  const addr = addrs.find((addr) => addr.includes("/p2p-circuit") === isRelayed) || "";
  const by = addr.includes("/quic") ? ", QUIC" : addr.includes("/tcp/") ? ", TCP" : "";
  const relay = /\/p2p\/([^/]+)\/p2p-circuit/.exec(addr);
  const way = isRelayed ? "relayed" + (relay ? " by " + nameOf(relay[1]) : "") : "direct";
  const rtt = rttMs >= 0 ? rttMs.toFixed(+(rttMs < 10)) + " ms · " : "";
  return el("div.card", ...card(peer, rtt + way + by), traffic(peer));
}

/** @type {(name: string, ...values: unknown[]) => HTMLElement[]} */
export const fact = (name, ...values) => (values.length ? [el("dt", name), ...values.map((value) => el("dd", value))] : []);

/** @param {Fields} nat */
function drawFacts(nat) {
  const { peerId, external = [], listening = [] } = app.me;
  /** @type {HTMLElement[]} Those that reach.js adds. */
  const facts = [];
  emit("facts", { nat, facts });
  const copied = (text) => {
    const code = el("code", text);
    return el("div.row", code, button(text, () => copy(code), "Copy", { ariaLabel: "Copy " + text }));
  };
  // With the peer ID, as another node needs it.
  const full = (addr) => copied(addr.includes("/p2p/" + peerId) ? addr : `${addr}/p2p/${peerId}`);
  fill("facts", [
    ...facts,
    ...fact("Peer ID", copied(peerId)),
    ...fact("Reservations at relays", ...(nat.relays || []).map(nameOf)),
    ...fact("External addresses", ...external.map(full)),
    ...fact("Listen addresses", ...listening.map(full)),
    ...app.peers.slice(0, SHOWN).flatMap((peer) => fact("Addresses of " + label(peer), ...peer.addrs || [])),
  ]);
}

on("looked", async () => {
  const { me } = app;
  const isOpen = document.body.dataset.view === "net";
  const peers = ((isOpen || me.connections <= WATCHED) && (await ask("peers")).peers) || [];
  app.peers = peers;
  emit("peers");
  sample([me, ...peers]);
  if (!isOpen) return;
  const nat = await ask("nat");
  fill("total", [traffic(me)]);
  reveal({ measured: samples.has(me.peerId) });
  list("peerlist", peers.slice(0, SHOWN).map(rowOf), "No peer is connected yet. Send an invitation to one.");
  drawFacts(nat);
});
