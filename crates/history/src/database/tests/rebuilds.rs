//! Damage costs only what is damaged.

use super::*;

const PAGE: usize = limits::PAGE_BYTES as usize;
const MESSAGES: usize = 40;

/// Every tenth message takes several pages.
fn filled(dir: &TestDir) -> Database {
    let mut database = open_with(dir, DiskKeep { age: Some(Duration::MAX), ..DiskKeep::default() }).0;
    let message = |number| message(0, number, if number % 10 == 0 { 9000 } else { 700 });
    database.put(&den(), (0..MESSAGES as u32).flat_map(|number| with_run(0, message(number))));
    database.put(&den(), [Write::Retain(value(1, message(1)))]);
    database
}

fn rebuild(dir: &TestDir) -> io::Result<()> {
    Database::rebuild(&dir.0, Some(&|_| Some((den(), peer(0)))), &FaultList::default())
}

#[test]
fn any_page_costs_only_its_own_rows_and_the_file_is_kept() {
    let (dir, mut lost_values) = (TestDir::new(), 0);
    drop(filled(&dir));
    let [(_, good)] = contents(&dir).try_into().expect("one file");
    for (page, fill) in (0..good.len() / PAGE).zip([0, 13, 0xff].into_iter().cycle()) {
        let (dir, mut bytes) = (TestDir::new(), good.clone());
        let harmed = &mut bytes[page * PAGE..][..PAGE];
        let rows =
            harmed.windows(6).filter(|text| text == b"secret").count().max(usize::from(harmed[9] == b' '));
        harmed.fill(fill);
        fs::write(dir.0.join(file::NAME), &bytes).expect("it writes");
        rebuild(&dir).expect("it is rebuilt");
        assert!(contents(&dir)[1..] == [(dir.0.join("history.db.damaged"), bytes)]);
        let (mut database, opened) = open(&dir);
        let (kept, room) = (database.all(&den()), &opened.rooms[0]);
        assert!(
            kept.len() >= MESSAGES - rows && room.extent.reach.messages == kept.len(),
            "page {page}: {}",
            kept.len()
        );
        assert!(
            kept.iter().all(|entry| room.runs[0].received_messages.missing(entry.span()) == 0),
            "page {page}"
        );
        assert_eq!((opened.age, fault_kinds(&database)), (Duration::MAX, vec![Kind::Damaged]));
        lost_values += 1 - room.retained.len();
        database.put(&den(), with_run(0, message(0, 99, 100)).into_iter().chain([Write::Forget]));
        database.tidy_all(0, None);
    }
    assert_eq!(lost_values, 1);
}

#[test]
fn a_rebuild_takes_the_log_brings_back_nothing_deleted_and_may_be_cut() {
    let dir = TestDir::new();
    let mut database = filled(&dir);
    database.file.empty_wal();
    database.change(|writer| writer.evict(10)).expect("it evicts");
    database.put(&den(), with_run(0, message(0, 99, 100)));
    let (before, trace) = (database.all(&den()), database.close());
    rebuild(&dir).expect("it is rebuilt");
    for (from, to) in [("history.db", "history.db.part"), ("history.db-wal.damaged", "history.db-wal")] {
        fs::rename(dir.0.join(from), dir.0.join(to)).expect("it moves");
    }
    let mut database = open(&dir).0;
    assert!(database.resume(trace) && before.len() == MESSAGES - 9 && database.all(&den()) == before);
}

#[test]
fn a_foreign_or_later_file_is_not_rebuilt() {
    let dir = TestDir::new();
    drop(filled(&dir));
    let [(path, mut later)] = contents(&dir).try_into().expect("one file");
    later[63] = file::VERSION as u8 + 1;
    for bytes in [later, b"ls -l\r\n".repeat(9000)] {
        fs::write(&path, &bytes).expect("it writes");
        assert!(rebuild(&dir).is_err() && contents(&dir) == [(path.clone(), bytes)]);
    }
}

/// Returns a log in which some authors take random turns, and begin new runs now and then.
fn drawn_log(rng: &mut fastrand::Rng, authors: u32, count: u32) -> (Vec<Entry>, Vec<Write>) {
    let mut runs = Vec::<Run>::new();
    let mut entries = Vec::new();
    let restart_rate = rng.u32(2..40);
    for nth in 0..count {
        let author = rng.u32(..authors).min(rng.u32(..authors));
        let mut entry = Entry { offset: Some((nth.into(), Origin::Earlier)), ..message(author, nth, 400) };
        if rng.bool() {
            entry = value(0, entry);
        }
        if rng.u32(..restart_rate) == 0 || runs.iter().all(|run| run.author != peer(author)) {
            runs.push(Run::new(peer(author), entry.time.bits(), 0));
        }
        let run = runs.iter_mut().rfind(|run| run.author == peer(author)).expect("it has begun");
        entry.place = run.place();
        entry.arrived = DAY + Steady::from(nth);
        run.add(&entry, nth.into());
        run.next_number += 1;
        run.time = entry.time;
        run.end_offset = u64::from(nth) + 1;
        entries.push(entry);
    }
    let mut writes = Vec::from_iter(entries.iter().cloned().map(Write::Add));
    writes.extend(runs.into_iter().map(|run| Write::Run(run.into())));
    writes.push(Write::Counts { length: count.into(), changes: count.into(), state: Vec::new() });
    (entries, writes)
}

/// Returns each author's messages in the order of their offsets.
fn by_author(mut entries: Vec<Entry>) -> Vec<(u64, Timestamp)> {
    entries.sort_by_key(|entry| (entry.author(), entry.offsets().start));
    entries.iter().map(|entry| (entry.author(), entry.time)).collect()
}

#[test]
fn exactly_the_lost_messages_are_wanted_and_they_return_in_their_authors_order() {
    for seed in 0..warren_base::testing::effort(12, 300) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let dir = TestDir::new();
        let (entries, writes) = drawn_log(&mut rng, [1, 2, 5, 40][seed as usize % 4], 150);
        let mut database =
            open_with(&dir, DiskKeep { age: Some(Duration::from_secs(1)), ..DiskKeep::default() }).0;
        database.put(&den(), writes);
        let expired_count = rng.usize(..40);
        database.tidy_all(DAY + 1000 + expired_count as Steady, None);
        let kept = &entries[expired_count..];
        assert_eq!(database.all(&den()).len(), kept.len());
        drop(database);

        let [(path, mut bytes)] = contents(&dir).try_into().expect("one file");
        let damage_rate = rng.u8(1..6);
        for page in bytes.chunks_mut(PAGE) {
            if page.windows(6).any(|text| text == b"secret") && rng.u8(..damage_rate) == 0 {
                page.fill(0);
            }
        }
        fs::write(path, bytes).expect("it writes");
        rebuild(&dir).expect("it is rebuilt");
        let mut database = open(&dir).0;
        let left = database.all(&den());
        database.search_for_losses(&den()).expect("it searches");

        let mut ids = Vec::from_iter(entries.iter().map(Entry::run));
        ids.sort_unstable();
        ids.dedup();
        let query = Query::Runs(ids);
        let wants = database.ask(&query).lost;
        let is_wanted = |entry: &Entry| {
            let has_number =
                |want: &&Want| want.run == entry.run() && want.numbers.contains(&entry.place.number);
            wants.iter().filter(has_number).any(|want| entry.is_chat() || !want.only_chat)
        };
        for entry in kept {
            assert_eq!(is_wanted(entry), left.iter().all(|other| other.id != entry.id), "seed {seed}");
        }
        // Neighbours send the messages in any order, and even those that have expired.
        let mut sent = entries.clone();
        rng.shuffle(&mut sent);
        database.put(&den(), sent.into_iter().map(|entry| Write::Repair(Entry { offset: None, ..entry })));
        let repaired = database.all(&den());
        let mut offsets = Vec::from_iter(repaired.iter().map(|entry| entry.offsets().start));
        offsets.sort_unstable();
        assert!(offsets.is_sorted_by(|one, next| one < next), "seed {seed}");
        assert_eq!(by_author(repaired), by_author(kept.to_vec()), "seed {seed}");
        assert!(database.ask(&query).lost.is_empty(), "seed {seed}");
    }
}
