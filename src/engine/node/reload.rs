//! Reloads the configuration while the node runs.
//!
//! [`Reloads`] owns the configuration in force, and reads the file again. The node then applies the options
//! that can change at run time, and reports those that need a restart.

mod executable;

use std::time::Instant;

use async_channel::Sender;
use futures::channel::oneshot::Receiver;
use smol::future;

use self::executable::Executable;
use super::{Node, contacts::apply_access_lists, context::Context, settings, without_self};
use crate::{
    base::{
        faults::{Kind, faults},
        features, logs, on_thread,
        store::Watch,
    },
    engine::{
        api::{Answer, Refusal, reply},
        settings::{Config, ConfigError, ConfigSource, OptionChanges},
    },
};

/// The configuration that was read again, or the error.
pub(super) type Reread = Box<Result<Config, ConfigError>>;

/// The configuration in force, and the reload that is under way.
pub(super) struct Reloads {
    config: Config,
    /// The options at the start, some of which only a restart can change.
    source_at_start: ConfigSource,
    /// The program's file at the start, which only a restart can change as well.
    executable: Executable,
    /// Receives the result while a thread reads the file.
    reading: Option<Receiver<Reread>>,
    /// The channel for the answer to the command that requested the reload.
    client: Option<Sender<Result<Answer, Refusal>>>,
}

impl Reloads {
    pub(super) fn new(config: &Config) -> Self {
        report_skipped(&[], config);
        Reloads {
            config: config.clone(),
            source_at_start: config.source.clone(),
            executable: Executable::new(config),
            reading: None,
            client: None,
        }
    }

    /// Returns the configuration in force.
    pub(super) fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the configuration in force, so that the names of contacts in it can be resolved again.
    pub(super) fn config_mut(&mut self) -> &mut Config {
        &mut self.config
    }

    /// Reports a fault if the program's file was replaced since the start.
    pub(super) fn review_executable(&mut self) {
        self.executable.review(&self.config.faults);
    }

    /// Starts to read the file on a thread, since it may be on a slow disk.
    pub(super) fn begin(&mut self, client: Sender<Result<Answer, Refusal>>) {
        if self.reading.is_some() {
            return reply(&client, Err(Refusal::Reload("it is being read already".into())));
        }
        let source = self.config.source.clone();
        let watch =
            source.file.as_ref().map(|file| Watch::new(file, faults!(self.config.faults, Kind::Unavailable)));
        let read = move || {
            // While `watch` exists, a read that hangs is reported as a fault.
            let _watch = watch;
            Box::new(source.read_again())
        };
        match on_thread::begin(read) {
            Ok(reading) => {
                self.reading = Some(reading);
                self.client = Some(client);
            }
            Err(e) => {
                let refusal = Refusal::Reload(e.to_string());
                // If a signal has requested the reload, nobody reads the answer.
                self.report_failure(&refusal);
                reply(&client, Err(refusal));
            }
        }
    }

    /// Waits until the file is read. [`Self::finish`] has to follow before the next call.
    pub(super) async fn read(&mut self) -> Reread {
        match &mut self.reading {
            // An error means that the thread has panicked.
            Some(reading) => reading.await.unwrap_or_else(|_| Box::new(Err(ConfigError::NoFile))),
            None => future::pending().await,
        }
    }

    /// Copies the list of faults and the proxy, which outlast a reload, into a new configuration. Returns
    /// which options have changed.
    fn compare(&self, new: &mut Config) -> OptionChanges {
        new.faults = self.config.faults.clone();
        new.proxy = self.config.proxy.clone();
        new.changes(&self.config.source, &self.source_at_start)
    }

    /// Puts a new configuration in force, and adds the changed files of the MQTT server to `changes`.
    fn replace(&mut self, mut new: Config, changes: &mut OptionChanges) {
        if features::MQTT.is_built {
            let files = &mut self.config.mqtt_files;
            // The running server keeps its files if `--mqtt` or `--mqtt-cert` waits for a restart. Files that
            // were written for another address may leave the present address without passwords, and TLS must
            // not be switched on or off while clients are connected.
            if !changes.restart.iter().any(|option| option == "mqtt" || option == "mqtt-cert") {
                files.adopt_reloaded(&new.mqtt_files, &mut changes.live);
            }
            std::mem::swap(files, &mut new.mqtt_files);
        }
        report_skipped(&self.config.source.skipped, &new);
        self.config = new;
    }

    /// Ends the reload: logs its result, updates the faults, and answers the client.
    fn finish(&mut self, result: Result<OptionChanges, Refusal>) {
        self.reading = None;
        match &result {
            Ok(changes) => {
                logs::info!("reloaded; {}", changes.sentence());
                let options = changes.restart.join(", ");
                let pending = format!("changed in the file, but only a restart changes it: {options}");
                let faults = faults!(self.config.faults, Kind::Configuration);
                faults.end(&"reload");
                faults.set(&"restart", (!options.is_empty()).then_some(pending));
            }
            Err(refusal) => self.report_failure(refusal),
        }
        if let Some(client) = self.client.take() {
            reply(&client, result.map(Answer::Reloaded));
        }
    }

    /// Reports a failed reload as a fault, which lasts until a reload succeeds. If there is no file that the
    /// user could fix, the failure is only logged.
    fn report_failure(&self, refusal: &Refusal) {
        if self.config.source.is_reloadable {
            faults!(self.config.faults, Kind::Configuration).begin(&"reload", refusal.to_string());
        } else {
            logs::warn!("{refusal}");
        }
    }
}

/// Reports each setting that a service's start script has skipped (`--skipped`) as a fault. `before` has the
/// skipped settings of the previous configuration, whose faults end unless they are still skipped. The script
/// has logged them already, so `shown(true)` logs them as information, not as warnings.
fn report_skipped(before: &[String], config: &Config) {
    if !features::CONTROL.is_built {
        return;
    }
    let faults = faults!(config.faults, Kind::Configuration).shown_in_chat(true);
    let skipped = &config.source.skipped;
    for sentence in before.iter().chain(skipped) {
        faults.set(sentence, skipped.contains(sentence).then(|| sentence.clone()));
    }
}

impl Node {
    /// Applies a configuration that was read again: all of it, or nothing if it has an error.
    pub(super) fn on_reread(&mut self, read: Reread) {
        let result = match *read {
            Ok(config) => self.apply(config),
            Err(e) => Err(Refusal::Reload(e.to_string())),
        };
        self.reloads.finish(result);
    }

    /// Checks a new configuration, and applies the options that can change at run time. Returns which options
    /// have changed.
    fn apply(&mut self, mut new: Config) -> Result<OptionChanges, Refusal> {
        // Refuse to replace working MQTT files, such as a certificate, by broken ones. Files that are broken
        // already do not block other changes.
        if self.reloads.config().mqtt_files.obstacle().is_none()
            && let Some(why) = new.mqtt_files.obstacle()
        {
            return Err(Refusal::Reload(why));
        }
        self.rooms.with(|rooms| rooms.restrict_rooms(&mut new));
        let mut changes = self.reloads.compare(&mut new);
        self.with_rooms(|rooms, node| rooms.reconfigure(&new, node)).transpose()?;
        let old = self.reloads.config();
        let now = Instant::now();
        if old.log != new.log {
            logs::set(new.log);
        }
        if old.nick != new.nick {
            self.choices.set_nick(new.nick.as_ref());
        }
        self.change_peers(&new, now);
        self.swarm.behaviour_mut().set_relay_limits(&new);
        self.reloads.replace(new, &mut changes);
        self.with_contacts(|contacts, cx| {
            if features::MODERATION.is_built {
                apply_access_lists(cx);
            }
            contacts.apply(cx);
        });
        Ok(changes)
    }

    /// Applies changes of the bootstrap peers, relays, STUN servers and local networks.
    fn change_peers(&mut self, new: &Config, now: Instant) {
        let old = self.reloads.config();
        if old.lan != new.lan {
            self.connections.set_lan(new.lan.clone());
            self.on_listeners_changed(now);
        }
        if self.reloads.config().bootstrap != new.bootstrap {
            match self.context() {
                Context { rooms: Some(rooms), mut node } => {
                    rooms.set_bootstrap(&new.bootstrap, now, &mut node)
                }
                Context { rooms: None, node } => node
                    .connections
                    .set_bootstrap(without_self(&new.bootstrap, *node.swarm.local_peer_id()), now),
            }
        }
        if self.reloads.config().relays != new.relays {
            self.swarm.behaviour_mut().relay_client.set_named(new.relays.iter().cloned());
        }
        let nat = settings::nat(new);
        self.traversal.stun.reconfigure(&nat);
        if let Some(uplinks) = self.traversal.uplinks() {
            uplinks.reconfigure(&nat);
        }
        self.parts().ask_peers_for_stun();
    }
}

#[cfg(test)]
mod tests {
    use async_channel::bounded;

    use super::*;
    use crate::engine::node::tests::config;

    fn fault_subjects(reloads: &Reloads) -> Vec<String> {
        reloads.config().faults.active(Instant::now()).into_iter().map(|fault| fault.subject).collect()
    }

    #[test]
    fn one_reload_runs_at_a_time_and_its_client_waits_for_the_result() {
        let mut reloads = Reloads::new(&config());
        let (first, first_answer) = bounded(1);
        let (second, second_answer) = bounded(1);
        reloads.begin(first);
        reloads.begin(second);
        assert!(matches!(second_answer.try_recv(), Ok(Err(Refusal::Reload(_)))));
        assert!(matches!(*future::block_on(reloads.read()), Err(ConfigError::NoFile)));
        assert!(first_answer.is_empty());
        reloads.finish(Ok(OptionChanges::default()));
        assert!(matches!(first_answer.try_recv(), Ok(Ok(Answer::Reloaded(_)))));
    }

    #[test]
    fn a_failure_or_a_pending_restart_is_a_fault_until_a_reload_ends_it() {
        let mut config = config();
        config.source.is_reloadable = true;
        let mut reloads = Reloads::new(&config);
        reloads.finish(Err(Refusal::Reload("a typing error".into())));
        assert_eq!(fault_subjects(&reloads), ["reload"]);
        reloads.finish(Ok(OptionChanges { live: Vec::new(), restart: vec!["listen".into()] }));
        assert_eq!(fault_subjects(&reloads), ["restart"]);
        reloads.finish(Ok(OptionChanges::default()));
        assert!(fault_subjects(&reloads).is_empty());
    }

    #[test]
    fn the_faults_outlast_the_configuration() {
        let mut reloads = Reloads::new(&config());
        faults!(reloads.config().faults, Kind::Clock).begin(&"clock", "unset".into());
        let mut new = Config { no_discovery: true, ..config() };
        let mut changes = reloads.compare(&mut new);
        reloads.replace(new, &mut changes);
        assert!(reloads.config().no_discovery);
        assert_eq!(fault_subjects(&reloads), ["clock"]);
    }
}
