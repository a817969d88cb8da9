//! Turns options into settings: the command line and the configuration file go in, and a validated [`Config`]
//! or one clear error comes out.
//!
//! `cli` parses the options into strings, and `warren_engine::settings` defines the validated types. This module
//! runs at the start, and again for each reload.

pub(super) mod file;
mod jobs;
pub(crate) mod mainline;
mod mqtt;
pub(super) mod names;
pub(crate) mod relay;
pub(crate) mod reload;
pub(crate) mod subcommands;
mod without_rooms;

use std::{net::SocketAddr, path::PathBuf};

use warren_base::files::os_text;
use warren_engine::{
    logs::LogConfig,
    settings::{
        Config, ConfigSource, IdentitySource, access, at_most,
        common::CommonSettings,
        error::ConfigError,
        file_rule,
        jobs::BoardSettings,
        keep, path,
        rooms::{NamedRooms, named_rooms},
        service::{self, control, log_format},
        sites::web_hosts,
        state::{Kept, usual_state_dir},
        sync,
        transports::{everywhere, transports, web_origins},
        tunnels::{forward_rules, tunnel_config},
    },
};
use warren_gossip::internal::{
    self as gossip,
    limits::{MESH, MESH_DEGREES},
};
use warren_model::{
    DEFAULT_ROOM, DiskKeep, Invitation, Keep, OfflineAfter, error_stream::print_error, features,
    limits::TEXT_BYTES, profile, spelling,
};
use warren_net::internal::{
    discovery::dht_query::DhtNetwork, limits::ADDRESSES, nat::limits::STUN_SERVER_NAMES, scope::Prefix,
    server_name::ServerName, transport::TransportSet,
};
use warren_rooms::limits::AUTHOR_RATE_MOST;

use self::{mqtt::check_mqtt, relay::check_relay, reload::ReadOptions};
use crate::app::{
    cli::{self, NodeOptions},
    config::mainline::mainline_config,
    limits,
};

/// `--stun-server public`: the servers of Google and Twilio.
const PUBLIC_STUN: [(&str, u16); 2] = [("stun.l.google.com", 19302), ("global.stun.twilio.com", 3478)];

/// Validates the options of a command line, together with those of the configuration file that it names.
pub(crate) fn config_of(given: NodeOptions) -> Result<Config, ConfigError> {
    read_config(given, false)
}

/// Like [`config_of`]. `is_default_file` is true if the configuration file is the user's default one, and
/// was not set explicitly with `--config`. The command line's rooms then come before those of the file.
pub(crate) fn read_config(given: NodeOptions, is_default_file: bool) -> Result<Config, ConfigError> {
    let (file, mut all) = file::ConfigFile::read(&given)?;
    let config_file_room_count = all.room.len();
    all.merge(&given);
    // OpenWrt's init script asks in this way which options a build has.
    if given.check {
        given.check_built()?;
    }
    if let Some(fault) = without_rooms::leave_out(&mut all) {
        if given.check {
            print_error(&fault);
        }
        all.skipped.push(fault);
    }
    // `all` is stored for reloads as it is now. In `options`, the room file and the names are resolved.
    let mut options = all.clone();
    let room_file_rooms =
        options.room_file.take().as_deref().map(file::room_file).transpose()?.unwrap_or_default();
    let mut blank_files = Vec::new();
    if let Some(path) = &all.room_file
        && room_file_rooms.is_empty()
        && !file::has_only_comments(path)
    {
        blank_files.push(path.clone());
    }
    let mut given_room_count = given.room.len();
    if given.room_file.is_some() {
        given_room_count += room_file_rooms.len();
    }
    options.room.extend(room_file_rooms);
    if features::ROOMS.is_built && is_default_file && (given_room_count > 0 || given.room_file.is_some()) {
        put_given_rooms_first(&mut options, &given, config_file_room_count, given_room_count);
    }
    warn_of_truncated_invitations(&options.room);
    warn_of_thousands(&all);
    // With an empty room file and no other room, `check` may add the default room. It is removed below.
    let has_only_empty_room_file = all.room_file.is_some() && options.room.is_empty();
    let options = if features::PAIRING.is_built {
        names::resolve_with_stored_contacts(options).map_err(|e| file.locate_error(e, &given))?
    } else {
        options
    };
    let mut config = check(options).map_err(|e| file.locate_error(e, &given))?;
    // A certificate that the MQTT server cannot use is an error here only with `--check`.
    if let Some(why) = config.mqtt_files.obstacle()
        && given.check
    {
        return Err(file.locate_error(ConfigError::Mqtt(why), &given));
    }
    let has_no_room_option = all.room.is_empty() && all.room_file.is_none();
    let is_in_default_room = !config.rooms.is_empty() && (has_only_empty_room_file || has_no_room_option);
    let blank_config = match &given.config {
        Some(path) if file.is_blank() => Some(path.clone()),
        _ => None,
    };
    blank_files.extend(blank_config);
    // A device such as `/dev/null` is empty on purpose.
    let blank_file = blank_files.iter().find(|path| os_text::decode(path).is_file());
    let blank_file = if features::ROOMS.is_built {
        blank_file.or(file::BLANK_ENVIRONMENT_FILE.get()).cloned()
    } else {
        None
    };
    // `empty_file` is the file that should have listed the node's rooms, but is empty.
    let empty_file = if is_in_default_room { all.room_file.clone().or(blank_file.clone()) } else { None };
    if empty_file.is_some() {
        config.rooms.clear();
    }
    let bare_invitations = std::mem::take(&mut config.source.bare_invitations);
    config.source = ReadOptions { given, all, is_default_file, blank_files }.into_source(empty_file);
    config.source.bare_invitations = bare_invitations;
    config.source.blank_file = blank_file;
    Ok(config)
}

/// Moves the rooms that the command line names to the front, since typed lines go to the first room.
///
/// `options.room` has the rooms of the configuration file, of the command line and of the room file, in this
/// order. `given_room_count` includes those of the room file only if the command line names that file.
fn put_given_rooms_first(
    options: &mut NodeOptions,
    given: &NodeOptions,
    config_file_room_count: usize,
    given_room_count: usize,
) {
    if given_room_count == 0 {
        // The command line names only an empty room file, so the node joins no room.
        options.room.clear();
    } else {
        options.room[..config_file_room_count + given_room_count].rotate_left(config_file_room_count);
    }
    // The file's `publish` texts are meant for the file's first room, which is no longer the first.
    if options.room.len() > given_room_count {
        options.publish.clone_from(&given.publish);
    }
}

/// Warns of each invitation with nothing after the room's name, which may have been cut short. That is no
/// error, since it is also a valid invitation to a public room, without an address.
fn warn_of_truncated_invitations(rooms: &[String]) {
    for room in rooms {
        if Invitation::begins(room) && !room.contains(['?', '#', '%']) {
            print_error(&format!(
                "'{room}' has no key, and means a room by its name alone; if it was cut short, copy all of it"
            ));
        }
    }
}

/// Warns of amounts such as `1.000`, whose dot may be meant as a thousands separator.
fn warn_of_thousands(options: &NodeOptions) {
    let NodeOptions { keep, keep_bytes, keep_disk, circuit_mib, circuit_minutes, network_mib, .. } = options;
    let amounts =
        [keep, keep_bytes, keep_disk, circuit_mib, circuit_minutes, network_mib].into_iter().flatten();
    for value in amounts.chain(&options.allow_files).chain(&options.accept_files) {
        if spelling::may_be_thousands(value) {
            print_error(&format!(
                "the dot in '{value}' is read as a decimal point; for thousands, leave it out"
            ));
        }
    }
}

/// Validates the merged options for `warren run` or `warren relay`.
fn check(options: NodeOptions) -> Result<Config, ConfigError> {
    if features::ROOMS.is_built {
        options.check_built()?;
    }
    if options.no_public_rooms && (options.plain || options.mqtt_public) {
        return Err(ConfigError::Conflict(
            "no-public-rooms",
            if options.plain { "plain" } else { "mqtt-public" },
        ));
    }
    if features::FAMILY_RELAY.is_built && options.relay_members && options.no_relaying {
        return Err(ConfigError::Conflict("relay-members", "no-relaying"));
    }
    match options.mode {
        cli::Mode::Run => check_node(options, &[DEFAULT_ROOM], None),
        cli::Mode::Relay => check_relay(options),
    }
}

/// Validates the options that all nodes have. `relay_port` is set if the node is a relay, and is its port.
// Values are taken with `take`, not moved out. After a partial move, the compiler would generate code at each
// `?` that drops the remaining options one by one.
fn check_node(
    mut options: NodeOptions,
    default_rooms: &[&str],
    relay_port: Option<u16>,
) -> Result<Config, ConfigError> {
    let transports = transports(options.tcp_only, options.disable_udp, options.quic_only)?;
    let mainline = mainline_config(&options)?;
    let udp_port = udp_port(&options, transports)?;
    let tunnels = tunnel_config(
        &options.allow_forward,
        &options.operator,
        &options.allow_exec,
        &options.fleet,
        &options.lan_domain,
    )?;
    let (mqtt, mqtt_files) = check_mqtt(&options)?;
    let default_rooms = if mqtt.is_some() { &[] } else { default_rooms };
    options.room.extend(options.room_file.as_deref().map(file::room_file).transpose()?.unwrap_or_default());
    let NamedRooms { rooms, invitation_addrs, inviters, secrets, bare_invitations } =
        named_rooms(&options.room, default_rooms)?;
    let default_listen = everywhere(relay_port.unwrap_or(0), udp_port, !options.no_ipv6, transports);
    let keep = keep::keep(options.keep.as_deref(), options.keep_bytes.as_deref())?;
    let common = common(&options).check(transports, default_listen, invitation_addrs, keep)?;
    check_publish(&options.publish)?;
    let (allow, deny) = access::lists(&options.allow, &options.deny)?;
    let state_dir = path("state-dir", options.state_dir.take())?;
    let identity =
        identity_source(options.identity.take(), options.secret_key_seed.take(), state_dir.clone())?;
    let (metrics, web) = server_addresses(&mut options)?;
    Ok(Config {
        stun_servers: stun_servers(&options.stun_server)?,
        web_origins: web_origins(&options.allow_origin)?,
        web_hosts: web_hosts(&options.web_host, web.is_some())?,
        lan: lan(&options.lan)?,
        mdns_interfaces: mdns_interfaces(&options.mdns_interface)?,
        dht: dht(options.dht.take(), options.no_discovery)?,
        mainline,
        allow,
        deny,
        tunnels,
        forwards: forward_rules(&options.forward, &options.socks)?,
        author_rate: author_rate(options.author_rate.as_deref())?,
        offline_after: options.offline_after.as_deref().map(offline_after).transpose()?,
        mesh_sizes: mesh_sizes(options.mesh_degree.as_deref())?,
        file_rules: file_rule::rules(&options.accept_files, &options.allow_files)?,
        is_relay: relay_port.is_some(),
        needs_key_file: relay_port.is_some() || state_dir.is_some(),
        private_rooms: Kept::private_rooms(&identity, state_dir.clone()),
        kept: Kept::new(&identity, state_dir),
        source: ConfigSource { bare_invitations, ..ConfigSource::default() },
        rooms,
        secrets,
        inviters,
        remembers: options.remember && !options.no_remember,
        control: control(options.control.take(), &identity)?,
        identity,
        identity_out: path("identity-out", options.identity_out.take())?,
        publish: std::mem::take(&mut options.publish),
        stdin: !options.no_stdin,
        has_output: !options.no_stdout,
        json: options.json,
        live: options.live,
        plain: options.plain,
        history: path("history", options.history.take())?,
        disk: disk(&options, keep)?,
        has_explicit_sync: options.sync.is_some(),
        metrics,
        web,
        mqtt,
        mqtt_files,
        mqtt_late: options.mqtt_late,
        mqtt_site: options.mqtt_site,
        no_runner: options.no_runner,
        unconfined_jobs: options.unconfined_jobs,
        board: BoardSettings { tags: tags(&options.tag)?, limits: jobs::time_limits(&options)? },
        log: LogConfig { verbosity: options.verbose, format: log_format(options.log_format.take())? },
        ..common
    })
}

/// Takes the addresses of `--metrics` and `--web`.
fn server_addresses(
    options: &mut NodeOptions,
) -> Result<(Option<SocketAddr>, Option<SocketAddr>), ConfigError> {
    // The port numbers are not defaults, but the examples that an error message suggests.
    let metrics = if features::METRICS.is_built {
        service::address("metrics", options.metrics.take(), 9464)?
    } else {
        None
    };
    let web = if features::WEB.is_built { service::address("web", options.web.take(), 8080)? } else { None };
    service::check_distinct_addresses(metrics, web)?;
    Ok((metrics, web))
}

/// Returns the settings for the history on disk.
fn disk(options: &NodeOptions, keep: Keep) -> Result<DiskKeep, ConfigError> {
    if !features::HISTORY.is_built {
        return Ok(DiskKeep::default());
    }
    Ok(DiskKeep {
        age: options.keep.is_some().then_some(keep.age),
        bytes: options.keep_disk.as_deref().map(keep::disk_bytes).transpose()?,
        is_lazy: options.sync.as_deref().map_or(Ok(false), sync::is_lazy)?,
        ..DiskKeep::default()
    })
}

/// Copies the options that [`CommonSettings`] validates.
fn common(options: &NodeOptions) -> CommonSettings {
    CommonSettings {
        nick: options.nick.clone(),
        listen: options.listen.clone(),
        bootstrap: options.bootstrap.clone(),
        relay: options.relay.clone(),
        external: options.external.clone(),
        mailbox: options.mailbox.clone(),
        mailbox_for: options.mailbox_for.clone(),
        batch_texts: options.batch_texts.clone(),
        no_typing: options.no_typing,
        no_mdns: options.no_mdns,
        no_discovery: options.no_discovery,
        no_portmap: options.no_portmap,
        no_relaying: options.no_relaying,
        relay_members: options.relay_members,
        metered: options.metered,
    }
}

/// Decides where the node's key comes from: a seed, the file of `--identity`, the state directory, or else a
/// temporary key.
fn identity_source(
    file: Option<String>,
    seed: Option<String>,
    state_dir: Option<PathBuf>,
) -> Result<IdentitySource, ConfigError> {
    if file.is_some() && seed.is_some() {
        return Err(ConfigError::Conflict("identity", "secret-key-seed"));
    }
    if let Some(seed) = seed {
        return Ok(IdentitySource::Seed(number("secret-key-seed", &seed, 0, u64::MAX)?));
    }
    if let Some(file) = path("identity", file)? {
        return Ok(IdentitySource::File(file));
    }
    Ok(match state_dir.or_else(usual_state_dir) {
        Some(dir) => IdentitySource::State(dir.join("identity.key")),
        None => IdentitySource::Temporary,
    })
}

fn stun_servers(values: &[String]) -> Result<Vec<ServerName>, ConfigError> {
    let values = if features::STUN.is_built { values } else { &[] };
    let mut servers = Vec::new();
    for value in values {
        if spelling::keyword(value) == "public" {
            servers.extend(PUBLIC_STUN.map(|(host, port)| ServerName { host: host.into(), port }));
        } else {
            servers.push(value.parse()?);
        }
    }
    at_most("stun-server", servers.len(), STUN_SERVER_NAMES)?;
    Ok(servers)
}

/// Returns the port of `--udp-port`, if that option is given.
fn udp_port(options: &NodeOptions, transports: TransportSet) -> Result<Option<u16>, ConfigError> {
    let Some(value) = &options.udp_port else { return Ok(None) };
    if !transports.has_quic() {
        let other = if options.tcp_only { "tcp-only" } else { "disable-udp" };
        return Err(ConfigError::Conflict("udp-port", other));
    }
    if !options.listen.is_empty() {
        return Err(ConfigError::Conflict("udp-port", "listen"));
    }
    Ok(Some(number("udp-port", value, 1, u16::MAX.into())? as u16))
}

fn check_publish(texts: &[String]) -> Result<(), ConfigError> {
    at_most("publish", texts.len(), limits::PUBLISH_AT_START)?;
    for text in texts {
        if text.is_empty() {
            return Err(ConfigError::Empty("publish"));
        }
        if text.len() > TEXT_BYTES {
            return Err(ConfigError::PublishTooLong(text.len()));
        }
    }
    Ok(())
}

/// Returns the three sizes that bound the gossip mesh, for `--mesh-degree`.
fn mesh_sizes(degree: Option<&str>) -> Result<[usize; 3], ConfigError> {
    let Some(degree) = degree else { return Ok(MESH) };
    let [least, most] = MESH_DEGREES;
    Ok(gossip::limits::mesh_sizes(number("mesh-degree", degree, least as u64, most as u64)? as usize))
}

fn offline_after(value: &str) -> Result<OfflineAfter, ConfigError> {
    // A number without a unit means seconds (1000 ms). `Grant` is the general error for any option's value.
    let time = spelling::time(value, 1000).filter(|time| time.subsec_nanos() == 0);
    time.and_then(|time| OfflineAfter::new(time.as_secs())).ok_or_else(|| ConfigError::Grant {
        option: "offline-after",
        why: format!("'{value}' is not a time in whole seconds from 1s to 60s, as 5s"),
    })
}

fn author_rate(value: Option<&str>) -> Result<Option<u32>, ConfigError> {
    let rate = |value| number("author-rate", value, 1, AUTHOR_RATE_MOST);
    Ok(value.map(rate).transpose()?.map(|rate| rate as u32))
}

fn tags(values: &[String]) -> Result<Vec<String>, ConfigError> {
    let values = if features::EXEC.is_built { values } else { &[] };
    let mut tags = Vec::new();
    for value in values {
        let tag = profile::parse_tag(value).map_err(|why| ConfigError::Grant { option: "tag", why })?;
        if !tags.contains(&tag) {
            tags.push(tag);
        }
    }
    at_most("tag", tags.len(), profile::CONFIGURED_TAGS)?;
    Ok(tags)
}

fn lan(values: &[String]) -> Result<Vec<Prefix>, ConfigError> {
    at_most("lan", values.len(), ADDRESSES)?;
    values.iter().map(|value| Ok(spelling::bare(value).parse()?)).collect()
}

/// Validates the names of `--mdns-interface`. The interfaces need not exist yet.
fn mdns_interfaces(values: &[String]) -> Result<Vec<String>, ConfigError> {
    let values = if features::MDNS.is_built { values } else { &[] };
    let mut names = Vec::new();
    for value in values {
        let name = spelling::bare(value);
        if !(1..libc::IFNAMSIZ).contains(&name.len()) || name.contains(['/', ':', ',', ' ']) {
            let why = format!("'{value}' is not the name of an interface; 'ip link' lists them");
            return Err(ConfigError::Grant { option: "mdns-interface", why });
        }
        names.push(name);
    }
    Ok(names)
}

/// Returns the DHT to join, if any. The value of `--dht` is validated even with `--no-discovery`.
fn dht(value: Option<String>, no_discovery: bool) -> Result<Option<DhtNetwork>, ConfigError> {
    let network = match value.as_deref() {
        None | Some("private") => Some(DhtNetwork::Private),
        Some("public") => Some(DhtNetwork::Public),
        Some("off") => None,
        Some(value) => return Err(ConfigError::Dht { value: value.into(), known: "private, public or off" }),
    };
    Ok(if no_discovery { None } else { network })
}

/// Parses an option's value as a whole number within an inclusive range.
fn number(option: &'static str, value: &str, least: u64, most: u64) -> Result<u64, ConfigError> {
    let number = spelling::bare(value).parse().ok().filter(|n| (least..=most).contains(n));
    number.ok_or_else(|| ConfigError::Number { option, value: value.into(), least, most })
}

#[cfg(test)]
#[cfg(feature = "default")]
mod tests;
