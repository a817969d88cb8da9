// The small parts of which the interface is built. Text enters the page only as text nodes.

/**
 * @param {string} id
 * @returns {any}
 */
export const $ = (id) => document.getElementById(id);

/**
 * Shows an error beside its field.
 * @param {string} id
 */
export function complain(id, why = "") {
  $(id + "-error").textContent = why;
  $(id).setAttribute("aria-invalid", Boolean(why));
}

/**
 * Has a form do something with the text of its field, which stays there if that fails.
 * @param {string} form
 * @param {string} id
 * @param {(text: string, event: SubmitEvent) => any} act Returns the error, if there is one.
 */
export function submit(form, id, act) {
  const field = $(id);
  field.addEventListener("input", () => complain(id));
  $(form).onsubmit = async (event) => {
    event.preventDefault();
    const text = field.value.trimEnd();
    if (!text.trim()) return;
    field.value = "";
    field.dispatchEvent(new Event("input"));
    const why = await act(text, event);
    // Unless the user is typing the next one.
    if (why && !field.value) field.value = text;
    field.dispatchEvent(new Event("change"));
    complain(id, why || "");
  };
}

/**
 * What the browser keeps under a name, after it was given a new value. Without storage, nothing.
 * @param {string} name
 * @param {string} [value]
 */
export function stored(name, value) {
  try {
    if (value) localStorage.setItem(name, value);
    return localStorage.getItem(name);
  } catch {
    return null;
  }
}

/**
 * Like `stored`, for any value that JSON can hold. It outlasts a reload, but not the tab.
 * @param {string} name
 * @param {unknown} [value]
 * @returns {any}
 */
export function storedInTab(name, value) {
  try {
    if (value) sessionStorage.setItem(name, JSON.stringify(value));
    return JSON.parse(sessionStorage.getItem(name) || "");
  } catch {
    return null;
  }
}

/**
 * An element.
 * @param {string} spec Its tag and classes, as "li.note".
 * @param {...any} parts Nodes and texts to hold, and plain objects of properties. Empty ones are left out.
 * @returns {any}
 */
export function el(spec, ...parts) {
  const [tag, ...classes] = spec.split(".");
  const node = document.createElement(tag);
  if (classes.length) node.className = classes.join(" ");
  for (const part of parts) {
    if (part?.constructor === Object) Object.assign(node, part);
    else if (part) node.append(part);
  }
  return node;
}

/**
 * A drawing of paths, which are `[class, data]`.
 * @param {string} name Its class.
 * @param {string} size Width and height, in its own units.
 * @param {...string[]} paths
 */
export function drawing(name, size, ...paths) {
  const part = (tag, attributes) => {
    const node = document.createElementNS("http://www.w3.org/2000/svg", tag);
    for (const key in attributes) node.setAttribute(key, attributes[key]);
    return node;
  };
  const svg = part("svg", { class: name, viewBox: "0 0 " + size, preserveAspectRatio: "none", "aria-hidden": true });
  svg.append(...paths.map(([name, d]) => part("path", { class: name, d })));
  return svg;
}

/** The icons of both pages. node.js adds those of the node's page. */
export const ICONS = {
  private: "M6 11h12v9H6zM8 11V8a4 4 0 0 1 8 0v3",
  public: "M3 12a9 9 0 0 0 18 0 9 9 0 0 0-18 0h18M12 3c-5 5-5 13 0 18 5-5 5-13 0-18",
  people: "M5 8a4 4 0 0 0 8 0 4 4 0 0 0-8 0M2 21c0-8 14-8 14 0M16 4c4 1 4 7 0 8M19 16q3 1 3 5",
  file: "M6 3h8l5 5v13H6zM13 3v6h6",
  net: "M3 12h4l3-8 4 16 3-8h4",
  reply: "M10 6l-6 6 6 6M4 12h10q6 0 6 7",
  edit: "M4 20v-4L16 4l4 4L8 20z",
  delete: "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13",
  waiting: "M3 12a9 9 0 0 0 18 0 9 9 0 0 0-18 0M12 7v5l4 2",
  delivered: "M4 13l5 5L20 7",
  back: "M15 5l-7 7 7 7",
  plus: "M12 5v14M5 12h14",
  close: "M6 6l12 12M18 6 6 18",
  send: "M12 19V5M6 11l6-6 6 6",
  save: "M12 4v11M7 11l5 5 5-5M5 20h14",
};

/** @param {string} name */
export const icon = (name) => drawing("icon", "24 24", ["", ICONS[name]]);

/**
 * A button that keeps the focus when its list is drawn again.
 * @param {string} key
 * @param {() => any} act Returns the error, if there is one.
 * @param {...any} parts As for `el`.
 */
export function button(key, act, ...parts) {
  const node = el("button", { type: "button", onclick: reporting(act) }, ...parts);
  node.dataset.key = key;
  return node;
}

/**
 * The same with only an icon to see.
 * @param {string} name
 * @param {() => any} act
 * @param {string} ariaLabel
 */
export const iconButton = (name, act, ariaLabel) =>
  button(ariaLabel, act, icon(name), { className: "round", ariaLabel });

/** @param {() => any} act */
const reporting = (act) => async () => {
  const why = await act();
  if (typeof why === "string") toast(why);
};

/**
 * @param {string} id
 * @param {() => any} act Returns the error, if there is one.
 */
export const press = (id, act) => void ($(id).onclick = reporting(act));

/**
 * Sets a text only if it is new, since screen readers repeat an alert whenever it is written.
 * @param {string} id
 * @param {string} text
 */
export function write(id, text) {
  if ($(id).textContent !== text) $(id).textContent = text;
}

/**
 * Shows those of the named elements whose value is true, and hides the others.
 * @param {Record<string, unknown>} ids
 */
export function reveal(ids) {
  for (const id in ids) $(id).hidden = !ids[id];
}

/**
 * Fills an element. The keyboard's focus is kept, and unchanged children are not touched, so that no click is lost.
 * @param {string} id
 * @param {any[]} parts Empty ones are left out.
 */
export const fill = (id, parts) => fillElement($(id), parts);

/**
 * Fills an element that has no ID, as `fill` does.
 * @param {any} parent
 * @param {any[]} parts
 */
export function fillElement(parent, parts) {
  const key = parent.querySelector(":focus")?.dataset.key;
  const nodes = parts.filter(Boolean);
  nodes.forEach((node, i) => {
    const old = parent.children[i];
    if (!old) parent.append(node);
    else if (!old.isEqualNode(node)) old.replaceWith(node);
  });
  while (parent.children[nodes.length]) parent.lastChild.remove();
  if (key) [...parent.querySelectorAll("[data-key]")].find((node) => node.dataset.key === key)?.focus();
}

/**
 * The same for a list, with a text for when it is empty.
 * @param {string} id
 * @param {Node[]} items
 */
export const list = (id, items, empty = "") =>
  fill(id, items.length ? items.map((item) => el("li", item)) : [empty && el("li.soft", empty)]);

/**
 * A function that calls `act` once, `ms` after the first of any number of calls.
 * @param {() => unknown} act
 * @param {number} ms
 */
export function batched(act, ms) {
  let timer;
  return () => void (timer ||= setTimeout(() => {
    timer = 0;
    act();
  }, ms));
}

let toastTimer;

/** @param {string} text */
export function toast(text) {
  const node = $("toast");
  // An open dialog covers everything else.
  (document.querySelector("dialog[open]") || document.body).append(node);
  node.textContent = text;
  node.hidden = false;
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => (node.hidden = true), 6000);
}

/**
 * Asks before something is done that cannot be undone.
 * @param {string} question
 * @param {string} yes
 * @returns {Promise<boolean>}
 */
export const isSure = (question, yes) => new Promise((done) => {
  write("sure-text", question);
  write("sure-yes", yes);
  $("sure").returnValue = "";
  $("sure").onclose = () => done(Boolean($("sure").returnValue));
  $("sure").showModal();
});

/**
 * Copies the text of an element. Pages from http:// have no `navigator.clipboard`.
 * @param {any} node
 */
export function copy(node) {
  if (node.select) node.select();
  else getSelection()?.selectAllChildren(node);
  toast(document.execCommand("copy") ? "Copied" : "Copy the marked text");
}

const CLOCK = new Intl.DateTimeFormat([], { hour: "numeric", minute: "2-digit" });

/** @param {number} ms A stranger's word, which may be out of range. */
export function time(ms) {
  const date = new Date(ms);
  return el("time", isNaN(+date) ? "?" : { textContent: CLOCK.format(date), dateTime: date.toISOString() });
}

const DATE = new Intl.DateTimeFormat([], { dateStyle: "medium", timeStyle: "short" });

/** @param {number} ms */
export const dated = (ms) => DATE.format(ms);

/** @param {number} bytes */
export function sized(bytes) {
  const step = [1e3, 1e6, 1e9].filter((factor) => bytes >= factor).length;
  return `${+(bytes / 1e3 ** step).toFixed(step > 1 ? 1 : 0)} ${["bytes", "kB", "MB", "GB"][step]}`;
}

/** @param {string} text */
export const sentence = (text) => text.replace(/^./, (first) => first.toUpperCase()).replace(/\.?$/, ".");
