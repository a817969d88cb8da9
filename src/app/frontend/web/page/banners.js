// What the back end has to say: the state of its connection, questions, standing faults, troubles and notices.
import { $, button, el, fill, press, reveal, time, toast, write } from "./dom.js";
import { app, look, on } from "./state.js";

const NOTICES = 50;
/** The latest troubles stay in sight until they end or are closed. */
const TROUBLES = 3;

/**
 * @param {string} text
 * @param {(text: string) => unknown} show
 */
function notice(text, show = toast) {
  $("notices").prepend(el("li", time(Date.now()), " ", text));
  $("notices").children[NOTICES]?.remove();
  show(text);
}

/**
 * @param {string} text
 * @param {HTMLElement[]} added The lines that replace an earlier one with this text.
 */
function alarm(text, added = [el("p", text)]) {
  const earlier = $("trouble").hidden ? [] : [...$("troubles").children].filter((line) => line.textContent !== text);
  reveal({ trouble: earlier.length + added.length });
  $("troubles").replaceChildren(...[...earlier, ...added].slice(-TROUBLES));
}

press("dismiss", () => reveal({ trouble: false }));
// A standing fault stays in sight until it ends, unless a trouble says the same.
on("looked", () => {
  const told = $("trouble").hidden ? [] : [...$("troubles").children].map((line) => line.textContent);
  /** @type {{message: string}[]} */
  const faults = app.me.faults || [];
  const lines = faults.flatMap(({ message }) => told.includes(message) ? [] : el("p", message));
  fill("faults", lines);
  reveal({ faulty: lines.length });
});
on("link", ({ state, text, retry }) => {
  write("state", text);
  $("link").dataset.state = state;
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
  notice(message, message.includes("--mainline") ? look : error === "trouble" ? alarm : toast));
on("owners_changed", ({ message }) => notice(message, alarm));
on("trouble_ended", ({ message }) => alarm(message, []));
on("lagged", ({ missed }) => notice(`This page was too slow and missed ${missed} events`));
on("stopped", () => notice("The node has ended"));
