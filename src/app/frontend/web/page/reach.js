// What only a node knows of its network: whether peers can dial it, its NATs, and the hosts that it is configured with.
import { reveal, sentence, write } from "./dom.js";
import { fact } from "./network.js";
import { app, on } from "./state.js";

/** @import { Fields } from "./backend.js" */

const VERDICTS = {
  reachable: "Peers can dial this node.",
  partly: "Peers can dial this node by IPv6 only.",
  unreachable: "Peers cannot dial this node; they connect through relays.",
  unknown: "No peer has tried to dial this node yet.",
};
const HOSTS = { bootstrap: "Bootstrap peer", relay: "Relay", stun: "STUN server" };

/**
 * A duration in its largest unit.
 * @param {number} ms
 */
function lasting(ms) {
  const step = [6e4, 36e5].filter((size) => ms >= 2 * size).length;
  return `${Math.round(ms / 1e3 / 60 ** step)} ${["s", "min", "h"][step]}`;
}

/** @param {Fields} host */
const hostFacts = ({ kind, addr, state, forMs, error, nextTryMs }) => fact(HOSTS[kind], addr,
  `${state} for ${lasting(forMs)}` + (nextTryMs >= 0 ? ", next try in " + lasting(nextTryMs) : "") + (error ? ": " + error : ""));

/** @param {Fields} nat */
const natFacts = ({ family, mapping, filtering, ports }) => fact("NAT, " + family, `mapping ${mapping}, filtering ${filtering}, ports ${ports}`);

on("facts", ({ nat: { nats = [], verdict }, facts }) => {
  const reach = nats.map((/** @type {Fields} */ { family, reach }) => sentence(`${family}: ${reach}`));
  write("reach", [VERDICTS[verdict], ...reach].join(" "));
  reveal({ reached: verdict });
  facts.push(...(app.me.named || []).flatMap(hostFacts), ...nats.flatMap(natFacts));
});
