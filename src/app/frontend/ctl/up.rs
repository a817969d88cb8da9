//! Implements `warren up` and `warren down`, which set up and stop the node as a service.
//!
//! `up` appends options to the configuration file, starts the service through its manager (see `service`),
//! and then talks to the running node. The nickname, rooms and contacts are given to that node, which stores
//! them itself, so that no secret ends up in a file that others may read.
//!
//! The user may also pass an invitation or a pairing code.

mod changes;
mod hub;
pub(super) mod maintenance;
mod names;
mod relay;

use std::{
    fs::{self, File},
    io::{self, Write},
    os::{fd::AsFd, unix::net::UnixStream},
    path::{self, Path, PathBuf},
    time::Duration,
};

use libp2p::{Multiaddr, multiaddr::Protocol};
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use tinyjson::JsonValue;
use warren_base::{
    files::{self, durable, os_text},
    text_input,
};
use warren_engine::{
    settings::{
        Config, ControlSocket, IdentitySource, Kept, name_notes::SERVICE_STATE_DIRS,
        source::REPLACED_PROGRAM_FAULT,
    },
    state_dir::TEMPORARY_IDENTITY_FAULT,
};
use warren_model::{Invitation, Role, code::Code, error_stream::print_error, features, limits::NICK_BYTES};
use warren_net::internal::scope;

use self::{changes::Reload, relay::RelayAddresses};
use super::{
    CtlError, Spawn, address,
    client::ControlClient,
    limits, mainline, orders, pair_running_node, print_json, print_progress,
    service::{INIT_SCRIPT, Kind, Service, cannot_write, needs_package, poll_until},
    session,
    sockets::{self, socket_for_state_dir},
};
use crate::app::{
    cli::{Ctl, Down, NodeOptions, Pair, Up},
    config::{config_of, file::option_names, reload::ReadOptions},
    frontend::{
        commands,
        json::{Object, Reading},
        mainline::TO_INVITE,
        text::one_line,
    },
    standard_streams::waiting,
};

/// How long `warren up` waits for a relay reservation, without which the next invitation would lack the
/// relay.
const RELAY_RESERVATION_WAIT: Duration = Duration::from_secs(5);

/// How long `up` waits for an owner to add the node to the room's roster, after it has reached a member. An
/// owner that is online needs only a moment.
const LISTING_WAIT: Duration = Duration::from_secs(10);

/// The state of one invocation of `warren up` or `warren down`.
struct Setup {
    args: Up,
    service: Service,
    /// Empty without `--relay-members`.
    relay: RelayAddresses,
}

/// A child node that runs only during this command, on a machine without a service manager. If this process
/// dies, the node's input closes and it exits too.
struct TemporaryNode {
    child: Pid,
    /// This process's end of the child's standard input. It is only held open.
    _input: UnixStream,
}

/// Implements `warren up`.
pub(crate) fn up(mut args: Up, spawn: Spawn) -> Result<(), CtlError> {
    let invitation = read_invitation(&args.invitation)?;
    if let Some(invitation) = &invitation {
        args.bootstrap.extend(relays(invitation));
    }
    let setup = Setup::new(args, spawn)?;
    // Under procd, the options are in OpenWrt's UCI, which only the init script reads and writes. Any other
    // service needs the option `remember`, which comes with the history.
    let config = match setup.service.kind() {
        Kind::Procd => None,
        _ if !features::HISTORY.is_built => return Err(needs_package()),
        _ => Some(setup.config_with(setup.options())?),
    };
    let socket = match &config {
        Some(config) => setup.configure_and_start(config)?,
        None => setup.start_under_procd()?,
    };
    let is_listening = &mut || UnixStream::connect(&socket).is_ok();
    let temporary = if config.is_some() && setup.service.kind() == Kind::None && !is_listening() {
        Some(TemporaryNode::start(spawn, &socket)?)
    } else {
        None
    };
    let wait = waiting(&"the node to start");
    poll_until(limits::UP_START, &mut || {
        is_listening() || temporary.as_ref().is_some_and(TemporaryNode::has_ended)
    });
    drop(wait);
    let mut client = ControlClient::connect(socket.clone())?;
    // An old node that was started by hand may still run. Joining and pairing check it themselves.
    client.skip_release_check();
    let status = client.ask(&Object::command("status"))?.value;
    check_identity(&status)?;
    if let Some(config) = &config {
        setup.check_key(&status, config, &socket)?;
    }
    setup.name_node(&mut client, &status)?;
    setup.choose_discovery(&mut client, &status, config.as_ref(), invitation.is_some())?;
    // A relay for members gives a reservation only once this node has become a member or a contact.
    let is_admitted = invitation.as_ref().map_or(!setup.args.invitation.is_empty(), makes_member);
    if !is_admitted {
        await_reservation(&mut client, &status);
    }
    setup.join_or_pair(&mut client, invitation, os_text::encode(&socket))?;
    if is_admitted {
        await_reservation(&mut client, &status);
    }
    for line in names::describe(&mut client, config.as_ref().and_then(|config| config.kept.as_ref()))? {
        setup.report_progress(&line)?;
    }
    if let Some(named) = sockets::socket_from_environment().filter(|named| os_text::decode(named) != socket) {
        print_error(&format!(
            "$WARREN_CONTROL leads other commands to '{named}', but this node listens at '{}'",
            socket.display()
        ));
    }
    setup.report_progress(match (setup.service.kind(), &temporary) {
        (Kind::None, None) => "no service manager runs here; the node runs, and needs this at each boot: warren run --no-stdin &",
        (Kind::None, _) => "no service manager runs here; run this now and at each boot: warren run --no-stdin &",
        (Kind::System, _) => "the machine's service runs, also after a reboot; its commands need sudo, as 'sudo warren status'",
        _ => "the service runs, also after a reboot; 'warren status' shows how it does",
    })?;
    if setup.args.json {
        return print_json(client.ask(&Object::command("whoami")));
    }
    if setup.args.invitation.is_empty() {
        let warren = setup.service.command();
        setup.report_progress(&format!("to give another machine ssh: {warren} pair --allow 22"))?;
        if features::ROOMS.is_built {
            setup.report_progress(&format!(
                "to invite somebody to a room: {warren} invite --private family"
            ))?;
        }
    }
    Ok(())
}

/// Implements `warren down`.
pub(crate) fn down(Down { yes, state_dir, json }: Down, spawn: Spawn) -> Result<(), CtlError> {
    let setup = Setup::new(Up { state_dir, json, ..Up::default() }, spawn)?;
    let service = &setup.service;
    // Refuse if `--state-dir` names other state files (`kept`) than those of the user's service.
    if let Some(dir) = &setup.args.state_dir
        && service.kind() == Kind::User
        && setup.config_with(NodeOptions::default())?.kept != setup.config_with(setup.options())?.kept
    {
        return Err(CtlError::Failed(format!(
            "the service is another node; to stop this one: warren quit --state-dir '{dir}'"
        )));
    }
    let mut is_confirmed = yes;
    for socket in setup.sockets_of_node()? {
        if !is_confirmed {
            is_confirmed = session::confirm_stop(&|| ControlClient::connect(socket.clone()), json)?;
        }
    }
    match service.kind() {
        // The init script asks too, but only in an ssh terminal.
        Kind::Procd if is_confirmed => {
            service.run(&["env", "SSH_TTY=", INIT_SCRIPT, "down"], io::stderr().as_fd())?;
        }
        Kind::Procd => service.run(&[INIT_SCRIPT, "down"], io::stderr().as_fd())?,
        Kind::System | Kind::User => service.systemctl("disable").and_then(|()| service.systemctl("stop"))?,
        Kind::None => {}
    }
    // A node that was started by hand outlasts the service.
    for socket in setup.sockets_of_node()? {
        if let Ok(mut client) = ControlClient::connect(socket) {
            client.ask(&Object::command("quit"))?;
            // The connection closes once the node has saved its state.
            while client.next_answer().is_ok() {}
        }
    }

    print_progress(&if json {
        Object::event("ok").line()
    } else {
        format!("the node is stopped, and nothing was deleted; '{} up' starts it again", service.command())
    })
}

/// Parses the argument of `up` as an invitation. Returns `None` if it is empty or a valid pairing code.
fn read_invitation(words: &[String]) -> Result<Option<Invitation>, CtlError> {
    let text = words.join(" ");
    if !Invitation::is_meant(&text) {
        return match text.parse::<Code>() {
            Err(why) if !words.is_empty() => {
                Err(CtlError::Usage(format!("an invitation begins with 'warren:', and {why}")))
            }
            _ => Ok(None),
        };
    }
    if !features::ROOMS.is_built {
        return Err(CtlError::Usage(format!("this warren was built without {}", features::ROOMS.noun)));
    }
    match text.parse()? {
        Invitation { room, secret: None, .. } => Err(CtlError::Usage(format!(
            "the invitation to '{room}' has no key, and 'warren up' joins no public room; copy all of it, or ask for one from 'warren invite --private'"
        ))),
        invitation => Ok(Some(invitation)),
    }
}

/// Returns the addresses of an invitation's relays. If a relay has a DNS name, its IP addresses are left out,
/// since they may change.
fn relays(invitation: &Invitation) -> impl Iterator<Item = String> {
    let circuits = || invitation.addrs.iter().filter(|addr| scope::is_circuit(addr));
    let has_name = |addr: &Multiaddr| scope::next_hop(addr).is_none();
    let is_wanted = move |addr: &&Multiaddr| {
        let is_same_relay = |other: &Multiaddr| scope::relay_of(other) == scope::relay_of(addr);
        has_name(addr) || !circuits().any(|other| has_name(other) && is_same_relay(other))
    };
    // A relay's own address is the part before `/p2p-circuit`.
    circuits().filter(is_wanted).map(|addr| {
        Multiaddr::from_iter(addr.iter().take_while(|part| *part != Protocol::P2pCircuit)).to_string()
    })
}

/// Fails if the node has a temporary identity. It would use up an invitation, and then forget it.
fn check_identity(status: &JsonValue) -> Result<(), CtlError> {
    let fault = status.list("faults").iter().find(|fault| fault.text("subject") == TEMPORARY_IDENTITY_FAULT);
    fault.map_or(Ok(()), |fault| Err(CtlError::Failed(fault.text("message").into())))
}

impl Setup {
    fn new(mut args: Up, spawn: Spawn) -> Result<Self, CtlError> {
        let service = Service::find(spawn)?;
        for word in &mut args.bootstrap {
            *word = address(word.clone())?.to_string();
        }
        if let Some(dir) = &mut args.state_dir {
            *dir = os_text::encode(path::absolute(os_text::decode(&*dir)).unwrap_or_default());
            if matches!(service.kind(), Kind::Procd | Kind::System) {
                return Err(CtlError::Usage(format!(
                    "the package's service has its own state directory; leave out --state-dir '{dir}'"
                )));
            }
        }
        let relay = match &args.relay_members {
            Some(word) if features::FAMILY_RELAY.is_built => RelayAddresses::parse(word)?,
            _ => RelayAddresses::default(),
        };
        if args.relay_members.is_some() && service.kind() == Kind::Procd {
            return Err(CtlError::Usage(
                "on OpenWrt, set 'mode' to 'relay' in /etc/config/warren instead".into(),
            ));
        }
        let setup = Setup { args, service, relay };
        // The values may come from somebody else's invitation, and must not inject a line into the file.
        if let Some((name, value)) = setup
            .option_pairs()
            .iter()
            .find(|(_, value)| value.contains(|c: char| c.is_control() || c == '"'))
        {
            return Err(CtlError::Usage(format!(
                "{name} '{value}' cannot stand in a file; leave out quotes and line ends"
            )));
        }
        setup.service.enter_directory();
        let given = build_config(setup.options())?;
        setup.check_owner(given)?;
        Ok(setup)
    }

    /// Fails if this command would create a second node by mistake. `given` is the configuration from the
    /// command line alone.
    fn check_owner(&self, given: Config) -> Result<(), CtlError> {
        let service = &self.service;
        if service.kind() != Kind::Procd {
            // `sudo` may have been used by mistake, and `--state-dir` shows that it was meant. That does not
            // hold on a machine with a service manager, so the options are ignored there.
            let options = if service.kind() == Kind::None { self.options() } else { NodeOptions::default() };
            // Ignore an invalid file: `down` has to work despite it, and `up` reports it later.
            service.check_owner(&self.config_with(options).unwrap_or(given))?;
        }
        if service.is_beside_system() {
            print_error("this concerns your own node; the machine's service is another one, and needs sudo");
        }
        Ok(())
    }

    /// Returns the arguments that are options of the node.
    fn options(&self) -> NodeOptions {
        let Up { nick, bootstrap, mainline_node, tag, state_dir, .. } = &self.args;
        NodeOptions {
            nick: nick.clone(),
            bootstrap: bootstrap.clone(),
            mainline_node: mainline_node.clone(),
            tag: tag.clone(),
            state_dir: state_dir.clone(),
            relay_members: self.args.relay_members.is_some(),
            listen: self.relay.listen.clone(),
            external: self.relay.external.clone(),
            ..NodeOptions::default()
        }
    }

    /// Returns the node options among the arguments, as pairs of name and value.
    fn option_pairs(&self) -> Vec<(&str, &str)> {
        let Up { nick, bootstrap, mainline_node, tag, state_dir, .. } = &self.args;
        let lists = [
            ("nick", nick.as_slice()),
            ("bootstrap", bootstrap),
            ("mainline-node", mainline_node),
            ("tag", tag),
            ("listen", &self.relay.listen),
            ("external", &self.relay.external),
            ("state-dir", state_dir.as_slice()),
        ];
        lists
            .into_iter()
            .flat_map(|(name, values)| values.iter().map(move |value| (name, value.as_str())))
            .collect()
    }

    /// Returns the configuration from the service's file, combined with `options`.
    fn config_with(&self, mut options: NodeOptions) -> Result<Config, CtlError> {
        let file = self.service.file()?;
        if self.service.kind() == Kind::System {
            // The unit passes this option. The contacts that the file refers to are in that directory.
            options.state_dir = Some(SERVICE_STATE_DIRS[0].into());
        }
        build_config(NodeOptions { config: file.exists().then(|| os_text::encode(file)), ..options })
    }

    /// Returns the path of the control socket at which a node with this configuration listens.
    fn socket(&self, config: &Config) -> Result<PathBuf, CtlError> {
        let options = &ReadOptions::of(&config.source).all;
        let socket = match &config.control {
            ControlSocket::At(path) => Some(path.clone()),
            // The option `control` is given but names no path, so it is `off`.
            _ if options.control.is_some() => None,
            _ if self.service.kind() != Kind::None => self.service.socket(),
            ControlSocket::Usual(path) if options.state_dir.is_none() => Some(path.clone()),
            _ => config.kept.as_ref().map(|kept| {
                options
                    .state_dir
                    .as_ref()
                    .and_then(|dir| socket_for_state_dir(os_text::decode(dir)).ok())
                    .unwrap_or(kept.named("control"))
            }),
        };
        socket.ok_or_else(|| {
            CtlError::Failed(
                "this command needs the node's socket; remove 'control off' from its file".into(),
            )
        })
    }

    /// Returns the control sockets at which the service's node may listen, if it was started by hand.
    fn sockets_of_node(&self) -> Result<Vec<PathBuf>, CtlError> {
        if self.service.kind() == Kind::None {
            return Ok(vec![self.socket(&self.config_with(self.options())?)?]);
        }
        let mut sockets = Vec::from_iter(self.service.socket());
        // The service has to be stopped even if its file is invalid.
        if self.service.kind() != Kind::Procd
            && let Ok(config) = self.config_with(self.options())
        {
            if let ControlSocket::At(path) = &config.control {
                sockets.push(path.clone());
            }
            sockets.extend(config.kept.as_ref().map(|kept| kept.named("control")));
        }
        Ok(sockets)
    }

    /// Has OpenWrt's init script store the options and start the service. Returns the node's socket.
    fn start_under_procd(&self) -> Result<PathBuf, CtlError> {
        let mut words = vec![INIT_SCRIPT, "up"];
        for (name, value) in self.option_pairs() {
            words.extend([name, value]);
        }
        let output = io::stdout();
        let errors = io::stderr();
        self.service.run(&words, if self.args.json { errors.as_fd() } else { output.as_fd() })?;
        Ok(self.service.socket().unwrap_or_default())
    }

    /// Writes the configuration and the unit, and starts or updates the service. Returns the node's socket.
    fn configure_and_start(&self, config: &Config) -> Result<PathBuf, CtlError> {
        let service = &self.service;
        let file = service.file()?;
        let socket = self.socket(config)?;
        let installation = service.user_unit()?;
        // The file was read successfully above, unless it is missing.
        let before = fs::read(&file).unwrap_or_default();
        let lines =
            self.lines_to_append(&option_names(&before), &self.config_with(NodeOptions::default())?)?;
        if lines.is_empty() {
            self.report_progress(&format!("{} stays as it is", file.display()))?;
        } else {
            append(&file, &text_input::continuation(&before, &(lines.join("\n") + "\n")))
                .map_err(|e| cannot_write(&file, e))?;
            self.report_progress(&format!("added to {}: {}", file.display(), lines.join(", ")))?;
        }
        let written =
            installation.map(|installation| installation.write(service)).transpose()?.unwrap_or_default();
        for path in &written {
            self.report_progress(&format!("wrote {}", path.display()))?;
        }
        service.warn_of_other_program();
        if service.kind() != Kind::None {
            service.systemctl("enable")?;
        }
        match ControlClient::connect(socket.clone()) {
            Ok(client) => self.update(client, config, !written.is_empty())?,
            // The service may still be running, at a socket that the file no longer names.
            Err(_) if service.kind() != Kind::None => service.systemctl("restart")?,
            Err(_) => {}
        }
        Ok(socket)
    }

    /// Applies the configuration to the running node. Restarts the node only if a reload is not enough.
    fn update(&self, mut client: ControlClient, config: &Config, has_new_unit: bool) -> Result<(), CtlError> {
        let service = &self.service;
        let has_manager = service.kind() != Kind::None;
        let status = client.ask(&Object::command("status"))?.value;
        let has_wrong_key = || {
            check_identity(&status).is_err()
                || (service.kind() != Kind::System && changes::has_other_key(&status, config))
        };
        let is_unsupported = matches!(client.check_release(), Err(CtlError::OldNode));
        let needs_restart = if has_new_unit || is_unsupported || has_wrong_key() {
            true
        } else if has_manager {
            changes::has_fault(&status, REPLACED_PROGRAM_FAULT) || service.is_outdated()?
        } else {
            false
        };
        let outcome = if needs_restart { Reload::NeedsRestart } else { changes::reload(&mut client)? };
        match outcome {
            Reload::Unchanged => {}
            Reload::Applied(options) => {
                if service.kind() == Kind::System {
                    // Only the unit's own reload command can create the directory for received files.
                    service.systemctl("reload")?;
                }
                self.report_progress(&format!("the running node has applied: {options}"))?;
            }
            Reload::NeedsRestart => {
                if has_manager {
                    service.systemctl("restart")?;
                }
                // A node that was started by hand survives the restart, and the service waits for it to exit.
                if client.ask(&Object::command("whoami")).is_err() {
                    return self.report_progress("the service was restarted, to apply the changes");
                }
                print_error(if has_manager {
                    "a node that was started by hand runs without the changes; the service takes over when you end it"
                } else {
                    "the running node needs a restart for the changes: warren down; warren run --no-stdin &"
                });
                return Ok(());
            }
        }
        // The running node may be an interactive chat. The service then starts and waits for it to exit.
        if has_manager { service.systemctl("start") } else { Ok(()) }
    }

    /// Fails unless the answering node has the key that this command configured. The system service is
    /// exempt, since its key cannot be moved by mistake.
    fn check_key(&self, status: &JsonValue, config: &Config, socket: &Path) -> Result<(), CtlError> {
        if self.service.kind() == Kind::System || !changes::has_other_key(status, config) {
            return Ok(());
        }
        let remedy = match self.service.kind() {
            Kind::User => "end that node, or correct the unit that 'systemctl --user cat warren' shows",
            _ => "end that node",
        };
        Err(CtlError::Failed(format!(
            "the node at '{}' has another key than the one that is set up here; {remedy}, and repeat this command",
            socket.display()
        )))
    }

    /// Returns the lines to append to the configuration file. `names` are the options that the file has
    /// already, and `stored` is its configuration. The user's choices are never overridden.
    fn lines_to_append(&self, names: &[String], stored: &Config) -> Result<Vec<String>, CtlError> {
        let options = &ReadOptions::of(&stored.source).all;
        let mut lines = Vec::new();
        // Whether the file has one of the options, or its `no-` form.
        let has = |any: &[&str]| names.iter().any(|name| any.contains(&name.trim_start_matches("no-")));
        if !has(&["remember"]) {
            lines.push("remember".into());
        }
        // `no-public-rooms` is not added if the file has any of these options. With them, the node joins no
        // room by default anyway, and the line would forbid a public room that the user may have named.
        if !has(&["public-rooms", "room", "room-file", "mqtt", "plain"]) {
            lines.push("no-public-rooms".into());
        }
        if self.args.relay_members.is_some() && !stored.is_family_relay() {
            lines.push("relay-members".into());
        }
        for (name, value) in self.option_pairs() {
            let is_in_effect = match name {
                // A `nick` line is added only to replace another nickname in the file. Without such a line
                // the node remembers its name itself, and `warren nick` can change it.
                "nick" => options.nick.as_ref().is_none_or(|nick| nick == value),
                "bootstrap" => stored.bootstrap.iter().any(|addr| addr.to_string() == value),
                "mainline-node" => options.mainline_node.iter().any(|node| node == value),
                "tag" => options.tag.iter().any(|tag| tag.eq_ignore_ascii_case(value)),
                "listen" if features::FAMILY_RELAY.is_built => {
                    self.relay.is_port_among(&stored.listen)
                        || (options.no_ipv6 && value.starts_with("/ip6/"))
                }
                "external" if features::FAMILY_RELAY.is_built => {
                    stored.external.iter().any(|addr| addr.to_string() == value)
                }
                // The remaining option is `state-dir`. It may be added only while the user has no node yet.
                _ if stored.kept == Some(Kept::in_dir(value.as_ref())) => true,
                _ if options.state_dir.is_none()
                    && matches!(&stored.identity, IdentitySource::State(key) if !key.exists()) =>
                {
                    false
                }
                _ => {
                    return Err(CtlError::Usage(format!(
                        "you have a node already; for a second one: warren run --remember --no-public-rooms --state-dir '{value}'"
                    )));
                }
            };
            let quote = if value.contains([' ', '#', ',', ';', '\'']) { "\"" } else { "" };
            let line = format!("{name} {quote}{value}{quote}");
            if !is_in_effect && !lines.contains(&line) {
                lines.push(line);
            }
        }
        Ok(lines)
    }

    /// Sets the nickname from `--nick`, or to the host name if the node has none.
    fn name_node(&self, client: &mut ControlClient, status: &JsonValue) -> Result<(), CtlError> {
        // The default nickname is the end of the peer ID.
        let is_nameless = status.text("peerId").ends_with(status.text("nick"));
        let host = files::host_name().map(|host| host[..host.floor_char_boundary(NICK_BYTES)].to_owned());
        if let Some(nick) = &self.args.nick {
            client.ask(&Object::command("nick").text("nick", nick))?;
        } else if is_nameless && let Some(host) = &host {
            match client.ask(&Object::command("nick").text("nick", host)) {
                // A leaf keeps the name that its hub has given it. It refuses another nickname with the code
                // `contact`.
                Err(CtlError::Refused(refusal)) if refusal.is("contact") => {}
                result => _ = result?,
            }
        }
        Ok(())
    }

    /// Arranges for nodes in other networks to find this one, through a relay or the mainline DHT. If
    /// `is_invited`, the user is not asked about the DHT, since the invitation determines whether it is
    /// needed.
    fn choose_discovery(
        &self,
        client: &mut ControlClient,
        status: &JsonValue,
        config: Option<&Config>,
        is_invited: bool,
    ) -> Result<(), CtlError> {
        if self.args.mainline {
            client.ask(&Object::command("mainline").text("state", "on"))?;
        }
        if let Some(host) = &self.args.relay_members {
            let port = self.relay.port;
            return self.report_progress(&format!(
                "it relays for its members and contacts if TCP and UDP port {port} lead here; give their 'warren up' \
                 the option --bootstrap {host}"
            ));
        }
        if has_named_peers(status) || config.is_some_and(Config::is_family_relay) {
            return Ok(());
        }
        let prompt = if is_invited || self.args.json {
            mainline::Prompt::Never
        } else {
            mainline::Prompt::IfUndecided
        };
        if mainline::offer(client, TO_INVITE, prompt)? {
            self.report_progress("other homes meet it in BitTorrent's DHT")?;
        } else if !is_invited && status.list("external").is_empty() {
            self.report_progress("it is found in this network only; for other homes, repeat this with --mainline or --bootstrap RELAY")?;
        }
        Ok(())
    }

    /// Joins the invitation's room or pairs by the code, if either was given, and waits for the result.
    fn join_or_pair(
        &self,
        client: &mut ControlClient,
        invitation: Option<Invitation>,
        socket: String,
    ) -> Result<(), CtlError> {
        let control = Some(socket);
        let json = self.args.json;
        let code = self.args.invitation.clone();
        let invitation = if features::ROOMS.is_built { invitation } else { None };
        let Some(invitation) = invitation else {
            if !code.is_empty() {
                let before = client.ask(&Object::command("whoami"))?.value;
                pair_running_node(&Pair { control, json, code, ..Pair::default() })?;
                let after = client.ask(&Object::command("whoami"))?.value;
                for room in after.texts("rooms") {
                    if features::ROOMS.is_built && !before.texts("rooms").contains(&room) {
                        await_listing(client, room);
                    }
                }
            }
            return Ok(());
        };
        // This does the same as `warren join INVITATION`. The closure declines to start a temporary node.
        orders::run(
            &Ctl { control, json, ..Ctl::default() },
            "join",
            &commands::join_values(invitation.to_string()),
            |_| Err(String::new()),
        )?;
        if invitation.secret.as_ref().is_some_and(|secret| secret.is_leaf) {
            // This node has become a leaf.
            return hub::await_link(client, &invitation.room);
        }
        let _waiting = waiting(&"a member of the room");
        let has_reached_member = &mut || {
            let roster = client.ask(&Object::command("members").show("room", &invitation.room));
            roster.is_ok_and(|roster| {
                roster.value.list("devices").iter().any(|device| device.has("online") && !device.has("local"))
            })
        };
        if invitation.secret.as_ref().is_none_or(|secret| secret.role == Role::Keeper) {
            // A keeper does not wait for a member.
            return Ok(());
        }
        if !poll_until(limits::UP_MEETING, has_reached_member) {
            // A member may have answered that the room does not admit this node, or not without an owner.
            if let Err(CtlError::Refused(refusal)) =
                client.ask(&Object::command("members").show("room", &invitation.room))
                && !refusal.is_opening()
            {
                return Err(CtlError::Failed(format!(
                    "this node is set up, but is no member: {}",
                    refusal.why
                )));
            }
            let status = client.ask(&Object::command("status"))?.value;
            return Err(CtlError::Failed(format!(
                "this node is set up, but has reached no member yet: {}",
                status.text("advice")
            )));
        }
        await_listing(client, invitation.room.as_str());
        Ok(())
    }

    /// Prints a progress message. With `--json` it goes to standard error, so that the output is only JSON.
    fn report_progress(&self, text: &str) -> Result<(), CtlError> {
        if self.args.json {
            print_error(text);
            return Ok(());
        }
        print_progress(&one_line(text))
    }
}

impl TemporaryNode {
    fn start(spawn: Spawn, socket: &Path) -> Result<Self, CtlError> {
        let words = [
            files::own_program(),
            "run".into(),
            "--no-stdout".into(),
            "--json".into(),
            "--control".into(),
            os_text::encode(socket),
        ];
        let start = || {
            let (_input, theirs) = UnixStream::pair()?;
            Ok(TemporaryNode { child: spawn(&words, "RUST_LOG=error", [theirs.as_fd(); 2])?, _input })
        };
        start().map_err(|e: io::Error| CtlError::Start(e.to_string()))
    }

    fn has_ended(&self) -> bool {
        !matches!(waitpid(Some(self.child), WaitOptions::NOHANG), Ok(None))
    }
}

impl Drop for TemporaryNode {
    /// Stops the node, and waits until it has saved its state. The node reports any failure itself.
    fn drop(&mut self) {
        if !self.has_ended() {
            let _ = kill_process(self.child, Signal::TERM)
                .and_then(|()| waitpid(Some(self.child), WaitOptions::empty()));
        }
    }
}

/// Whether a node's status lists a bootstrap peer or a relay that the user has configured.
fn has_named_peers(status: &JsonValue) -> bool {
    status.list("named").iter().any(|host| host.text("kind") != "stun")
}

/// Whether an invitation is for a member or an owner, and not for a leaf or a keeper.
fn makes_member(invitation: &Invitation) -> bool {
    invitation.secret.as_ref().is_some_and(|secret| !secret.is_leaf && secret.role != Role::Keeper)
}

/// Waits briefly for a reservation if the node has a bootstrap peer or a relay, and warns if it gets none.
fn await_reservation(client: &mut ControlClient, status: &JsonValue) {
    if !has_named_peers(status) {
        return;
    }
    let has_reservation =
        &mut || client.ask(&Object::command("nat")).is_ok_and(|nat| !nat.value.list("relays").is_empty());
    if !poll_until(RELAY_RESERVATION_WAIT, has_reservation) {
        print_error("no relay has given this node a place yet; 'warren status' says whether it needs one");
    }
}

/// Waits briefly for an owner to add this node to the roster of a room, since that determines the node's
/// name.
fn await_listing(client: &mut ControlClient, room: &str) {
    let members = Object::command("members").text("room", room);
    let may_be_listed_soon = |roster: &JsonValue| {
        let is_owner_online = |device: &JsonValue| device.has("online") && device.text("role") == "owner";
        !names::is_listed(roster) && roster.list("devices").iter().any(is_owner_online)
    };
    poll_until(LISTING_WAIT, &mut || {
        !client.ask(&members).is_ok_and(|roster| may_be_listed_soon(&roster.value))
    });
}

/// Builds a node's configuration from options, and reports invalid ones as a usage error.
fn build_config(options: NodeOptions) -> Result<Config, CtlError> {
    config_of(options).map_err(|e| CtlError::Usage(e.to_string()))
}

/// Appends to a file, or creates it. An existing file keeps its owner, its mode and its links.
fn append(path: &Path, bytes: &[u8]) -> io::Result<()> {
    if path.symlink_metadata().is_err() {
        return files::write_atomically(path, bytes);
    }
    let mut file = File::options().append(true).open(path)?;
    let length = file.metadata()?.len();
    // Undo a partial write, since half a line would keep the node from starting.
    file.write_all(bytes).inspect_err(|_| drop(file.set_len(length)))?;
    durable::sync(&file)
}
