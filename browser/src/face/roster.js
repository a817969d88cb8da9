// The answer to `members`: a private room's roster, with what this page has seen of each device.
import { hasLapsed } from "../rooms/access.js";
import { isNick, shownMs } from "../rooms/envelope.js";
import { KEEPER, MEMBER, OWNER } from "../rooms/invitation.js";
import { refuseUnless } from "../tasks.js";

/**
 * @typedef {import("../../../src/app/frontend/web/page/backend.js").Fields} Fields
 * @typedef {import("../rooms/forks.js").State} State
 * @typedef {import("../rooms/forks.js").Member} Member
 * @typedef {{ owners: Member[], recovery: number }} Ownership
 */

/** Characters at the end of a peer ID by which people tell devices apart. */
const PEER_ID_END = 6;
const ROLES = { [MEMBER]: "member", [OWNER]: "owner", [KEEPER]: "keeper" };

/**
 * The fields for a name that an owner gave, if it is one: crates/model/src/roster_name.rs.
 * @type {(name: string) => Fields}
 */
const naming = (name) => (isNick(name) && /^[^\s/@:]+(\/[^\s/@:]+)?$/.test(name) ? { name, person: name.split("/")[0] } : {});

/**
 * The event for a change of owners, if there is one: crates/engine/src/api/roster.rs.
 * @type {(room: string, before: Ownership, after: Ownership) => Fields | undefined}
 */
export function ownersChanged(room, before, after) {
  const [added, removed] = [[after, before], [before, after]]
    .map(([one, other]) => one.owners.filter(({ peer }) => other.owners.every((owner) => owner.peer !== peer)));
  const recovered = after.recovery > 0 && after.recovery !== before.recovery;
  if (!recovered && !added.length && !removed.length) return undefined;
  const message = [
    recovered ? `'${room}' was recovered with its recovery code` : `the owners of '${room}' have changed`,
    ...added.map((owner) => label(owner) + " is an owner now"),
    ...removed.map((owner) => label(owner) + " is no longer an owner"),
  ].join("; ");
  return { event: "owners_changed", room, added: added.map(({ peer }) => peer), removed: removed.map(({ peer }) => peer), recovered, message };
}

/** @type {(member: Member) => string} */
const label = ({ peer, name }) => (naming(name).name ? `${name} (…${peer.slice(-PEER_ID_END)})` : `the device …${peer.slice(-PEER_ID_END)}`);

/** @type {(room: import("../rooms/room.js").Room, own: string) => Fields} */
export function rosterOf(room, own) {
  const { name, access, log } = room, online = room.members();
  refuseUnless(access, "private", `'${name}' is public, and has no roster`);
  refuseUnless(access.roster, "closed", `the room '${name}' is not open`);
  /** @type {State} */
  const { members, invitations, code } = access.roster;
  const said = new Map(log.entries.map(({ author, nick, time, lead }) => [author, { nick, heard: shownMs(time, lead) }]));
  /** @type {(isRemoved: boolean) => Fields[]} */
  const devices = (isRemoved) => [...members, ...access.newcomers].filter((member) => member.isRemoved === isRemoved)
    .sort((a, b) => Number(!a.name) - Number(!b.name) || a.name.localeCompare(b.name))
    .map(({ peer, name, isOwner }) => {
      const { nick, heard } = room.lastHeard(peer) ?? said.get(peer) ?? {}, local = peer === own;
      const role = isOwner ? "owner" : "member";
      return { peerId: peer, ...naming(name), nick, role, local, online: local || online.has(peer), lastSeenMs: heard };
    });
  return {
    room: name,
    hasRecoveryCode: Boolean(access.lineage.code),
    recoveryKey: code || undefined,
    recoveryKeyUnverified: code !== "" && (code !== access.lineage.claimedSeal || access.lineage.hasForeignCode),
    trouble: room.whyHeld,
    devices: [...devices(false), ...room.keepers.map((peerId) => ({ peerId, role: "keeper", online: true }))],
    removed: devices(true),
    invitations: invitations.filter((invited) => !invited.isClosed && !hasLapsed(invited, Date.now()))
      .map(({ role, name, expires, isOnce }) =>
        ({ role: ROLES[role], name: naming(name).name, expiresMs: expires * 1000 || undefined, ...(isOnce && { once: true }) })),
  };
}
