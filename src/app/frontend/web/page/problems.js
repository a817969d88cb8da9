// Shows the back end's faults, troubles and advice as plain sentences. What is meant for a shell is folded away.
import { $, button, el, sentence, toast } from "./dom.js";
import { peerName, withNames } from "./names.js";
import { want } from "./state.js";

/** A multiaddr, with its host and port, and the option that has named it. */
const ADDRESS = /(?:--(relay|bootstrap) )?(\/(?:ip[46]|dns\w*)\/([\w.:-]+)(?:\/(?:tcp|udp)\/(\d+))?(?:\/[\w-]+)*)/;

/** Two messages about one address report the same problem. @param {string} message */
export const topicOf = (message) => ADDRESS.exec(message)?.[2] ?? message;

/** @type {(whole: string, option: string | undefined, addr: string, host: string, port?: string) => string} */
function describe(whole, option, addr, host, port) {
  const name = peerName(addr.split("/p2p/").at(-1) || "");
  const place = port ? `${host} (port ${port})` : host;
  return option ? `the ${option === "relay" ? option : "peer"} ${name || "at " + place}` : name || place;
}

/**
 * @param {string} message
 * @param {boolean} isOfNode The message is a fault or advice, which begins with its gist and has no words of a peer.
 */
function problem(message, isOfNode) {
  const isTechnical = isOfNode || ADDRESS.test(message) || / --\w|'warren /.test(message);
  const gist = isTechnical ? message.split(/[:;] | \(| with --bootstrap/)[0] : message;
  const [, option, addr] = ADDRESS.exec(gist) || [];
  const text = withNames(gist.replace(ADDRESS, describe).replace("--stun-server", "the STUN server"));
  const retry = () => want("connect", { addr }, () => toast("Trying again …"));
  const mayRetry = addr && (isOfNode ? option : gist.startsWith("no connection to"));
  return el("div.fault", el("p", isTechnical ? sentence(text) : text), mayRetry && button(addr, retry, "Try again"),
    isTechnical && text !== message && el("details", el("summary", "Details"), el("p", message)));
}

/**
 * Fills an element with problems. Details that the user has opened stay open while the messages are the same.
 * @param {string} id
 * @param {string[]} messages
 */
export function showProblems(id, messages, isOfNode = false) {
  const shows = messages.join("\n");
  if ($(id).shows !== shows) $(id).replaceChildren(...messages.map((message) => problem(message, isOfNode)));
  $(id).shows = shows;
}
