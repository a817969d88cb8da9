// What the forks of a private room add to its notice: access/forks.rs and notice/merging.rs in crates/private/src.
// The rules must be exactly those of an owner, or the page would wait for a merge that no owner makes. Pure.
import { equal, number } from "../bytes.js";
import * as limits from "../limits.js";

/**
 * @typedef {{ peer: string, seal: string, via: number, isOwner: boolean, changed: bigint, isRemoved: boolean, name: string,
 *   named: bigint, pardoned: number }} Member
 * @typedef {{ key: Uint8Array, expires: number, role: number, changed: bigint, isClosed: boolean, name: string, isOnce: boolean,
 *   isEphemeral: boolean }} Invited
 * @typedef {{ members: Member[], invitations: Invited[], past: string[], sender: Uint8Array, forgotten: bigint, code: string,
 *   lineage: Uint8Array }} State
 * @typedef {{ data: Uint8Array, owner: string, secret: string, state: State }} Opened A notice, with the secret of its epoch.
 * @typedef {"removal" | "succession" | "dispute" | "code"} Hold
 */

/** @type {(key: Uint8Array) => number} */
export const numberOf = (key) => number(key.subarray(0, 4));

/** @type {(state: State, peer: string) => Member | undefined} */
export const entryOf = ({ members }, peer) => members.find((member) => member.peer === peer);

/**
 * Merges the forks into a roster. Returns that, the forks that add something, and why the page must not write.
 * @param {Opened} present
 * @param {Opened[]} all
 * @param {import("./lineage.js").Lineage} lineage
 * @returns {{ roster: State, forks: Opened[], hold?: Hold }}
 */
export function review({ owner, secret, state }, all, lineage) {
  const { heads } = lineage, unseen = new Set(heads), roster = structuredClone(state);
  const forks = all.filter((fork) => {
    // No owner would take this fork: it is of the other side of a dispute over the code.
    if (lineage.recoveryBefore(fork.owner) < 0) return false;
    const before = gistOf(roster), isRival = unseen.delete(fork.owner) && fork.owner !== owner;
    if (fork.owner === owner) merge(roster, fork.state);
    else mergeRemovals(roster, fork.state, lineage.recoveryBefore(fork.owner));
    if (isRival) intersect(roster, fork.state);
    mergeKeys(roster, secret, fork);
    return isRival || gistOf(roster) !== before;
  });
  if (lineage.isCodeDisputed) return { roster, forks, hold: "code" };
  if (heads.length !== 1) return { roster, forks, hold: "dispute" };
  if (heads[0] !== owner) return { roster, forks, hold: "succession" };
  return { roster, forks, hold: roster.members.some((member) => isExposed(member, state)) ? "removal" : undefined };
}

/**
 * What a state says, without its times.
 * @type {(state: State) => string}
 */
const gistOf = ({ members, invitations, past }) => JSON.stringify([
  members.map(({ peer, seal, name, isOwner, isRemoved }) => [peer, seal, name, isOwner, isRemoved]),
  invitations.map(({ name, isClosed, isOnce, isEphemeral }) => [name, isClosed, isOnce && !isClosed, isEphemeral && !isClosed]),
  past,
]);

/**
 * Whether a member is removed, and can open the notice of a state all the same.
 * @type {(member: Member, state: State) => boolean}
 */
const isExposed = ({ peer, via, isRemoved }, state) => isRemoved
  && (entryOf(state, peer)?.isRemoved === false || state.invitations.some(({ key, isClosed }) => !isClosed && numberOf(key) === via));

/**
 * Whether an entry is a removal, and the other one is no later return by another invitation.
 * @type {(entry: Member, other: Member) => boolean}
 */
const removes = (entry, other) => entry.isRemoved && !other.isRemoved && (entry.via === other.via || entry.changed >= other.changed);

/** @type {(entry: { changed: bigint }, time: bigint) => bigint} */
const behind = ({ changed }, time) => (time > changed ? time : changed + 1n);

/** @type {(member: Member, time: bigint) => void} */
function remove(member, time) {
  if (!member.isRemoved) Object.assign(member, { isRemoved: true, changed: behind(member, time) });
}

/**
 * Takes over what a fork under the same owners' key has changed.
 * @type {(roster: State, fork: State) => void}
 */
function merge(roster, fork) {
  const { members, invitations, forgotten } = roster;
  for (const other of fork.members) {
    const member = entryOf(roster, other.peer);
    const isUsed = (/** @type {{ key: Uint8Array }} */ { key }) => numberOf(key) === other.via;
    // An invitation that this roster has dropped was closed before the fork listed the member.
    const isDropped = !invitations.some(isUsed) && fork.invitations.some((used) => isUsed(used) && used.changed <= forgotten);
    if (member) mergeMember(member, other);
    else if (other.changed > forgotten && (other.isRemoved || !isDropped)) members.push({ ...other });
  }
  for (const other of fork.invitations) {
    if (other.changed > forgotten && !invitations.some(({ key }) => equal(key, other.key))) invitations.push({ ...other });
  }
  mergeInvitations(roster, fork);
  // One owner listed a peer by an invitation that another one had closed before.
  roster.members = members.filter((member) => member.isRemoved
    || !invitations.some(({ key, isClosed, changed }) => isClosed && numberOf(key) === member.via && changed < member.changed));
}

/** @type {(member: Member, other: Member) => void} */
function mergeMember(member, other) {
  const { name, named } = other.named > member.named || (other.named === member.named && other.name > member.name) ? other : member;
  if (removes(other, member) || removes(member, other)) {
    remove(member, other.changed);
    member.isOwner ||= other.isOwner;
  } else if (!member.isRemoved && member.via === other.via) {
    if (other.changed < member.changed) member.changed = other.changed;
  } else if (member.changed < other.changed) {
    Object.assign(member, other, { isOwner: other.isOwner || (member.isOwner && member.isRemoved === other.isRemoved) });
  }
  Object.assign(member, { name, named });
}

/**
 * Takes over only the removals of a fork, which a thief may have made. `recovery`: the number of the last one before it.
 * @type {(roster: State, fork: State, recovery: number) => void}
 */
function mergeRemovals(roster, fork, recovery) {
  const removed = fork.members.filter(({ isRemoved }) => isRemoved);
  const thefts = removed.filter(({ peer, isOwner }) => isOwner && (entryOf(roster, peer)?.pardoned ?? 0) > recovery);
  for (const other of removed.filter(({ changed }) => thefts.every((theft) => changed < theft.changed))) {
    const member = entryOf(roster, other.peer);
    if (member && member.pardoned <= recovery && removes(other, member)) remove(member, other.changed);
    if (!member && other.changed > roster.forgotten) roster.members.push({ ...other, isOwner: false });
  }
  if (!thefts.length) mergeInvitations(roster, fork);
}

/** @type {(roster: State, fork: State) => void} */
function mergeInvitations(roster, fork) {
  for (const invited of roster.invitations) {
    const other = fork.invitations.find(({ key }) => equal(key, invited.key));
    if (!other || invited.isClosed) continue;
    invited.isOnce ||= other.isOnce;
    invited.isEphemeral ||= other.isEphemeral;
    if (other.isClosed) Object.assign(invited, { isClosed: true, changed: behind(invited, other.changed) });
    invited.name ||= other.name;
  }
}

/**
 * Removes the members that a rival does not list with the same key, and the owners that are none there.
 * @type {(roster: State, rival: State) => void}
 */
function intersect(roster, rival) {
  for (const member of roster.members) {
    const other = entryOf(rival, member.peer);
    if (!other || other.isRemoved || other.seal !== member.seal || (member.isOwner && !other.isOwner)) remove(member, 0n);
  }
}

/** @type {(roster: State, present: string, fork: Opened) => void} */
function mergeKeys({ past }, present, { secret, state }) {
  const isKnown = (/** @type {string} */ key) => key === present || past.includes(key);
  const keys = [secret, ...state.past].slice(0, limits.FORK_EPOCHS);
  // A full list has dropped the oldest keys, which are those behind a common one.
  const count = past.length < limits.PRIVATE_EPOCHS ? keys.length : Math.max(0, keys.findIndex(isKnown));
  past.unshift(...keys.slice(0, count).filter((key) => !isKnown(key)));
}
