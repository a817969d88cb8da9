//! Operations on [`NodeOptions`] that are driven by the table in `table.rs`.
//!
//! They fill in the options, merge the command line over a configuration file, find the changes that a reload
//! can apply, and reject options whose feature this build lacks.
//!
//! `TABLE` has one `Spec` for each field of `NodeOptions`, in the same order as `fields()`.

use warren_engine::settings::error::NotBuilt;
use warren_model::features;

use super::{
    grammar::{Grammar, Values, fill, subcommand},
    spec::{Mode, Needs},
    table::{NodeOptions, PARSER, TABLE},
};

/// Returns the grammar of `warren run` or `warren relay`.
pub(crate) const fn node_grammar(mode: Mode) -> Grammar {
    let (name, about) = match mode {
        Mode::Run if !features::ROOMS.is_built => {
            ("run", "Run a node, through which permitted peers reach ports.")
        }
        Mode::Run => ("run", "Join rooms and chat. Type a line to send it, or /help for the commands."),
        Mode::Relay => (
            "relay",
            "Run a public node that helps others connect: it is a bootstrap peer, a STUN server, and a relay \
            (circuit relay v2) for peers that have no direct connection yet. Others must be able to dial its port.",
        ),
    };
    Grammar { mode, ..subcommand(name).with_help_word().described(about, &TABLE, PARSER) }
}

impl NodeOptions {
    /// Returns options of which none is set.
    pub(crate) fn new(mode: Mode) -> Self {
        Self { mode, ..Self::default() }
    }

    /// Builds the options from the parsed arguments of `warren run` or `warren relay`.
    pub(crate) fn given(mode: Mode, values: &Values) -> Self {
        let mut options = Self::new(mode);
        fill(&mut options.fields_mut(), values);
        options
    }

    /// Overrides these options with `later` ones. The values of a repeatable option are concatenated.
    pub(crate) fn merge(&mut self, later: &Self) {
        for (field, later) in self.fields_mut().iter_mut().zip(&later.fields()) {
            field.merge(later.values());
        }
    }

    /// Returns the names of the options that differ from `before`, among those whose change takes effect as
    /// `needs` says: at a reload, or only at the next start.
    pub(crate) fn differences(&self, before: &Self, needs: Needs) -> Vec<String> {
        let new = self.fields();
        let old = before.fields();
        let mut names = Vec::new();
        for (at, spec) in TABLE.iter().enumerate() {
            if spec.needs == needs && new[at].values() != old[at].values() {
                names.push(spec.name());
            }
        }
        names
    }

    /// Fails for the first given option whose feature this build lacks. The value `off` needs no feature.
    pub(crate) fn check_built(&self) -> Result<(), NotBuilt> {
        for (spec, field) in TABLE.iter().zip(&self.fields()) {
            let Some(noun) = spec.missing_feature else { continue };
            if let Some(value) = field.values().first().filter(|value| *value != "off") {
                return Err(NotBuilt::new(&spec.name(), value, noun));
            }
        }
        Ok(())
    }

    /// Removes the options whose feature this build lacks, and returns the names of those that ask for something.
    pub(crate) fn remove_unbuilt(&mut self) -> Vec<String> {
        let given = std::mem::replace(self, Self::new(self.mode));
        let mut names = Vec::new();
        for ((spec, field), given) in TABLE.iter().zip(self.fields_mut()).zip(given.fields()) {
            let values = given.values();
            if spec.missing_feature.is_none() {
                field.merge(values);
            } else if !spec.field.starts_with("no_") && values.iter().any(|value| value != "off") {
                names.push(spec.name());
            }
        }
        names
    }
}

/// Written by hand, because a derived `Clone` would generate code for each field.
impl Clone for NodeOptions {
    fn clone(&self) -> Self {
        let mut clone = Self::new(self.mode);
        clone.merge(self);
        clone
    }
}
