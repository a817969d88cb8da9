// The answer to `members`: a private room's roster, with what this page has seen of each device.
import { isNick, shownMs } from "../rooms/envelope.js";
import { KEEPER, MEMBER, OWNER } from "../rooms/invitation.js";
import { refuseUnless } from "../tasks.js";

/**
 * @typedef {import("../../../src/app/frontend/web/page/backend.js").Fields} Fields
 * @typedef {import("../rooms/forks.js").State} State
 */

const ROLES = { [MEMBER]: "member", [OWNER]: "owner", [KEEPER]: "keeper" };

/**
 * The fields for a name that an owner gave, if it is one: src/base/model/roster_name.rs.
 * @type {(name: string) => Fields}
 */
const naming = (name) => (isNick(name) && /^[^\s/@:]+(\/[^\s/@:]+)?$/.test(name) ? { name, person: name.split("/")[0] } : {});

/** @type {(room: import("../rooms/room.js").Room, own: string) => Fields} */
export function rosterOf(room, own) {
  const { name, access, log } = room, online = room.members();
  refuseUnless(access, "private", `'${name}' is public, and has no roster`);
  refuseUnless(access.roster, "closed", `the room '${name}' is not open`);
  /** @type {{ members: State["members"], invitations: Fields[] }} */
  const { members, invitations } = access.roster;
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
    trouble: room.whyHeld,
    devices: [...devices(false), ...room.keepers.map((peerId) => ({ peerId, role: "keeper", online: true }))],
    removed: devices(true),
    invitations: invitations.filter(({ isClosed }) => !isClosed)
      .map(({ role, name, expires, isOnce }) =>
        ({ role: ROLES[role], name: naming(name).name, expiresMs: expires * 1000 || undefined, ...(isOnce && { once: true }) })),
  };
}
