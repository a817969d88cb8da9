//! What follows from the table of options: parsing, the precedence over a configuration file, what a reload applies, and
//! what a smaller build refuses.

use super::{
    spec::{Mode, Needs},
    table::{NodeOptions, TABLE},
};

/// A given option that this build cannot serve.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("--{option} cannot be used: this warren was built without {noun}; leave it out")]
pub struct NotBuilt {
    /// With its value, if it has one.
    pub option: String,
    pub noun: &'static str,
}

impl NodeOptions {
    /// No option is given.
    pub(crate) fn new(mode: Mode) -> Self {
        Self { mode, ..Self::default() }
    }

    /// `None`: help was asked for. Grammar and errors are those of argh, which parses the other subcommands.
    pub(super) fn parse(mode: Mode, args: &[&str]) -> Result<Option<Self>, String> {
        let mut options = Self::new(mode);
        let mut args = args.iter();
        let unknown = |arg| format!("Unrecognized argument: {arg}");
        while let Some(arg) = args.next() {
            match *arg {
                "-h" | "--help" | "help" => return Ok(None),
                "--" => break,
                _ => {}
            }
            let at = TABLE.iter().position(|spec| spec.is_in(mode) && spec.matches(arg));
            let at = at.ok_or_else(|| unknown(arg))?;
            let value = match TABLE[at].value {
                Some(_) => args.next().ok_or_else(|| format!("No value provided for option '{arg}'"))?,
                None => "",
            };
            if !options.fields_mut()[at].add(value) {
                return Err(format!(
                    "Error parsing option '{arg}' with value '{value}': duplicate values provided"
                ));
            }
        }
        args.next().map_or(Ok(Some(options)), |arg| Err(unknown(arg)))
    }

    /// Puts `later` options over these. The values of an option that may be repeated add up.
    pub(crate) fn merge(&mut self, later: &Self) {
        for (field, later) in self.fields_mut().iter_mut().zip(&later.fields()) {
            field.merge(later.values());
        }
    }

    /// Returns the names of the options that differ from `before`, and need this to have an effect.
    pub(crate) fn differences(&self, before: &Self, needs: Needs) -> Vec<String> {
        let (new, old) = (self.fields(), before.fields());
        let mut names = Vec::new();
        for (at, spec) in TABLE.iter().enumerate() {
            if spec.needs == needs && new[at].values() != old[at].values() {
                names.push(spec.name());
            }
        }
        names
    }

    /// Refuses the first given option that this build cannot serve.
    pub(crate) fn check_built(&self) -> Result<(), NotBuilt> {
        for (spec, field) in TABLE.iter().zip(&self.fields()) {
            let Some(noun) = spec.missing else { continue };
            let option = match field.values().first().map(String::as_str) {
                None | Some("off") => continue,
                Some("") => spec.name(),
                Some(value) => format!("{} '{value}'", spec.name()),
            };
            return Err(NotBuilt { option, noun });
        }
        Ok(())
    }
}

/// The derived one has code for each field.
impl Clone for NodeOptions {
    fn clone(&self) -> Self {
        let mut clone = Self::new(self.mode);
        clone.merge(self);
        clone
    }
}
