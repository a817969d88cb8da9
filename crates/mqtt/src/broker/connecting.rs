//! Handles CONNECT and DISCONNECT (3.1, 3.2 and 3.14 of MQTT 5): authenticates a client, attaches its
//! connection to a session, and detaches it again when the connection closes.
//!
//! In the broker's table, a session with an empty name is free.

use std::time::Duration;

use warren_engine::settings::{AclLine, MqttUser};
use warren_model::series::Value;

use super::{Broker, RoomState};
use crate::{
    connection::Connection,
    device::Device,
    limits,
    packet::{self, CONNACK, DISCONNECT, Properties, Reader, Reason, write_property},
    session::Session,
};

/// Maximum time for which a session outlives its connection: a week. MQTT 3.1.1 defines no expiry.
const MQTT_SESSION_SECONDS: u32 = 7 * 24 * 60 * 60;

/// How long a CONNECT waits for the pending packets of the connection that it takes over. It is longer than a
/// subscriber can hold them up.
const MQTT_TAKEOVER: Duration = Duration::from_secs(2);

/// Maximum length of a client identifier. The specification requires at least 23 bytes.
const MQTT_NAME_BYTES: usize = 256;

// Connect flags (3.1.2.3).
const RESERVED: u8 = 0x01;
const CLEAN: u8 = 0x02;
const WILL: u8 = 0x04;
const WILL_QOS: u8 = 0x18;
const WILL_RETAIN: u8 = 0x20;
const PASSWORD: u8 = 0x40;
const USER: u8 = 0x80;

/// The bit of the protocol level that marks a bridge: mosquitto's `try_private`.
const BRIDGE: u8 = 0x80;

/// The fields of a CONNECT packet.
#[derive(Default)]
struct Connect<'a> {
    flags: u8,
    /// In seconds.
    keep_alive: u16,
    properties: Properties<'a>,
    /// The client identifier.
    name: &'a str,
    will: Value<'a>,
    user: &'a str,
    password: &'a [u8],
}

impl<'a> Connect<'a> {
    /// Parses the part of a CONNECT that follows the protocol level.
    fn read(mut body: Reader<'a>, &Connection { is_v5, is_v31, .. }: &Connection) -> Result<Self, Reason> {
        let flags = body.byte()?;
        let keep_alive = body.short()?;
        let properties = body.properties(is_v5, packet::CONNECT_PROPERTIES)?;
        let mut connect = Connect { flags, keep_alive, properties, name: body.text()?, ..Connect::default() };
        if flags & WILL != 0 {
            let Properties(properties) = body.properties(is_v5, packet::WILL_PROPERTIES)?;
            let qos = (flags & WILL_QOS) >> 3;
            connect.will = Value { properties, qos, subject: body.text()?, bytes: body.bytes()? };
        }
        // In MQTT 3.1, the packet may end before the fields that its flags announce.
        let is_omitted = |body: &Reader<'_>| is_v31 && body.0.is_empty();
        if flags & USER != 0 && !is_omitted(&body) {
            connect.user = body.text()?;
        }
        if flags & PASSWORD != 0 && !is_omitted(&body) {
            connect.password = body.bytes()?;
        }
        let forbidden = if flags & WILL == 0 { RESERVED | WILL_QOS | WILL_RETAIN } else { RESERVED };
        let has_forbidden_flags = flags & forbidden != 0 && !is_v31;
        if has_forbidden_flags || !body.0.is_empty() {
            return Err(Reason::Malformed);
        }
        let needs_name = is_v31 || !is_v5 && flags & CLEAN == 0;
        if connect.name.len() > MQTT_NAME_BYTES || connect.name.is_empty() && needs_name {
            return Err(Reason::ClientId);
        }
        Ok(connect)
    }
}

impl Broker {
    /// Replaces the users and the ACL, and updates the permissions of all sessions. Returns the previous
    /// users.
    pub(crate) fn set_access(&mut self, users: Vec<MqttUser>, acl: Option<Vec<AclLine>>) -> Vec<MqttUser> {
        self.users.acl = acl;
        for session in &mut self.sessions {
            session.queue.permissions = self.users.permissions(&session.user, &session.client_id);
        }
        std::mem::replace(&mut self.users.known, users)
    }

    /// Whether a reload has made a connection's user or password invalid. `previous_users` is the result of
    /// [`Self::set_access`].
    pub(crate) fn is_revoked(&self, connection: &Connection, previous_users: &[MqttUser]) -> bool {
        self.slot(connection).is_some_and(|slot| {
            !self.users.still_admits(&self.sessions[slot].user, &connection.password, previous_users)
        })
    }

    pub(crate) fn has_passwords(&self) -> bool {
        !self.users.known.is_empty()
    }

    /// Closes a connection, and detaches it from its session. Appends the reason to its output, if the
    /// protocol version has a way to report it.
    pub fn close(&mut self, connection: &mut Connection, reason: Reason) {
        let out = &mut connection.output;
        // The bytes of a CONNACK are the flags and the reason. In MQTT 5, both packets end with a 0 for the
        // length of their properties.
        match (connection.slot, connection.is_v5, reason.return_code()) {
            _ if reason == Reason::Closed => {}
            (Some(_), true, _) => packet::write(out, DISCONNECT, &[&[reason as u8, 0]]),
            (None, true, _) => packet::write(out, CONNACK, &[&[0, reason as u8, 0]]),
            (None, false, Some(code)) => packet::write(out, CONNACK, &[&[0, code]]),
            _ => {}
        }
        if let Some(ip) = connection.ip
            && !matches!(reason, Reason::Closed | Reason::Stopping)
        {
            let name = connection.slot.map_or_else(String::new, |slot| self.sessions[slot].client_id.clone());
            self.report(format_args!("client {name:?} at {ip} {}", reason.text()));
        }
        self.turn_work += 1;
        self.uploads.abandon(connection);
        // Publishers were waiting for this client. For a while they wait for no new connection, so that a
        // slow client cannot hold them up again by reconnecting.
        if connection.congested_until.is_some() {
            self.no_waiting_until = self.now.after(limits::MQTT_IMPATIENT);
        }
        let Some(slot) = self.slot(connection) else { return };
        self.detach(slot);
        if reason == Reason::Quota {
            self.end_session(slot);
        }
    }

    /// Handles a CONNECT. Pauses the connection if the packet has to wait: a client that takes over a session
    /// waits, for at most `MQTT_TAKEOVER`, until the pending packets of the session's previous connection are
    /// handled.
    pub(super) fn on_connect(
        &mut self,
        mut body: Reader<'_>,
        connection: &mut Connection,
    ) -> Result<(), Reason> {
        read_protocol(&mut body, connection)?;
        let Connect { flags, keep_alive, properties, name, will, user, password } =
            Connect::read(body, connection)?;
        // Before MQTT 5, a session that is not clean never expires.
        let default_expiry = if connection.is_v5 || flags & CLEAN != 0 { 0 } else { u32::MAX };
        let expiry = properties.number(packet::SESSION_EXPIRY).unwrap_or(default_expiry);
        // While the stored sessions cannot be read (`lacks_sessions`), persistent clients are refused.
        if self.room_state != RoomState::Open || self.lacks_sessions && expiry > 0 {
            return Err(Reason::Unavailable);
        }
        connection.is_paused = self.now < connection.last_packet_at.after(MQTT_TAKEOVER)
            && self.sessions.iter().any(|other| other.has_input_backlog && other.client_id == name);
        if connection.is_paused {
            return Ok(());
        }
        let user = self.users.check(user, password, connection.ip, self.now).ok_or(Reason::Password)?;
        let will_delay = Properties(will.properties).number(packet::WILL_DELAY).unwrap_or(0);
        let will = if flags & WILL != 0 {
            Some(self.validate_message(&will, flags & WILL_RETAIN != 0)?)
        } else {
            None
        };
        self.latest_connection_number = self.latest_connection_number.wrapping_add(1).max(1);
        // This state lets the broker notice that the client has moved to another broker (see `wills.rs`).
        let device = Device::new(name, will.as_deref(), self.now);
        // The broker chooses an identifier for a client that has none.
        let assigned_id = name
            .is_empty()
            .then(|| format!("warren-{}-{}", self.outbox.position.series, self.latest_connection_number));
        let name = assigned_id.as_deref().unwrap_or(name);
        let slot = self.find_slot(name, user, flags & CLEAN != 0)?;

        let session = &mut self.sessions[slot];
        // MQTT 3.1 has no Session Present flag.
        let is_present = resume(session) && !connection.is_v31;
        write_connack(
            connection,
            is_present,
            expiry,
            assigned_id.as_deref(),
            self.payloads.max_payload_bytes(),
        );
        session.client_id = name.into();
        session.user = user.into();
        session.queue.permissions = self.users.permissions(user, name);
        session.queue.deferred.on_connect(self.log.end());
        session.connection_number = self.latest_connection_number;
        session.offline_since = None;
        session.will = will;
        session.will_delay = will_delay;
        session.device = device;
        // The journal, in which sessions survive a crash, has to store these fields again.
        session.journal_state.is_head_changed = true;
        session.expiry = expiry.min(MQTT_SESSION_SECONDS);

        let client_limit = |id| properties.number(id).unwrap_or(u32::MAX) as usize;
        connection.slot = Some(slot);
        connection.number = self.latest_connection_number;
        if self.has_passwords() {
            connection.password = password.into();
        }
        connection.max_in_flight = client_limit(packet::RECEIVE_MAXIMUM).min(limits::MQTT_IN_FLIGHT);
        connection.max_packet_bytes = client_limit(packet::MAXIMUM_PACKET);
        connection.is_slow = self.now < self.no_waiting_until;
        // One and a half times the keep alive (3.1.2.10).
        connection.max_silence_ms = 1500 * u32::from(keep_alive);
        // For a persistent session, the CONNACK waits until the journal has the session.
        self.hold_output(slot, connection);
        // Resend unacknowledged messages now, because the client's acknowledgements for them may follow at
        // once.
        self.send(connection);
        Ok(())
    }

    /// Handles a DISCONNECT. It always returns an error, which closes the connection.
    pub(super) fn on_disconnect(
        &mut self,
        mut body: Reader<'_>,
        slot: usize,
        is_v5: bool,
    ) -> Result<(), Reason> {
        let code = if is_v5 { body.byte().unwrap_or(0) } else { 0 };
        let properties = body.properties(is_v5 && !body.0.is_empty(), packet::DISCONNECT_PROPERTIES)?;
        let session = &mut self.sessions[slot];
        let expiry = properties.number(packet::SESSION_EXPIRY).unwrap_or(session.expiry);
        if session.expiry == 0 && expiry > 0 || !body.0.is_empty() {
            return Err(Reason::Protocol);
        }
        session.expiry = expiry.min(MQTT_SESSION_SECONDS);
        // Only a normal disconnection, reason code 0, discards the will.
        if code == 0 {
            session.will = None;
        }
        Err(Reason::Closed)
    }

    /// Returns the slot with the client's session, or a free slot. Detaches any connection that the session
    /// still has.
    fn find_slot(&mut self, name: &str, user: &str, is_clean: bool) -> Result<usize, Reason> {
        if let Some(slot) =
            self.sessions.iter().position(|other| other.client_id == name && other.user == user)
        {
            self.detach(slot);
            if is_clean {
                self.end_session(slot);
            }
            return Ok(slot);
        }
        if let Some(slot) = self.sessions.iter().position(|other| other.is_free()) {
            return Ok(slot);
        }
        if self.sessions.len() < limits::MQTT_SESSIONS {
            self.sessions.push(Session::default());
            return Ok(self.sessions.len() - 1);
        }
        // Evict the offline session that connected last, so that a client that invents identifiers evicts its
        // own sessions.
        let offline = self.sessions.iter().enumerate().filter(|(_, other)| other.offline_since.is_some());
        let (slot, latest) = offline.max_by_key(|(_, other)| other.connection_number).ok_or(Reason::Quota)?;
        let name = latest.client_id.clone();
        self.report(format_args!("client {name:?} loses its session: there are too many"));
        self.end_session(slot);
        Ok(slot)
    }

    /// Marks a session as offline. Ends the session, or publishes its will, if that is due at once.
    fn detach(&mut self, slot: usize) {
        let session = &mut self.sessions[slot];
        session.offline_since = Some(self.now);
        session.has_input_backlog = false;
        session.journal_state.is_head_changed = true;
        // Unacknowledged messages will be sent again over the next connection.
        session.queue.rewind();
        if session.expiry == 0 {
            self.end_session(slot);
        } else if session.will_delay == 0 {
            self.publish_will(slot);
        } else {
            self.drop_will_if_moved(slot);
        }
    }
}

/// Prepares a session for a new connection. Returns whether the client can rely on its own part of the state.
///
/// After a restore, the client may have got messages and used packet identifiers since the backup. It discards
/// all that if its session is not present (3.2.2.1.1). The subscriptions and the queue stay, so that it loses no
/// message.
fn resume(session: &mut Session) -> bool {
    let is_from_backup = session.queue.deferred.replace_is_from_backup(false);
    if is_from_backup {
        session.unreleased.clear();
    }
    !session.is_free() && !is_from_backup
}

/// Reads the protocol name and level with which a CONNECT begins, and records them in the connection.
fn read_protocol(body: &mut Reader<'_>, connection: &mut Connection) -> Result<(), Reason> {
    let protocol = body.text()?;
    let level = body.byte()?;
    connection.is_bridge = level & BRIDGE != 0;
    // The protocol level is 3 for MQTT 3.1, whose name is `MQIsdp`, 4 for MQTT 3.1.1, and 5 for MQTT 5.
    let version = match (protocol, level & !BRIDGE) {
        ("MQIsdp", version @ 3) | ("MQTT", version @ (4 | 5)) => version,
        ("MQTT" | "MQIsdp", _) => return Err(Reason::Version),
        _ => return Err(Reason::Protocol),
    };
    connection.is_v31 = version == 3;
    connection.is_v5 = version == 5;
    Ok(())
}

/// Writes the CONNACK. `expiry` is the session expiry that the client has asked for, `assigned_id` the client
/// identifier that the broker has chosen, and `max_payload_bytes` the maximum size of a payload in bytes.
fn write_connack(
    connection: &mut Connection,
    is_present: bool,
    expiry: u32,
    assigned_id: Option<&str>,
    max_payload_bytes: usize,
) {
    let mut properties = Vec::new();
    if connection.is_v5 {
        // A placeholder for the length of the properties. One byte is enough, since the length is below 128.
        properties.push(0);
        write_property(&mut properties, packet::RECEIVE_MAXIMUM, 2, limits::MQTT_IN_FLIGHT as u32);
        write_property(
            &mut properties,
            packet::MAXIMUM_PACKET,
            4,
            (max_payload_bytes + limits::MQTT_PACKET_BYTES) as u32,
        );
        write_property(&mut properties, packet::SHARED_AVAILABLE, 1, 0);
        if expiry > MQTT_SESSION_SECONDS {
            write_property(&mut properties, packet::SESSION_EXPIRY, 4, MQTT_SESSION_SECONDS);
        }
        if let Some(name) = assigned_id {
            write_property(&mut properties, packet::ASSIGNED_ID, 2, name.len() as u32);
            properties.extend_from_slice(name.as_bytes());
        }
        properties[0] = properties.len() as u8 - 1;
    }
    packet::write(&mut connection.output, CONNACK, &[&[u8::from(is_present), 0], &properties]);
}
