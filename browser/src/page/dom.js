// Elements. What peers send only ever becomes text.

export const $ = (id) => document.getElementById(id);

export function el(tag, properties, ...children) {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children);
  return element;
}

// Both leave alone what has not changed, so that the focus stays and screen readers do not repeat it.
export function setText(id, text) {
  if ($(id).textContent !== text) $(id).textContent = text;
}

export function setChildren(id, children) {
  const old = $(id).children;
  if (old.length !== children.length || children.some((child, at) => !child.isEqualNode(old[at]))) $(id).replaceChildren(...children);
}

export const sentence = ({ message }) => `${message[0].toUpperCase()}${message.slice(1)}.`;
export const short = (peer) => "…" + peer.slice(-6);

/** A name in the colour of its peer, and the end of the peer ID: any peer can take any name. */
export function named(peer, nick) {
  const name = el("bdi", { title: peer }, nick ?? short(peer));
  name.style.setProperty("--hue", [...peer].reduce((hue, letter) => (hue * 31 + letter.charCodeAt(0)) % 360, 0));
  return nick ? [name, el("small", {}, short(peer))] : [name];
}

/** Text with its web addresses as links, but for those with a user name, which can look like another site. */
export function linked(text) {
  const parts = text.replace(/[\u202a-\u202e\u2066-\u2069]/g, "\ufffd").split(/\b(https?:\/\/[^\s<>"\p{C}]*[\p{L}\p{N}/=_-])/u);
  const isLink = (part, at) => at % 2 && !part.replace(/^https?:[/\\]+/, "").split("/", 1)[0].includes("@");
  return parts.map((part, at) => (isLink(part, at) ? el("a", { href: part, rel: "noopener noreferrer", target: "_blank" }, part) : part));
}
