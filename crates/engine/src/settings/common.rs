//! The settings that both the program and the library accept as text, and the defaults of all other settings.
//!
//! Both build their [`Config`] by calling [`CommonSettings::check`], and then filling in their own fields.

use libp2p::Multiaddr;
use warren_gossip::internal::limits;
use warren_model::{
    Keep,
    features::{self, Feature},
};
use warren_net::internal::{discovery::dht_query::DhtNetwork, transport::TransportSet};

use crate::settings::{
    Config, ConfigError, ControlSocket, IdentitySource, MailConfig, MainlineConfig, MemberRelaying,
    addresses::{addresses, check_listenable, dialable, external, is_loopback, relays, without_peer},
    error::NotBuilt,
    rooms::named_rooms,
};

/// Unchecked settings. Each has the name and the meaning of the program's option.
#[derive(Clone, Default)]
pub struct CommonSettings {
    pub nick: Option<String>,
    pub listen: Vec<String>,
    pub bootstrap: Vec<String>,
    pub relay: Vec<String>,
    pub external: Vec<String>,
    pub mailbox: Option<String>,
    pub mailbox_for: Vec<String>,
    pub batch_texts: Vec<String>,
    pub no_typing: bool,
    pub no_mdns: bool,
    pub no_discovery: bool,
    pub no_portmap: bool,
    pub no_relaying: bool,
    pub relay_members: bool,
    pub metered: bool,
}

impl CommonSettings {
    /// The feature that `mailbox` needs. The program's table of options uses it, too.
    pub const MAILBOX: Feature = features::MAIL;
    /// The feature that `no_relaying` needs. The program's table of options uses it, too.
    pub const RELAYING: Feature = features::RELAY_SERVER;

    /// Fails with the first setting that this build does not support.
    pub fn check_built(&self) -> Result<(), NotBuilt> {
        match &self.mailbox {
            Some(addr) if !Self::MAILBOX.is_built => Err(NotBuilt::new("mailbox", addr, Self::MAILBOX.noun)),
            _ if self.no_relaying && !Self::RELAYING.is_built => {
                Err(NotBuilt::new("no-relaying", "", Self::RELAYING.noun))
            }
            _ => Ok(()),
        }
    }

    /// Checks the settings, and returns the configuration of a node without files, rooms and frontends.
    /// `keep` limits the age and the size of its history.
    ///
    /// The node listens at `default_listen` unless `listen` is set. `invitation_addrs` are the addresses from
    /// its invitations, which are added to the bootstrap peers.
    pub fn check(
        &self,
        transports: TransportSet,
        default_listen: Vec<Multiaddr>,
        invitation_addrs: Vec<Multiaddr>,
        keep: Keep,
    ) -> Result<Config, ConfigError> {
        let mail = MailConfig::new(self.mailbox.as_slice(), &self.mailbox_for, self.no_typing)?;
        let (listen, is_listen_named) = self.listen_addresses(transports, default_listen)?;
        let (bootstrap, invitation_addrs) = self.bootstrap_addresses(invitation_addrs, &mail)?;
        Ok(Config {
            mdns: !self.no_mdns && !self.no_discovery && is_on_network(&listen),
            portmap: !self.no_portmap && is_on_network(&listen),
            listen,
            is_listen_named,
            transports,
            invitation_addrs,
            bootstrap,
            relays: relays(&self.relay)?,
            external: addresses("external", &self.external, &external)?,
            batch_texts: named_rooms(&self.batch_texts, &[])?.rooms,
            nick: self.nick.as_deref().map(str::parse).transpose()?,
            mail,
            dht: (!self.no_discovery).then_some(DhtNetwork::Private),
            no_discovery: self.no_discovery,
            is_metered: self.metered,
            member_relaying: self.member_relaying(),
            mainline: MainlineConfig::off(),
            mesh_sizes: limits::MESH,
            keep,
            stun_servers: Vec::new(),
            rooms: Vec::new(),
            secrets: Vec::new(),
            inviters: Vec::new(),
            remembers: false,
            mdns_interfaces: Vec::new(),
            is_interactive: false,
            lan: Vec::new(),
            allow: Vec::new(),
            deny: Vec::new(),
            author_rate: None,
            offline_after: None,
            has_output: true,
            file_rules: Vec::new(),
            tunnels: Default::default(),
            forwards: Vec::new(),
            is_relay: false,
            relay_limits: Default::default(),
            kept: None,
            private_rooms: None,
            name_notes: Default::default(),
            proxy: Default::default(),
            faults: warren_model::redaction::fault_list(),
            identity: IdentitySource::Temporary,
            needs_key_file: false,
            identity_out: None,
            publish: Vec::new(),
            stdin: false,
            json: false,
            live: false,
            plain: false,
            history: None,
            disk: Default::default(),
            has_explicit_sync: false,
            log: Default::default(),
            control: ControlSocket::Off,
            source: Default::default(),
            metrics: None,
            web: None,
            web_origins: Vec::new(),
            web_hosts: Vec::new(),
            mqtt: None,
            mqtt_files: Default::default(),
            mqtt_late: false,
            mqtt_site: false,
            no_runner: false,
            unconfined_jobs: false,
            board: Default::default(),
        })
    }

    /// Returns all addresses to dial at the start, and those of them that only an invitation has.
    fn bootstrap_addresses(
        &self,
        invitation_addrs: Vec<Multiaddr>,
        mail: &MailConfig,
    ) -> Result<(Vec<Multiaddr>, Vec<Multiaddr>), ConfigError> {
        let named = addresses("bootstrap", &self.bootstrap, &dialable)?;
        let only_invited = invitation_addrs.iter().filter(|addr| !named.contains(addr)).cloned().collect();
        Ok(([named, invitation_addrs, mail.mailbox.as_slice().to_vec()].concat(), only_invited))
    }

    fn member_relaying(&self) -> MemberRelaying {
        if self.no_relaying {
            MemberRelaying::Off
        } else if self.relay_members {
            MemberRelaying::Family
        } else {
            MemberRelaying::Limited
        }
    }

    /// Returns the addresses to listen at, and whether they were set explicitly.
    fn listen_addresses(
        &self,
        transports: TransportSet,
        default_listen: Vec<Multiaddr>,
    ) -> Result<(Vec<Multiaddr>, bool), ConfigError> {
        let explicit =
            addresses("listen", &self.listen, &|addr| check_listenable(&without_peer(addr), transports))?;
        if explicit.is_empty() {
            return Ok((default_listen, false));
        }
        Ok((explicit.iter().map(without_peer).collect(), true))
    }
}

/// Whether peers on the network can dial the node. They cannot if it listens on the loopback interface only.
fn is_on_network(listen: &[Multiaddr]) -> bool {
    !listen.iter().all(is_loopback)
}
