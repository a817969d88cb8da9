//! Parses the options for tunnels: the services that peers may use here, and the fleet.

use std::str::FromStr;

use warren_base::spelling;
use warren_model::{
    Subnet, features,
    grantee::{Grantee, rule_parts},
    limits::GRANTS,
};
use warren_tunnels::{ForwardRule, Service, TunnelConfig, host_name};

use super::{ConfigError, at_most};

/// Maximum number of values of `--lan-domain`. Each goes into the peers' proxy auto-configuration files.
const LAN_DOMAINS: usize = 16;

/// Parses all values of the options that grant services, and of `--fleet` and `--lan-domain`.
pub fn tunnel_config(
    allow_forward: &[String],
    operator: &[String],
    allow_exec: &[String],
    fleet: &[String],
    lan_domain: &[String],
) -> Result<TunnelConfig, ConfigError> {
    let mut config = TunnelConfig::default();
    // A build without tunnels has already rejected these options.
    if features::HAS_TUNNELS {
        parse_each("allow-forward", allow_forward, &mut |value| {
            // The rule has the form `PORT from GRANTEE`. `rule_parts` also accepts a directory, which
            // only the rules for files may have.
            let (port, peer, dir) = rule_parts(value);
            if port.is_empty() || dir.is_some() {
                return Err(format!("'{value}' is not like '22 from PEER'"));
            }
            let service = match port.parse() {
                Err(_) if Subnet::is_meant(port) => Service::Subnet(port.parse()?),
                port => Service::Port(port?),
            };
            config.grants.push((service, grantee(peer)?));
            Ok(())
        })?;
        parse_each("operator", operator, &mut |value| {
            let operator = grantee(value)?;
            config.grants.push((Service::Control, operator.clone()));
            config.grants.push((Service::Metrics, operator));
            Ok(())
        })?;
        parse_each("fleet", fleet, &mut |value| {
            config.fleet.push(grantee(value)?);
            Ok(())
        })?;
        at_most("lan-domain", lan_domain.len(), LAN_DOMAINS)?;
        parse_each("lan-domain", lan_domain, &mut |value| {
            config.domains.push(host_name(spelling::bare(value).trim_start_matches(['*', '.']))?);
            Ok(())
        })?;
    }
    if features::EXEC.is_built {
        parse_each("allow-exec", allow_exec, &mut |value| {
            config.grants.push((Service::Exec, grantee(value)?));
            Ok(())
        })?;
    }
    Ok(config)
}

/// Parses all values of `--forward` and `--socks`.
pub fn forward_rules(forward: &[String], socks: &[String]) -> Result<Vec<ForwardRule>, ConfigError> {
    let mut rules = Vec::new();
    if features::FORWARD.is_built {
        for (option, values) in [("forward", forward), ("socks", socks)] {
            parse_each(option, values, &mut |value| ForwardRule::add(&mut rules, option, value))?;
        }
    }
    Ok(rules)
}

/// Calls `parse_value` for each value of an option, and adds the option's name to an error.
fn parse_each(
    option: &'static str,
    values: &[String],
    parse_value: &mut dyn FnMut(&str) -> Result<(), String>,
) -> Result<(), ConfigError> {
    at_most(option, values.len(), GRANTS)?;
    values.iter().try_for_each(|value| parse_value(value)).map_err(|why| ConfigError::Grant { option, why })
}

fn grantee(text: &str) -> Result<Grantee, String> {
    Grantee::from_str(text).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pooled_call_needs_the_permission_of_a_served_name_and_reaches_nothing_else() {
        let served = features::EXEC.is_built.then(|| Service::Named("exec".into()));
        assert_eq!(Service::of_channel("/any/exec"), served);
        assert_ne!(Service::of_channel("/any/exec"), Some(Service::Exec));
        for name in ["/any//exec", "/any//control", "/any/22", "/any/127.0.0.1:22", "/any/"] {
            assert_eq!(Service::of_channel(name), None, "{name}");
        }
    }

    #[test]
    fn a_service_has_one_name_on_the_wire() {
        let name = |text: &str| text.parse::<Service>().map(|service| service.to_string());
        for text in ["22", "22/tcp", "localhost:22", "127.0.0.1:22"] {
            assert_eq!(name(text).as_deref(), Ok("127.0.0.1:22"));
        }
        for text in ["[::1]:53/udp", "/control", "cpu.temp"] {
            assert_eq!(name(text).as_deref(), Ok(text));
        }
        for text in
            ["", "65536", "22/sctp", "nas:80", "/other", "/exec", "/any/a", "/subnet/10.0.0.0/8", "a b"]
        {
            assert!(name(text).is_err_and(|why| why.contains(&format!("'{text}'"))), "{text}");
        }
    }
}
