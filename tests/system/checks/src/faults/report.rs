//! What came of all faults: a table, and the aims that were missed.

use serde::Serialize;
use warren_lab::table::{Table, number};

/// Unit: seconds from the fault until all of a room hear each other again.
const AIM: f64 = 30.0;

/// What a fault did to one room.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Record {
    pub(super) fault: String,
    pub(super) trial: usize,
    pub(super) room: &'static str,
    /// From the fault until each hears all that each other one says. `None`: not within the time that was given.
    /// Unit: seconds.
    pub(super) resumed_s: Option<f64>,
    /// Lines that were to be heard of those whose connection was not touched, and were not.
    pub(super) untouched_lost: usize,
    /// Lines that were to be heard from a moment before the fault to the end, by all of the room.
    pub(super) said: usize,
    pub(super) lost: usize,
    /// Of those, the ones that the speaker's program had taken: the speaker does not know.
    pub(super) taken_lost: usize,
    /// Of the taken ones, those that did not die with their speaker, or of which a surviving hearer reported no gap.
    pub(super) unexplained: usize,
    pub(super) repeated: usize,
    /// How `a` and `b` were connected before and in the end.
    pub(super) path_before: String,
    pub(super) path_after: String,
    /// From the fault until `a` and `b` called their connection direct for the last time, if they did so after the
    /// fault. Unit: seconds.
    pub(super) direct_s: Option<f64>,
    /// What else went wrong.
    pub(super) trouble: Option<String>,
}

/// One room in a line.
pub(super) fn line(record: &Record) -> String {
    let Record { trial, fault, room, path_before, path_after, lost, said, .. } = record;
    let resumed = number(record.resumed_s, 1);
    let why = missed(record).map(|why| format!("; {why}")).unwrap_or_default();
    format!(
        "{trial:>3} {fault} {room}: resumed after {resumed} s, {path_before} -> {path_after}, \
         {lost} of {said} lines lost{why}"
    )
}

/// Prints the table. Returns the aims that were missed.
pub(super) fn print(records: &[Record]) -> Vec<String> {
    let mut table = Table::default();
    for record in records {
        table.add(&[
            ("fault", &record.fault),
            ("room", &record.room),
            ("resumed s", &number(record.resumed_s, 1)),
            ("direct s", &number(record.direct_s, 1)),
            ("before", &record.path_before),
            ("after", &record.path_after),
            ("said", &record.said),
            ("lost", &record.lost),
            ("taken", &record.taken_lost),
            ("untouched", &record.untouched_lost),
            ("twice", &record.repeated),
        ]);
    }
    table.print();
    records.iter().filter_map(missed).collect()
}

/// Why a record is not good enough.
fn missed(record: &Record) -> Option<String> {
    let why = match record {
        Record { trouble: Some(trouble), .. } => trouble.clone(),
        Record { resumed_s: None, .. } => "the conversation did not resume".to_owned(),
        Record { resumed_s: Some(time), .. } if *time > AIM => {
            format!("resumed after {time:.1} s, aim {AIM} s")
        }
        Record { untouched_lost: 1.., .. } => {
            format!("{} lines were lost between members that were not touched", record.untouched_lost)
        }
        Record { unexplained: 1.., .. } => {
            format!("{} lines were taken and lost, and no kill explains it", record.unexplained)
        }
        Record { repeated: 1.., .. } => format!("{} lines were shown twice", record.repeated),
        _ => return None,
    };
    Some(format!("{}, room {}: {why}", record.fault, record.room))
}
