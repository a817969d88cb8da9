// Reads a room's history around an old message, without all that was said since.
import { KEPT_MOST, PAGE, historyOf, isSame, lacking } from "./messages.js";

/** @import { Fields } from "./backend.js" */
/** @import { Past, Room } from "./state.js" */

/** Items that end the search for the next page: enough to fill a screen. */
const ENOUGH = 25;

/**
 * A page with the items that follow a time. `history` reads only backwards, so the page's end is found by bisection.
 * @param {Past} past
 * @param {number} timeMs
 * @param {number} endMs No later item is needed.
 * @returns {Promise<{page?: Fields[], isLast?: boolean}>} No `page`: the history cannot be had.
 */
async function pageAfter(past, timeMs, endMs) {
  /** @param {Fields[]} page */
  const isGapless = (page) => page.length < PAGE || page[0].timeMs <= timeMs;
  let beyond = await historyOf(past, endMs + 1);
  if (!beyond || isGapless(beyond)) return { page: beyond, isLast: true };
  /** @type {Fields[]} */
  let next = [];
  for (let low = timeMs + 1, high = endMs + 1; high - low > 1 && next.length < ENOUGH;) {
    const before = Math.floor((low + high) / 2);
    const page = await historyOf(past, before);
    if (!page) return {};
    if (isGapless(page)) [low, next] = [before, page.filter((item) => item.timeMs > timeMs)];
    else [high, beyond] = [before, page];
  }
  // Only a whole page within one millisecond leaves nothing.
  return { page: next.length ? next : beyond };
}

/**
 * Adds later items to a part of the history. Returns whether there is progress.
 * @param {Room} room
 * @param {Past} past
 */
export async function readOn(room, past) {
  const endMs = room.items.find((item) => item.messageId)?.timeMs ?? Date.now();
  const timeMs = past.items[past.items.length - 1].timeMs;
  const { page = [], isLast } = await pageAfter(past, timeMs, endMs);
  const later = lacking(past.items, page.filter((item) => item.timeMs >= timeMs));
  past.items.push(...later);
  if (past.items.splice(0, past.items.length - KEPT_MOST).length) past.hasMore = true;
  past.isJoined = isLast && page.length > 0;
  return past.isJoined || later.length > 0;
}

/**
 * Makes a part of the history the one in sight. One that reaches the room's items becomes their beginning.
 * @param {Room} room
 * @param {Past} past
 */
export function showPast(room, past) {
  room.past = past.isJoined ? undefined : past;
  if (room.past) return;
  room.items.unshift(...lacking(room.items, past.items));
  room.hasMore = past.hasMore;
}

/**
 * The part of the history around a message, if that is there.
 * @param {Room} room
 * @param {Fields} wanted
 * @returns {Promise<Past | undefined>}
 */
export async function around(room, wanted) {
  const items = wanted.timeMs ? await historyOf(room, wanted.timeMs + 1) : [];
  if (!items?.some((item) => isSame(item, wanted))) return;
  const past = { name: room.name, items, hasMore: items.length >= PAGE };
  await readOn(room, past);
  return past;
}
