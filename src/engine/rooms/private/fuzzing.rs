//! What a thief with the owners' key can send to a member: any state and any lineage. Whatever they are, the recovery code
//! regains the room, and no key but those of the devices that stay has a box.

use prost::Message as _;

use super::{
    Access, Identity,
    access::News,
    keys::{CodeKeys, Party, public, signer},
    lineage::Lineage,
    notice::{Draft, Invited, Member, State},
};
use crate::base::model::{Timestamp, recovery_code::RecoveryCode, roster_name::RosterName};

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

pub(crate) fn theft(input: &[u8]) -> bool {
    let Ok(Input { state, lineage: offered, epoch, time }) = Input::decode(input) else { return false };
    let (own, thief, code) = (identity(3), identity(4), CodeKeys::new(&code()).expect("keys"));
    let mut access = Access::open(&notice(first_state(), 1, TIME), &own, None).expect("a member");
    access.restore(lineage(), &[], &own);
    let stolen = notice(state, epoch, Timestamp::from_bits(time));
    let is_taken =
        access.receive(News { notice: &stolen, lineage: &offered, ..News::default() }, &own).is_ok();

    let mut amendment = access.amend(&own, TIME, &|_| None).expect("a member");
    amendment.recover(&code, &[]).expect("the code");
    access.listed().iter().for_each(|peer| amendment.remove(peer));
    let issued = amendment.issue().expect("signed").expect("a change");
    let news = News { notice: &issued.notice, lineage: &issued.lineage, ..News::default() };
    assert!(access.receive(news, &own).is_ok() && access.may_amend(&own.peer) && access.hold().is_none());
    assert!(Access::open(&issued.notice, &thief, None).is_err());
    is_taken
}

pub(crate) fn thefts() -> Vec<Vec<u8>> {
    let mut hidden = first_state();
    let thief = member(&identity(4));
    hidden.code.clone_from(&thief.seal);
    hidden.invitations.push(Invited {
        sign: vec![5; 32],
        seal: thief.seal.clone(),
        name: "ada".into(),
        ..Invited::default()
    });
    hidden.members.extend([Member { peer: vec![9], ..thief.clone() }, Member { changed: u64::MAX, ..thief }]);
    let input = |(state, epoch, time)| {
        Input { state, lineage: lineage().encode_to_vec(), epoch, time }.encode_to_vec()
    };
    [(first_state(), 2, TIME.bits()), (hidden, u32::MAX, u64::MAX)].map(input).into()
}

/// A recovery code or a roster name reads back from its text.
pub(crate) fn word(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let code = text.parse::<RecoveryCode>().map(|code| assert_eq!(code.to_string().parse(), Ok(code)));
    let name = text.parse::<RosterName>().map(|name| assert_eq!(name.to_string().parse(), Ok(name)));
    code.is_ok() || name.is_ok()
}

pub(crate) fn words() -> Vec<Vec<u8>> {
    vec![code().to_string().into(), "ada/phone".into()]
}

fn code() -> RecoveryCode {
    RecoveryCode { room: ROOM, seed: [6; 16].into() }
}

fn identity(secret: u8) -> Identity {
    let key = signer([secret; 32]).expect("a key");
    Identity { peer: key.public().to_peer_id(), key }
}

fn member(own: &Identity) -> Member {
    let seal = Party::of_member(own, &ROOM).expect("a key").seal_key().into();
    Member { peer: own.peer.to_bytes(), seal, is_owner: true, changed: TIME.bits(), ..Member::default() }
}

fn first_state() -> State {
    State { members: vec![member(&identity(3)), member(&identity(4))], ..State::default() }
}

fn lineage() -> Lineage {
    let key = signer(OWNERS_KEY).expect("a key");
    let mut lineage = Lineage::new(&public(&key).expect("Ed25519"));
    lineage.set_code(&ROOM, &key, &CodeKeys::new(&code()).expect("keys")).expect("the first code");
    lineage
}

fn notice(state: State, epoch: u32, time: Timestamp) -> Vec<u8> {
    Draft { room: &ROOM, epoch, time, secret: &[epoch as u8; 32], owner: &OWNERS_KEY, state }
        .issue()
        .expect("signed")
}
