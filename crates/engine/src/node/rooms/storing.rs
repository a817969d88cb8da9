//! Delays the answer to a change of a private room, so that success means that the change is stored.

use std::sync::Arc;

use warren_rooms::Rooms;

use crate::api::{Answer, AnswerSender, Refusal, reply, roster::RosterChange};

/// Answers once the file of private rooms is written.
pub(super) fn answer_when_stored(rooms: &mut Rooms, answer: Answer, client: AnswerSender) {
    rooms.membership_mut().when_stored(Box::new(move |failure| match failure {
        Some(why) => reply(&client, answer_after_failed_write(answer, why)),
        None => reply(&client, Ok(answer)),
    }));
}

/// Returns the answer to a command whose change is not on the disk. A new recovery code is returned anyway,
/// with the reason for the failure.
fn answer_after_failed_write(mut result: Answer, why: &str) -> Result<Answer, Refusal> {
    if let Answer::Roster(answer) = &mut result
        && let Some(answer) = answer.get_mut().and_then(Arc::get_mut)
        && let RosterChange::Code { failure, .. } = &mut answer.change
    {
        *failure = Some(why.into());
        return Ok(result);
    }
    Err(Refusal::NotStored(why.into()))
}
