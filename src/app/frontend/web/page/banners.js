// What the back end has to say: the state of its connection, questions, standing faults, troubles and notices.
import { $, button, el, press, reveal, time, toast, write } from "./dom.js";
import { withNames } from "./names.js";
import { showProblems, topicOf } from "./problems.js";
import { app, look, on, redraw } from "./state.js";

const NOTICES = 50;
/** The latest troubles stay in sight until they end or are closed. */
const TROUBLES = 3;
/** Ms after a node's start until an empty room gets advice. */
const ALONE = 15_000;

/** @type {string[]} */
let troubles = [];

/**
 * @param {string} text
 * @param {(text: string) => unknown} show
 */
function notice(text, show = (text) => toast(withNames(text))) {
  $("notices").prepend(el("li", time(Date.now()), " ", withNames(text)));
  $("notices").children[NOTICES]?.remove();
  show(text);
}

/** Shows each problem once: as a fault, or else as a trouble, or else as advice. */
function draw() {
  const { me, room } = app;
  /** @type {string[]} */
  const faults = (me.faults || []).map((/** @type {{message: string}} */ { message }) => message);
  /** @type {(messages: string[], message: string) => boolean} */
  const covers = (messages, message) => messages.some((other) => topicOf(other) === topicOf(message));
  troubles = troubles.filter((message) => !covers(faults, message));
  const advice = me.advice && !covers([...faults, ...troubles], me.advice) ? [me.advice] : [];
  // A node that has peers lacks nothing but guests, and a roster's other devices may just be off.
  const isAlone = room && !room.peer && !room.members.length && !room.roster?.devices[1] && !me.connections && me.uptimeMs > ALONE;
  showProblems("faults", faults, true);
  showProblems("troubles", troubles);
  showProblems("advice", isAlone && app.isLinked ? advice : [], true);
  const isWell = /^(nothing to do|others use this relay)/.test(me.advice);
  showProblems("verdict", advice, true);
  $("advised").classList.toggle("well", isWell);
  reveal({ faulty: faults.length, trouble: troubles.length, advised: advice.length });
}

/**
 * @param {(message: string) => unknown} hasEnded
 * @param {string[]} added
 */
function changeTroubles(hasEnded, ...added) {
  troubles = [...troubles.filter((message) => !hasEnded(message)), ...added].slice(-TROUBLES);
  draw();
}

/** @param {string} text */
const alarm = (text) => changeTroubles((message) => topicOf(message) === topicOf(text), text);

press("dismiss", () => changeTroubles(() => true));
on("draw", draw);
on("peer_connected", ({ peerId, addr }) => changeTroubles((message) => message.startsWith("no connection to")
  && (topicOf(message).endsWith(peerId) || (addr + "/").startsWith(topicOf(message) + "/"))));
on("link", ({ state, text, retry }) => {
  write("state", text);
  $("link").dataset.state = state;
  app.isLinked = state === "on";
  redraw();
  reveal({ now: retry });
  press("now", retry);
});
on("question", ({ text, code, yes, no, answer }) => {
  const choice = (name, isYes) => name && button(name, () => {
    banner.remove();
    return answer(isYes);
  }, name, { className: isYes ? "main" : "" });
  const banner = el("div.warning.question", el("p", text, { role: "alert" }), code && el("code", code),
    choice(yes, true), choice(no, false));
  for (const old of [...$("banners").children]) if (old.firstChild.textContent === text) old.remove();
  $("banners").append(banner);
});
// The page asks about the DHT instead of naming its option.
on("error", ({ error, message }) =>
  notice(message, message.includes("--mainline") ? look : error === "trouble" ? alarm : undefined));
on("owners_changed", ({ message }) => notice(message, alarm));
on("trouble_ended", ({ message }) => changeTroubles((other) => other === message));
