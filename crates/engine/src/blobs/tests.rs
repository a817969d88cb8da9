//! Tests of the parts that need no node. `tests/it/bodies.rs` has the others.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use libp2p::identity::Keypair;
use proptest::prelude::*;
use smol::future::{block_on, zip};
use warren_base::testing::duplex;
use warren_model::{Content, Data, Pass, Timestamp, envelope, large::Large};
use warren_rooms::Claim;

use super::{
    cache::{Need, NoSpace, State},
    fuzzing::{draft_of, pieces},
    wire::Window,
    *,
};
use crate::{api::Pieces, limits::PAYLOAD_PIECE_BYTES};

const KB: usize = 1024;

/// A cache with a budget of 1000 kB, in virtual time. Each large payload has come a minute after the one
/// before.
struct Story {
    cache: Cache,
    now: Instant,
    count: u64,
}

impl Story {
    fn new() -> Self {
        Story {
            cache: Cache { entries: Vec::new(), budget: 1000 * KB, withheld_bytes: 0, is_disk_short: false },
            now: Instant::now(),
            count: 0,
        }
    }

    /// A reference arrives. A current one has the subject `count`.
    fn hear(&mut self, room: &str, author: u64, kb: usize, rank: Rank) -> usize {
        (self.now, self.count) = (self.now + Duration::from_secs(61), self.count + 1);
        let id =
            PayloadId { size: kb * KB, hash: warren_gossip::internal::message_id(&self.count.to_be_bytes()) };
        let at = self.cache.find_or_insert(&room.parse().expect("a room"), id, author, self.now);
        let entry = &mut self.cache.entries[at];
        entry.time = Timestamp::from_ms(self.count);
        let claim = entry.assumed_claim(self.count as i64);
        entry.expiry = Expiry::Claimed(claim);
        match rank {
            Rank::Retained => entry.claims.push(Claim { subject: self.count, ..claim }),
            rank => entry.base_rank = rank,
        }
        at
    }

    fn take(&mut self, at: usize, need: Need) -> Result<Vec<usize>, NoSpace> {
        let victims = self.cache.victims(at, need, self.now)?;
        victims.iter().for_each(|victim| self.cache.entries[*victim].state = State::Absent);
        self.cache.entries[at].state = State::Complete;
        Ok(victims)
    }

    fn keep(&mut self, author: u64, kb: usize, rank: Rank) -> Result<Vec<usize>, NoSpace> {
        let at = self.hear("den", author, kb, rank);
        self.take(at, Need::Keeping)
    }
}

#[test]
fn payloads_make_way_in_the_order_of_arrival_whatever_their_stamps() {
    let mut story = Story::new();
    for _ in 0..3 {
        story.keep(4, 300, Rank::Transient).expect("there is room");
    }
    story.cache.entries[0].time = Timestamp::END;
    let from_1970 = story.hear("den", 4, 300, Rank::Transient);
    story.cache.entries[from_1970].time = Timestamp::default();
    assert_eq!(story.take(from_1970, Need::Keeping), Ok(vec![0]));
}

#[test]
fn an_attachment_is_precious_and_outlasts_the_camera_of_its_author() {
    let mut story = Story::new();
    story.keep(4 | 1, 300, Rank::Transient).expect("there is room");
    for _ in 0..20 {
        story.keep(4, 200, Rank::Transient).expect("there is room");
    }
    let [attachment, .., snapshot] = &story.cache.entries[..] else { panic!("too few") };
    assert!(attachment.is_complete() && attachment.is_important() && !snapshot.is_important());
}

#[test]
fn a_young_payload_is_not_given_up_on_answers_from_before_a_dial() {
    let [one, two, author, other] = [(); 4].map(|()| Keypair::generate_ed25519().public().to_peer_id());
    let round = |is_young| fetching::interleave_dials(vec![one, two], &[author, other], is_young);
    assert_eq!(round(true), [one, two, author, one, two, other, one, two]);
    assert_eq!(round(false), [one, two, author, other]);
}

#[test]
fn a_payload_is_promised_while_the_first_round_asks_for_it() {
    let mut story = Story::new();
    let at = story.hear("den", 1, 100, Rank::Transient);
    let entry = &mut story.cache.entries[at];
    assert!(!entry.is_being_fetched());
    entry.search.is_asking = true;
    assert!(entry.is_being_fetched());
    entry.search.round = 1;
    assert!(!entry.is_being_fetched());
    entry.state = State::Pulling;
    assert!(entry.is_being_fetched());
}

#[test]
fn replaced_values_go_first_and_a_camera_evicts_nothing_that_is_retained() {
    let mut story = Story::new();
    for (kb, rank) in
        [(400, Rank::Retained), (200, Rank::Transient), (200, Rank::Spare), (200, Rank::Retained)]
    {
        assert_eq!(story.keep(1, kb, rank), Ok(vec![]));
    }
    assert_eq!(story.keep(2, 200, Rank::Transient), Ok(vec![2]));
    for _ in 0..1000 {
        story.keep(1, 200, Rank::Transient).expect("there is room");
    }
    let held = |rank| story.cache.entries.iter().filter(|e| e.is_complete() && e.rank() == rank).count();
    assert_eq!((held(Rank::Retained), held(Rank::Transient)), (2, 2));
    assert!(story.cache.entries.len() <= 125, "references without a body are forgotten");
    assert_eq!(
        story.keep(1, 401, Rank::Transient),
        Err(NoSpace { available_bytes: 400 * KB, is_temporary: false })
    );
    assert_eq!(
        story.keep(1, 501, Rank::Retained),
        Err(NoSpace { available_bytes: 500 * KB, is_temporary: false })
    );
}

#[test]
fn a_flooder_evicts_only_its_own_payloads_however_small() {
    for rank in [Rank::Transient, Rank::Retained] {
        let mut story = Story::new();
        story.keep(1, 300, rank).expect("there is room");
        (0..500).for_each(|_| drop(story.keep(2, 1, rank)));
        assert!(story.cache.entries[0].is_complete());
        story.keep(3, 100, rank).expect("the flooder makes way");
        assert!(story.cache.entries[0].is_complete());
    }
}

#[test]
fn retained_values_of_one_room_do_not_keep_out_the_clients_of_another() {
    let mut story = Story::new();
    (0..10).for_each(|author| drop(story.keep(author, 100, Rank::Retained)));
    let at = story.hear("attic", 20, 100, Rank::Transient);
    assert!(story.take(at, Need::Keeping).is_err());
    assert_eq!(story.take(at, Need::Reading), Ok(vec![0]));
}

#[test]
fn a_publisher_replaces_its_value_and_is_refused_a_further_one() {
    let mut story = Story::new();
    (0..2).for_each(|_| drop(story.keep(1, 500, Rank::Retained)));
    let at = story.hear("den", 1, 500, Rank::Spare);
    assert_eq!(story.take(at, Need::Publishing(9)), Err(NoSpace { available_bytes: 0, is_temporary: false }));
    assert_eq!(story.take(at, Need::Publishing(2)), Ok(vec![1]));
}

#[test]
fn nothing_evicts_a_value_that_this_node_has_retained_and_a_publisher_evicts_none_of_its_room() {
    let mut story = Story::new();
    for _ in 0..2 {
        story.keep(1, 500, Rank::Retained).expect("there is room");
    }
    let at = story.hear("den", 2, 100, Rank::Spare);
    assert!(story.take(at, Need::Publishing(9)).is_err());
    for entry in &mut story.cache.entries[..2] {
        entry.own_subjects = vec![entry.claims[0].subject];
    }
    let at = story.hear("den", 2, 100, Rank::Retained);
    assert!(story.take(at, Need::Keeping).is_err() && story.take(at, Need::Reading).is_err());
    assert_eq!(story.take(at, Need::Publishing(2)), Ok(vec![1]));
}

#[test]
fn a_payload_that_a_client_still_has_stays_and_counts() {
    let mut story = Story::new();
    story.keep(1, 500, Rank::Retained).and(story.keep(1, 500, Rank::Transient)).expect("there is room");
    let client = Arc::new(pieces(vec![1]));
    story.cache.entries[1].memory = Some(client.clone());
    let at = story.hear("den", 1, 500, Rank::Transient);
    assert_eq!(story.take(at, Need::Reading), Err(NoSpace { available_bytes: 0, is_temporary: true }));
    drop(client);
    assert_eq!(story.take(at, Need::Reading), Ok(vec![1]));
}

#[test]
fn an_earlier_value_does_not_evict_a_later_one_unless_a_client_wants_it() {
    let mut story = Story::new();
    let earlier = story.hear("den", 1, 500, Rank::Transient);
    (0..2).for_each(|_| drop(story.keep(1, 500, Rank::Transient)));
    assert!(story.take(earlier, Need::Keeping).is_err());
    assert_eq!(story.take(earlier, Need::Reading), Ok(vec![1]));
}

#[test]
fn a_liar_costs_one_piece_and_the_next_holder_sends_the_rest() {
    let bytes: Vec<u8> = (0..5 * PAYLOAD_PIECE_BYTES + 7).map(|at| (at / 251) as u8).collect();
    let (honest, mut liar) = (Arc::new(pieces(bytes.clone())), pieces(bytes.clone()));
    liar.bytes[3 * PAYLOAD_PIECE_BYTES + 9] ^= 1;
    let mut draft = draft_of(&honest);
    let mut fetch = |holder: &Arc<Pieces>| {
        let ((mut asking, mut serving), holder, draft) = (duplex(), Arc::downgrade(holder), &mut draft);
        let pull =
            async move { wire::pull(&mut asking, draft).await.map_err(|e| (e.kind(), draft.piece_count)) };
        block_on(zip(pull, async move { wire::serve(&mut serving, &holder).await.unwrap_or(false) }))
    };
    assert_eq!(fetch(&Arc::new(liar)), (Err((io::ErrorKind::InvalidData, 3)), false));
    assert_eq!(fetch(&honest), (Ok(()), true));
    assert!(draft.pieces.bytes == bytes);
    assert!(Pieces::new(honest.id, honest.hashes.clone()).is_some());
    assert!(Pieces::new(honest.id, vec![0; honest.hashes.len()]).is_none());
}

#[test]
fn no_payload_is_named_to_a_peer_without_the_proof() {
    let ((mut asking, mut stranger), topic) = (duplex(), "den".parse().expect("a room"));
    let pass = Pass::new(b"mine".into(), |proof| proof == b"right");
    let ask = async move { wire::ask(&mut asking, &topic, &pass, b"the body").await.map_err(|e| e.kind()) };
    let answer = async {
        wire::receive(&mut stranger).await?;
        wire::send(&mut stranger, b"wrong").await?;
        wire::receive(&mut stranger).await
    };
    let (asked, heard) = block_on(zip(ask, answer));
    assert!(asked == Err(io::ErrorKind::PermissionDenied) && heard.is_err());
    assert!(
        block_on(wire::receive(&mut warren_net::internal::fuzzing::script(&[0, 3, 1]))).is_err(),
        "a cut message"
    );
}

/// In virtual time, on a line with one queue.
#[test]
fn the_window_fills_a_line_and_not_its_queue() {
    for (mbit, round_trip_ms) in [(4, 30), (10, 10), (10, 150), (50, 40)] {
        let piece = Duration::from_micros(PAYLOAD_PIECE_BYTES as u64 * 8 / mbit);
        let (start, round_trip) = (Instant::now(), Duration::from_millis(round_trip_ms));
        let (mut window, mut arrivals) = (Window::default(), VecDeque::new());
        let (mut now, mut free, mut longest) = (start, start, Duration::ZERO);
        for _ in 0..1000 {
            while window.has_capacity() {
                window.on_asked(now);
                free = free.max(now) + piece;
                longest = longest.max(free - now);
                arrivals.push_back(free + round_trip);
            }
            now = arrivals.pop_front().expect("one is under way");
            window.on_piece(now);
        }
        let case = format!("{mbit} Mbit/s, {round_trip_ms} ms: {longest:?} in the queue, {:?}", now - start);
        assert!(longest <= Duration::from_millis(100) && now - start < piece * 1250, "{case}");
    }
}

#[test]
fn a_reference_travels_beside_empty_bytes_and_no_value_passes_for_one() {
    let (media_type, name) = ("image/png".into(), "größe.png".into());
    let large = Large { size: 70_000, hash: [7; 32], media_type, name, key: Some([9; 32]) };
    let (room, nick) = ("den".parse().expect("a room"), "ada".parse().expect("a nickname"));
    let travel = |data: &Data| {
        let payload = envelope::Body::Said(Content::Data(data.clone()));
        let sealed =
            envelope::seal(&Keypair::generate_ed25519(), &room, &nick, Timestamp::from_ms(1), &payload);
        let sealed = sealed.expect("it signs");
        assert_eq!(envelope::open(&sealed).expect("it opens").body, payload);
        sealed
    };
    for (subject, is_retained) in [("cam", true), ("cam", false), ("$batch", false)] {
        let mut data = Data::new(subject.parse().expect("a subject"), large.to_bytes(), is_retained);
        data.series = vec![0, 0, 0, 1, 0, 0, 0, 2, 1];
        assert!(data.large() == Some(large.clone()) && !data.is_batch() && data.values().count() == 1);
        let sealed = travel(&data);
        let has = |part: &[u8]| sealed.windows(part.len()).any(|window| window == part);
        assert!(!has(&data.bytes[..16]), "the mark stays in this process");
        assert_eq!(
            has(b"\x4a\x06$batch"),
            !is_retained,
            "the subject that a build without large payloads reads"
        );
        data.bytes = large.encode();
        travel(&data);
        assert!(data.large().is_none());
    }
}

proptest! {
    #[test]
    fn any_bytes_of_a_peer_are_harmless(bytes in proptest::collection::vec(prop_oneof![0..4_u8, any::<u8>()], 0..200)) {
        fuzzing::peer(&bytes);
    }
}
