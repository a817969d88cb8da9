//! What a thief with the owners' key can send to a member: any state and any lineage. Whatever they are, the recovery code
//! regains the room, and no key but those of the devices that stay has a box.

pub mod file;

use prost::Message as _;
use warren_model::{Timestamp, derivation::signer, recovery_code::RecoveryCode, roster_name::RosterName};

pub use crate::abridging::fuzzing as abridging;
use crate::{
    Access, Identity,
    access::NoticeBundle,
    keys::{CodeKeys, PartyKeys, public},
    lineage::Lineage,
    notice::{Draft, InvitationEntry, Member, State},
};

const ROOM: [u8; 16] = [1; 16];
const OWNERS_KEY: [u8; 32] = [2; 32];
const TIME: Timestamp = Timestamp::from_ms(1_800_000_000_000);

#[derive(prost::Message)]
struct Input {
    #[prost(message, required, tag = "1")]
    state: State,
    #[prost(bytes = "vec", tag = "2")]
    lineage: Vec<u8>,
    #[prost(uint32, tag = "3")]
    epoch: u32,
    #[prost(fixed64, tag = "4")]
    time: u64,
}

pub fn theft(input: &[u8]) -> bool {
    let Ok(input) = Input::decode(input) else { return false };
    let is_taken = recover_from(input);
    assert!(is_taken.is_some(), "the code does not regain the room");
    is_taken == Some(true)
}

/// Returns whether the member has taken the thief's notice. `None`: the recovery fails.
fn recover_from(Input { state, lineage: offered, epoch, time }: Input) -> Option<bool> {
    let (own, thief, code) = (identity(3)?, identity(4)?, CodeKeys::new(&code()).ok()?);
    let mut access = Access::open(&notice(first_state()?, 1, TIME)?, &own, None).ok()?;
    access.restore(lineage()?, &[], &own);
    let stolen = notice(state, epoch, Timestamp::from_bits(time))?;
    let is_taken = access
        .receive(NoticeBundle { notice: &stolen, lineage: &offered, ..NoticeBundle::default() }, &own)
        .is_ok();

    let mut amendment = access.amend(&own, TIME, &|_| None).ok()?;
    amendment.recover(&code, [&[], &[]]).ok()?;
    access.listed().iter().for_each(|peer| amendment.remove(peer));
    let issued = amendment.issue().ok()??;
    let news = NoticeBundle { notice: &issued.notice, lineage: &issued.lineage, ..NoticeBundle::default() };
    assert!(access.receive(news, &own).is_ok() && access.may_amend(&own.peer) && access.hold().is_none());
    assert!(Access::open(&issued.notice, &thief, None).is_err());
    Some(is_taken)
}

pub fn thefts() -> Vec<Vec<u8>> {
    let inputs = inputs().unwrap_or_default();
    assert!(!inputs.is_empty());
    inputs
}

fn inputs() -> Option<Vec<Vec<u8>>> {
    let lineage = lineage()?.encode_to_vec();
    let mut hidden = first_state()?;
    let thief = member(&identity(4)?)?;
    hidden.code_key.clone_from(&thief.seal_key);
    hidden.invitations.push(InvitationEntry {
        signing_key: vec![5; 32],
        seal_key: thief.seal_key.clone(),
        name: "ada".into(),
        ..InvitationEntry::default()
    });
    hidden
        .members
        .extend([Member { peer: vec![9], ..thief.clone() }, Member { changed_at: u64::MAX, ..thief }]);
    let input = |(state, epoch, time)| Input { state, lineage: lineage.clone(), epoch, time }.encode_to_vec();
    Some([(first_state()?, 2, TIME.bits()), (hidden, u32::MAX, u64::MAX)].map(input).into())
}

/// A recovery code or a roster name reads back from its text.
pub fn word(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let code = text.parse::<RecoveryCode>().map(|code| assert_eq!(code.to_string().parse(), Ok(code)));
    let name = text.parse::<RosterName>().map(|name| assert_eq!(name.to_string().parse(), Ok(name)));
    code.is_ok() || name.is_ok()
}

pub fn words() -> Vec<Vec<u8>> {
    vec![code().to_string().into(), "ada/phone".into()]
}

fn code() -> RecoveryCode {
    RecoveryCode { room: ROOM, seed: [6; 16].into() }
}

fn identity(secret: u8) -> Option<Identity> {
    let key = signer([secret; 32]).ok()?;
    Some(Identity { peer: key.public().to_peer_id(), key })
}

fn member(own: &Identity) -> Option<Member> {
    let seal_key = PartyKeys::of_member(own, &ROOM).ok()?.seal_key().into();
    Some(Member {
        peer: own.peer.to_bytes(),
        seal_key,
        is_owner: true,
        changed_at: TIME.bits(),
        ..Member::default()
    })
}

fn first_state() -> Option<State> {
    Some(State { members: vec![member(&identity(3)?)?, member(&identity(4)?)?], ..State::default() })
}

fn lineage() -> Option<Lineage> {
    let key = signer(OWNERS_KEY).ok()?;
    let mut lineage = Lineage::new(&public(&key).ok()?);
    lineage.set_code(&ROOM, &key, &CodeKeys::new(&code()).ok()?).ok()?;
    Some(lineage)
}

fn notice(state: State, epoch: u32, time: Timestamp) -> Option<Vec<u8>> {
    Draft { room: &ROOM, epoch, time, secret: &[epoch as u8; 32], owners_secret: &OWNERS_KEY, state }
        .issue()
        .ok()
}
