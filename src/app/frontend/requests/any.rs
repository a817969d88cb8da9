//! Sends a request to any device that has an idle worker.
//!
//! A search asks all devices, and claims one worker. That takes two round trips and some packets for each device.
//! So while requests keep coming, the node keeps a stream to each device that serves the name, and gives them a
//! request in turn. A device without an idle worker declines it, and then there is a search.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::FutureExt;
use tinyjson::JsonValue;
use warren_base::{flat::FlatMap, mutex::Mutex};
use warren_engine::{
    api::{BoardEvent, Candidate, Handle, Presence, Refusal},
    requests::{KeptStreams, Mode, Order, PAUSES, Request, RequestError, RequestStream},
};
use warren_rooms::Announced;
use warren_tunnels::Service;

use super::{Device, Failed, Requests, SMALL_BYTES};
use crate::app::frontend::jobs::{
    dispatch::exchange::{Greeting, KEEP, KEPT, OFFER},
    search::{self, Wish},
};

/// Requests that follow each other within this time get kept streams. It is also the interval at which the devices
/// without one are asked again, so a new worker gets its share after at most this time.
const SURVEY_INTERVAL: Duration = Duration::from_secs(3);

/// Maximum number of devices that one survey asks. With more, the streams would displace each other.
const SURVEYED_DEVICES: usize = 8;

/// Maximum number of services whose surveys are remembered.
const SERVICES: usize = 64;

/// When each service was last requested, and when its devices were last asked for kept streams.
#[derive(Default)]
pub(super) struct Rotation(Mutex<FlatMap<String, (Instant, Option<Instant>)>>);

impl Rotation {
    /// Notes a request, and returns whether a survey is due.
    fn on_request(&self, name: &str, now: Instant) -> bool {
        let mut services = self.0.lock();
        services.retain(|_, (requested_at, _)| now < *requested_at + SURVEY_INTERVAL);
        let Some((requested_at, surveyed_at)) = services.get_mut(&name.into()) else {
            if services.len() < SERVICES {
                services.insert(name.into(), (now, None));
            }
            return false;
        };
        *requested_at = now;
        let is_due = surveyed_at.is_none_or(|at| at + SURVEY_INTERVAL <= now);
        if is_due {
            *surveyed_at = Some(now);
        }
        is_due
    }
}

/// Sends a request to one device, and returns the response. While no device serves the name, this waits for one.
pub(super) async fn send(
    head: &JsonValue,
    request: &Request<'_>,
    on_chosen: &(dyn Fn(&Device) + Sync),
    Requests { kept_streams, rotation, .. }: &Requests,
    handle: &Handle,
) -> Result<(Arc<Device>, Vec<u8>), Failed> {
    let wish = Wish::of_request(head, request.time_left()).map_err(Failed::Invalid)?;
    let mut kept = None;
    if request.payload.len() <= SMALL_BYTES {
        kept = next_in_turn(&wish, rotation.on_request(wish.name(), Instant::now()), kept_streams, handle)
            .await?;
    }
    let mut pause = PAUSES.first;
    loop {
        let mode = if kept.is_some() { Mode::IfIdle } else { Mode::Keep };
        let (stream, name) = match kept.take() {
            Some(kept) => kept,
            None => search::claim_worker(&wish, request, handle).await?,
        };
        let device = Device::new(stream.peer, name);
        on_chosen(&device);
        handle.report_board_event(BoardEvent::WorkGiven(wish.service.clone(), device.peer)).await;
        let result = stream.exchange(request, mode, kept_streams, handle).await;
        if let Err(RequestError::NotHandled { .. }) = result {
            if mode == Mode::IfIdle || request.pause(&mut pause).await {
                continue;
            }
        } else {
            let service = wish.service.clone();
            let ended =
                BoardEvent::WorkEnded { service, peer: device.peer, has_failed_at_once: result.is_err() };
            handle.report_board_event(ended).await;
        }
        return match result {
            Ok(response) => Ok((device, response)),
            Err(error) => Err(Failed::At(device, error)),
        };
    }
}

/// Takes the kept stream whose turn it is, and returns it with the name of its device. The devices are listed for
/// each request, because one that was removed must get no more.
async fn next_in_turn(
    wish: &Wish,
    is_survey_due: bool,
    kept_streams: &KeptStreams,
    handle: &Handle,
) -> Result<Option<(RequestStream, String)>, Refusal> {
    let has_tags = |tags: &[String]| wish.tags().iter().all(|tag| tags.contains(tag));
    let mut devices = handle.candidates(wish.scope.clone()).await?.devices;
    let suspects = handle.suspects(wish.service.clone()).await?;
    devices.retain(|device| {
        let is_resting =
            suspects.iter().any(|suspect| suspect.peer == device.peer && suspect.resting_for.is_some());
        let may_fit = match &device.announced {
            Announced::Profile(profile) => has_tags(&profile.tags),
            Announced::Nothing => true,
            Announced::NoProfile => false,
        };
        device.presence == Presence::Expected && device.exclusion.is_none() && may_fit && !is_resting
    });
    if is_survey_due {
        survey(&mut devices, &wish.service, kept_streams, handle).await;
    }
    let device_of = |stream: &RequestStream| devices.iter().find(|device| device.peer == stream.peer);
    let stream = kept_streams.take(&wish.service, Order::OldestFirst, &mut |stream| {
        device_of(stream).is_some() && confirmed_tags(stream).is_some_and(has_tags)
    });
    Ok(stream.and_then(|stream| device_of(&stream).map(|device| (stream, device.name.clone()))))
}

/// Asks some devices for a kept stream, without waiting for their answers.
async fn survey(devices: &mut [Candidate], service: &Service, kept_streams: &KeptStreams, handle: &Handle) {
    fastrand::shuffle(devices);
    let new = devices.iter().filter(|device| !kept_streams.has(device.peer, service));
    for peer in Vec::from_iter(new.take(SURVEYED_DEVICES).map(|device| device.peer)) {
        if let Ok(mut stream) = RequestStream::open(peer, service, handle).await
            && stream.framed.write(KEEP.as_bytes()).await.is_some()
        {
            kept_streams.add(stream);
        }
    }
}

/// Returns the tags of a stream's device, if that has agreed to keep the stream. This never waits.
fn confirmed_tags(stream: &mut RequestStream) -> Option<&[String]> {
    while stream.tags.is_none() {
        let line = stream.framed.read_line().now_or_never()??;
        // The device may have offered a worker before it read the wish for a kept stream.
        if let Some(tags) = line.trim_start_matches(char::from(OFFER)).strip_prefix(KEPT) {
            stream.tags = Some(Greeting::parse(tags).tags);
        }
    }
    stream.tags.as_deref()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_that_keep_coming_cause_surveys() {
        let rotation = Rotation::default();
        let began = Instant::now();
        let surveys = [0, 10, 20, 21, 22, 23, 24, 40]
            .map(|second| rotation.on_request("work", began + Duration::from_secs(second)));
        assert_eq!(surveys, [false, false, false, true, false, false, true, false]);
    }
}
