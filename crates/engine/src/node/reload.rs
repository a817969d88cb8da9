//! Reloads the configuration while the node runs.
//!
//! [`Reloads`] owns the configuration in force, and reads the file again in two steps. The node first applies the
//! permissions, which no error in another line or file can hold up. It then applies the other options that can change
//! at run time, all of them or none, and reports those that need a restart.

mod executable;

use std::{fmt::Display, time::Instant};

use async_channel::Sender;
use futures::channel::oneshot::Receiver;
use smol::future;
use warren_base::{
    faults::{Kind, faults},
    on_thread,
    store::Watch,
};
use warren_model::features;

use self::executable::Executable;
use super::{
    Node,
    contacts::{self, Contacts, apply_access_lists},
    context::Context,
    settings, without_self,
};
use crate::{
    api::{Answer, Refusal, reply},
    logs,
    settings::{Config, ConfigError, ConfigSource, OptionChanges},
};

/// Maximum number of commands that wait for the result of a reload, which never comes while a disk hangs.
const WAITING_RELOADS: usize = 16;

/// What a step of a reload has read.
pub(super) enum Reread {
    /// The text of the configuration file, unless it cannot be read.
    Permissions(Option<String>),
    /// The whole configuration, or its first error.
    All(Box<Result<Config, ConfigError>>),
}

/// A step of a reload.
#[derive(Clone, Copy)]
enum Step {
    Permissions,
    All,
}

/// The thread that reads the files for one step.
#[derive(Default)]
struct Reader {
    /// Receives the result while the thread runs.
    result: Option<Receiver<Reread>>,
    /// Whether the step has become due again since the thread began, which may then have read older files.
    is_outdated: bool,
}

impl Reader {
    async fn next(&mut self) -> Reread {
        let Some(result) = &mut self.result else { return future::pending().await };
        // An error means that the thread has panicked.
        let read = result.await.unwrap_or_else(|_| Reread::All(Box::new(Err(ConfigError::NoFile))));
        self.result = None;
        read
    }
}

/// The configuration in force, and the reload that is under way.
pub(super) struct Reloads {
    config: Config,
    /// The options at the start, some of which only a restart can change.
    source_at_start: ConfigSource,
    /// The program's file at the start, which only a restart can change as well.
    executable: Executable,
    /// The options after the previous reload, with which the next one compares.
    source_after_reload: ConfigSource,
    /// A reader for each step, so that a file that hangs in the second step holds up no later permissions.
    permissions: Reader,
    all: Reader,
    /// Whether the first step of the latest reload could read the file.
    has_read_permissions: bool,
    /// The channels for the answers to the commands that have requested a reload.
    clients: Vec<Sender<Result<Answer, Refusal>>>,
}

impl Reloads {
    pub(super) fn new(config: &Config) -> Self {
        report_skipped(&[], config);
        Reloads {
            config: config.clone(),
            source_at_start: config.source.clone(),
            executable: Executable::new(config),
            source_after_reload: config.source.clone(),
            permissions: Reader::default(),
            all: Reader::default(),
            has_read_permissions: false,
            clients: Vec::new(),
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

    /// Begins a reload. If one is under way, the files are read once more, and both clients get that result.
    pub(super) fn begin(&mut self, client: Sender<Result<Answer, Refusal>>) {
        self.clients.retain(|client| !client.is_closed());
        if self.clients.len() < WAITING_RELOADS {
            self.clients.push(client);
        } else {
            reply(&client, Err(Refusal::Reload("earlier reloads still wait for a file".into())));
        }
        self.start(Step::Permissions);
    }

    /// Waits until a step has read its files.
    pub(super) async fn read(&mut self) -> Reread {
        future::or(self.permissions.next(), self.all.next()).await
    }

    /// Starts to read the files of a step on a thread, since they may be on a slow disk.
    fn start(&mut self, step: Step) {
        let reader = match step {
            Step::Permissions => &mut self.permissions,
            Step::All => &mut self.all,
        };
        reader.is_outdated = reader.result.is_some();
        if reader.is_outdated {
            return;
        }
        let source = self.config.source.clone();
        let mqtt_files = self.config.mqtt_files.clone();
        let watch =
            source.file.as_ref().map(|file| Watch::new(file, faults!(self.config.faults, Kind::Unavailable)));
        let read = move || {
            // While `watch` exists, a read that hangs is reported as a fault.
            let _watch = watch;
            let options = source.options.as_ref();
            if matches!(step, Step::Permissions) {
                return Reread::Permissions(options.and_then(|options| options.read_text()));
            }
            if let Some(options) = options {
                options.follow_mqtt_access(&mqtt_files);
            }
            Reread::All(Box::new(source.read_again()))
        };
        match on_thread::begin(read) {
            Ok(result) => reader.result = Some(result),
            Err(e) => self.finish(Err(Refusal::Reload(e.to_string()))),
        }
    }

    /// Ends the first step, and starts the next one.
    fn on_permissions_read(&mut self, is_readable: bool) {
        self.has_read_permissions = is_readable;
        self.start(if self.permissions.is_outdated { Step::Permissions } else { Step::All });
    }

    /// Ends the reading of the second step. Returns whether its result is that of the latest reload. An earlier one
    /// could bring a deleted permission back.
    fn on_all_read(&mut self) -> bool {
        if self.all.is_outdated {
            self.start(Step::All);
            return false;
        }
        self.permissions.result.is_none()
    }

    /// Copies the list of faults and the proxy, which outlast a reload, into a new configuration. Returns
    /// which options have changed.
    fn compare(&self, new: &mut Config) -> OptionChanges {
        new.faults = self.config.faults.clone();
        new.proxy = self.config.proxy.clone();
        new.changes(&self.source_after_reload, &self.source_at_start)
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

    /// Ends the reload: logs its result, updates the faults, and answers the clients.
    fn finish(&mut self, result: Result<OptionChanges, Refusal>) {
        self.source_after_reload = self.config.source.clone();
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
        for client in self.clients.drain(..) {
            reply(&client, result.clone().map(Answer::Reloaded));
        }
    }

    /// Returns the refusal for an error, which also says what has become of the permissions.
    fn refusal(&self, why: &dyn Display) -> Refusal {
        let permissions = if self.has_read_permissions {
            "; only the permissions follow the file"
        } else if features::HAS_TUNNELS && self.config.source.file.is_some() {
            "; the permissions of the configuration stay as they were"
        } else {
            ""
        };
        Refusal::Reload(format!("{why}{permissions}"))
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

/// Hands the permissions of the configuration to the subsystems, which close what they no longer permit.
fn enforce_permissions(contacts: &mut Contacts, cx: &mut contacts::Context<'_>) {
    if features::MODERATION.is_built {
        apply_access_lists(cx);
    }
    contacts.apply(cx);
}

impl Node {
    /// Applies what a step of a reload has read.
    pub(super) fn on_reread(&mut self, read: Reread) {
        match read {
            Reread::Permissions(text) => {
                if let Some(text) = &text {
                    self.apply_permissions(text);
                }
                self.reloads.on_permissions_read(text.is_some());
            }
            Reread::All(read) => {
                if self.reloads.on_all_read() {
                    let result = match *read {
                        Ok(config) => self.apply(config),
                        Err(e) => Err(self.reloads.refusal(&e)),
                    };
                    self.reloads.finish(result);
                }
            }
        }
    }

    /// Puts the permissions in force that the text of the configuration file gives.
    fn apply_permissions(&mut self, text: &str) {
        self.with_contacts(|contacts, cx| {
            let skipped = cx.config.source.skipped.clone();
            let file_rules =
                if features::TRANSFERS.is_built { cx.config.file_rules.clone() } else { Vec::new() };
            cx.config.set_permissions(text, contacts.stored().list());
            report_skipped(&skipped, cx.config);
            enforce_permissions(contacts, cx);
            // A contact or a member may still offer files, so its transfers would go on.
            for rule in &file_rules {
                if rule.is_automatic && !cx.config.file_rules.contains(rule) {
                    cx.rooms.cancel_automatic_transfers(&rule.from);
                }
            }
        });
    }

    /// Checks a new configuration, and applies the options that can change at run time. Returns which options
    /// have changed.
    fn apply(&mut self, mut new: Config) -> Result<OptionChanges, Refusal> {
        // Refuse to replace working MQTT files, such as a certificate, by broken ones. Files that are broken
        // already do not block other changes.
        if self.reloads.config().mqtt_files.obstacle().is_none()
            && let Some(why) = new.mqtt_files.obstacle()
        {
            return Err(self.reloads.refusal(&why));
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
        self.with_contacts(enforce_permissions);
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
    use crate::node::tests::config;

    fn fault_subjects(reloads: &Reloads) -> Vec<String> {
        reloads.config().faults.active(Instant::now()).into_iter().map(|fault| fault.subject).collect()
    }

    /// Waits for a step, and returns whether it has ended the reading of the latest reload.
    fn is_last_step(reloads: &mut Reloads) -> bool {
        match future::block_on(reloads.read()) {
            Reread::Permissions(text) => {
                reloads.on_permissions_read(text.is_some());
                false
            }
            Reread::All(_) => reloads.on_all_read(),
        }
    }

    #[test]
    fn a_reload_during_another_reads_the_files_again_and_answers_both_clients() {
        for steps_before in 0..2 {
            let mut reloads = Reloads::new(&config());
            let (first, first_answer) = bounded(1);
            let (second, second_answer) = bounded(1);
            reloads.begin(first);
            for _ in 0..steps_before {
                assert!(!is_last_step(&mut reloads));
            }
            reloads.begin(second);
            // The outdated step, and both steps of the second reload.
            assert_eq!([(); 3].map(|()| is_last_step(&mut reloads)), [false, false, true]);
            assert!(first_answer.is_empty() && second_answer.is_empty());
            reloads.finish(Ok(OptionChanges::default()));
            for answer in [first_answer, second_answer] {
                assert!(matches!(answer.try_recv(), Ok(Ok(Answer::Reloaded(_)))));
            }
        }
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
