// The node that has served the page. The browser caches the page, so the addresses in it may be old.
import * as limits from "../limits.js";
import { debug } from "../tasks.js";
import { nearness, peerOf } from "./address.js";
import { NAMED } from "./book.js";

export class Site {
  #book;
  #url;
  /** @type {string | undefined} */
  #peer;
  /** The pause between dials in which the page was last fetched, by its end. */
  #pause = 0;
  /** The page is not fetched before this time. */
  #due = 0;

  /**
   * @param {import("./book.js").Book} book
   * @param {{ protocol: string, hostname: string, href: string }} url Of the page.
   */
  constructor(book, url) {
    this.#book = book;
    this.#url = url;
  }

  /**
   * Notes the addresses that came with the page. Those at the page's own host, such as a proxy's, are tried first.
   * @param {string[]} addrs The node's own come before those of its relays.
   */
  learn(addrs) {
    const host = this.#url.hostname.replace(/^\[|\]$/g, ""), served = addrs.filter((addr) => addr.split("/")[2] === host);
    // If the host is not this machine, its loopback addresses are of no use.
    const isLoopbackUsable = !served.length || nearness(served[0]) === 2;
    this.#book.learn([...served, ...addrs.filter((addr) => isLoopbackUsable || nearness(addr) < 2)], NAMED);
    this.#book.preferred = served;
    if (this.#url.protocol !== "file:") this.#peer = peerOf(served[0] ?? addrs[0]);
  }

  /**
   * For a page that came from the cache: learns today's addresses, and renews the cached copy for the next visit.
   * @param {string[]} marks Parts of this copy that change with its code and its addresses.
   */
  async refresh(marks) {
    const { html, addrs } = await this.#fetch("no-store");
    this.learn(addrs);
    // Only now, or a proxy's error page would take the place of the copy.
    if (!marks.every((mark) => html.includes(mark))) await this.#fetch("no-cache");
  }

  /**
   * After each failed dial of the node, asks it where it listens now.
   * @param {number} now
   */
  async poll(now) {
    const { error, due } = this.#book.get(this.#peer) ?? {};
    if (!error || due === this.#pause || now < this.#due) return;
    this.#pause = due;
    this.#due = now + limits.SITE_REPEAT;
    try {
      // In another network, a stranger's node may have the same address.
      const addrs = (await this.#fetch("no-store")).addrs.filter((addr) => peerOf(addr) === this.#peer);
      if (addrs.length) this.learn(addrs);
    } catch (failure) {
      debug(failure);
      this.#due = 0;
    }
  }

  /**
   * Throws unless the answer is a member page.
   * @param {RequestCache} cache
   * @returns {Promise<{ html: string, addrs: string[] }>}
   */
  async #fetch(cache) {
    const html = await (await fetch(this.#url.href, { cache, signal: AbortSignal.timeout(limits.HANDSHAKE_TIMEOUT) })).text();
    return { html, addrs: JSON.parse(/ id="config">(\{[^<]*)/.exec(html)?.[1] ?? "").addrs };
  }
}
