//! Reads the configuration file again. The node applies the options that can change while it runs, and names the others.

mod executable;

use std::time::Instant;

use async_channel::Sender;
use futures::channel::oneshot::Receiver;
use libp2p::PeerId;
use smol::future;

use self::executable::Executable;
use super::{Node, nick_of, settings};
use crate::{
    base::{
        faults::{Kind, faults},
        features, logs,
        model::{Room, limits},
        on_thread,
        store::Watch,
    },
    engine::{
        api::{Answer, Refusal, reply},
        settings::{Config, ConfigError, ConfigSource, OptionChanges},
    },
};

/// The configuration in the file, or why there is none.
pub(super) type Reread = Box<Result<Config, ConfigError>>;

/// The configuration in force.
pub(super) struct Reloads {
    pub(super) now: Config,
    /// The options at the start, some of which cannot change.
    start: ConfigSource,
    /// The program at the start, which cannot change either.
    pub(super) executable: Executable,
    /// The file is being read.
    reading: Option<Receiver<Reread>>,
    /// The channel for the answer to the command that requested it.
    asker: Option<Sender<Result<Answer, Refusal>>>,
}

impl Reloads {
    pub(super) fn new(config: &Config) -> Self {
        report_skipped(&[], config);
        Reloads {
            now: config.clone(),
            start: config.source.clone(),
            executable: Executable::new(config),
            reading: None,
            asker: None,
        }
    }

    /// Waits for the file.
    pub(super) async fn read(&mut self) -> Reread {
        match &mut self.reading {
            // An error means that the thread has panicked.
            Some(reading) => reading.await.unwrap_or_else(|_| Box::new(Err(ConfigError::NoFile))),
            None => future::pending().await,
        }
    }
}

/// Each skipped setting is a fault until a reload no longer names it. The script that skipped it has told the log.
fn report_skipped(before: &[String], config: &Config) {
    if !features::CONTROL.is_built {
        return;
    }
    let faults = faults!(config.faults, Kind::Configuration).shown(true);
    let skipped = &config.source.skipped;
    for sentence in before.iter().chain(skipped) {
        faults.set(sentence, skipped.contains(sentence).then(|| sentence.clone()));
    }
}

impl Node {
    /// Begins to read the file, which may be on a slow disk.
    pub(super) fn reload(&mut self, answer: Sender<Result<Answer, Refusal>>) {
        if self.reloads.reading.is_some() {
            return reply(&answer, Err(Refusal::Reload("it is being read already".into())));
        }
        let source = self.reloads.now.source.clone();
        let watch =
            source.file.as_ref().map(|file| Watch::new(file, faults!(self.api.faults, Kind::Unavailable)));
        let read = move || {
            let _watch = watch;
            Box::new(source.read_again())
        };
        match on_thread::begin(read) {
            Ok(reading) => {
                self.reloads.reading = Some(reading);
                self.reloads.asker = Some(answer);
            }
            Err(e) => {
                let refusal = Refusal::Reload(e.to_string());
                // A signal has no reader for the answer.
                self.report_reload(&refusal);
                reply(&answer, Err(refusal));
            }
        }
    }

    /// The file was read. The node applies all of it, or nothing if there is an error.
    pub(super) fn on_reread(&mut self, read: Reread) {
        self.reloads.reading = None;
        let result = match *read {
            Ok(config) => self.apply(config),
            Err(e) => Err(Refusal::Reload(e.to_string())),
        };
        match &result {
            Ok(changes) => {
                logs::info!("reloaded; {}", changes.sentence());
                let options = changes.restart.join(", ");
                let pending = format!("changed in the file, but only a restart changes it: {options}");
                faults!(self.api.faults, Kind::Configuration).end(&"reload");
                faults!(self.api.faults, Kind::Configuration)
                    .set(&"restart", (!options.is_empty()).then_some(pending));
            }
            Err(refusal) => self.report_reload(refusal),
        }
        if let Some(asker) = self.reloads.asker.take() {
            reply(&asker, result.map(Answer::Reloaded));
        }
    }

    /// A reload has failed. That stands until one succeeds, unless there is no file that the user could mend.
    fn report_reload(&self, refusal: &Refusal) {
        match self.reloads.now.source.is_reloadable {
            true => faults!(self.api.faults, Kind::Configuration).begin(&"reload", refusal.to_string()),
            false => logs::warn!("{refusal}"),
        }
    }

    fn apply(&mut self, mut new: Config) -> Result<OptionChanges, Refusal> {
        // A certificate that works is not given up. One that is awaited does not hold up other changes.
        if let (None, Some(why)) = (self.reloads.now.mqtt_files.obstacle(), new.mqtt_files.obstacle()) {
            return Err(Refusal::Reload(why));
        }
        if let Some(lack) = self.lack_of_rooms(&new) {
            self.rooms
                .membership_mut()
                .report(format!("{lack}; put a room or an invitation into it, and reload"));
            new.rooms.clear();
        }
        new.rooms = self.without_forbidden(&new.rooms, &new);
        let old = &self.reloads.now;
        new.faults = old.faults.clone();
        new.proxy = old.proxy.clone();
        let mut changes = new.changes(&old.source, &self.reloads.start);
        // A new invitation counts even if its name is not new, and replaces a public room of that name.
        let is_invited =
            |room: &Room| new.secrets.iter().any(|secret| secret.0 == *room && !old.secrets.contains(secret));
        let is_replaced = |room: &Room| is_invited(room) && !self.rooms.membership().is_private(room);
        let leave: Vec<Room> =
            old.rooms.iter().filter(|room| !new.rooms.contains(room) || is_replaced(room)).cloned().collect();
        let join: Vec<Room> =
            new.rooms.iter().filter(|room| !old.rooms.contains(room) || is_invited(room)).cloned().collect();
        let stay = self
            .rooms
            .membership()
            .order()
            .iter()
            .filter(|room| !leave.contains(room) && !join.contains(room))
            .count();
        if stay + join.len() > limits::ROOMS {
            return Err(Refusal::TooManyRooms);
        }
        let now = Instant::now();
        if old.log != new.log {
            logs::set(new.log);
        }
        if old.nick != new.nick {
            self.choices.set_nick(new.nick.as_ref());
            let me = self.swarm.local_peer_id();
            self.rooms.set_nick(new.nick.clone().unwrap_or_else(|| nick_of(me)));
        }
        self.change_rooms(&leave, join, &new);
        self.change_peers(&new, now);
        self.swarm.behaviour_mut().set_relay_limits(&new);
        if features::MQTT.is_built {
            let files = &mut self.reloads.now.mqtt_files;
            // Files that suit another address may leave the present one without passwords, and TLS is not
            // switched on or off under the clients.
            if !changes.restart.iter().any(|option| option == "mqtt" || option == "mqtt-cert") {
                files.follow(&new.mqtt_files, &mut changes.live);
            }
            std::mem::swap(files, &mut new.mqtt_files);
        }
        report_skipped(&self.reloads.now.source.skipped, &new);
        self.reloads.now = new;
        if features::MODERATION.is_built {
            self.change_access();
        }
        self.change_rights();
        // The operator may have set the clock or changed the network: members need a new announcement.
        self.rooms.membership_mut().announce_soon(now);
        Ok(changes)
    }

    /// Rooms that a frontend joined or left are not changed. The file's first room becomes the first.
    fn change_rooms(&mut self, leave: &[Room], join: Vec<Room>, new: &Config) {
        for room in leave {
            // It may have been left before. A private room is not forgotten: the file may name it again.
            let _ = self.in_rooms(|rooms, cx| rooms.part(room, cx));
            self.choices.forget_room(room);
            self.choices.remove_paired_room(room);
        }
        for room in join {
            self.join_or_report(&room, new);
        }
        for inviter in new.inviters.iter().filter(|_| features::MAINLINE.is_built) {
            if !self.reloads.now.inviters.contains(inviter) {
                self.on_mark(&inviter.0, inviter.1);
            }
        }
        if new.names_lobby() != self.reloads.now.names_lobby() {
            self.choices.set_lobby_named(new.names_lobby(), &mut self.rooms);
        }
        self.rooms.membership_mut().sort(&new.rooms);
    }

    /// Applies changes of the lists of peers that may connect.
    pub(super) fn change_access(&mut self) {
        let new = &self.reloads.now;
        self.connections.book.set_access(settings::access(new));
        self.rooms.configure_authors(&settings::rooms(new));
        self.swarm.behaviour_mut().admission.set_access(settings::access(new));
        let admission = &self.swarm.behaviour().admission;
        let refused: Vec<PeerId> =
            self.swarm.connected_peers().filter(|peer| !admission.admits(peer)).copied().collect();
        for peer in refused {
            logs::info!("disconnecting from {peer}, which may not connect any more");
            // It may have disconnected in the meantime.
            let _ = self.swarm.disconnect_peer_id(peer);
        }
    }

    /// Applies changes of the bootstrap peers, relays, STUN servers and local networks.
    fn change_peers(&mut self, new: &Config, now: Instant) {
        let old = &self.reloads.now;
        if old.lan != new.lan {
            self.connections.set_lan(new.lan.clone());
            self.on_listeners_changed(now);
        }
        if self.reloads.now.bootstrap != new.bootstrap {
            self.set_bootstrap(&new.bootstrap, now);
        }
        if self.reloads.now.relays != new.relays {
            self.swarm.behaviour_mut().relay_client.set_named(new.relays.iter().cloned());
        }
        let nat = settings::nat(new);
        self.traversal.stun.reconfigure(&nat);
        if let Some(uplinks) = self.traversal.uplinks() {
            uplinks.reconfigure(&nat);
        }
        self.ask_peers_for_stun();
    }
}
