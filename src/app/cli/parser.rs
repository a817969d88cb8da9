//! Splits the words of a subcommand into options and operands, which `reader.rs` then checks.
//!
//! For a table that a macro declares, `parser!` generates a struct that argh parses. The table of a node's
//! commands (`frontend/commands/table.rs`) is a value, from which no struct can be derived, so that table uses
//! [`parse_options`].
//!
//! A *table* lists the arguments of a command, with one *row* for each, such as
//! `nick: Option<String> = value("name");`. The right side builds a `Spec` with the functions in `spec.rs`.
//! An *operand* is a positional argument.

use argh::EarlyExit;

use super::spec::{Spec, Times};

/// Parses the words that follow the name of a subcommand.
pub(crate) type Parser = fn(&[&str]) -> Result<Parsed, EarlyExit>;

/// The options and operands that a [`Parser`] has found.
pub(crate) struct Parsed {
    /// The field name of each option, with one value for each occurrence.
    pub(super) options: Vec<(&'static str, Vec<String>)>,
    /// One list for all operands, since argh lets only the last one be optional.
    pub(super) operands: Vec<String>,
}

/// Generates a [`Parser`] from the rows of a table. In a row, `.short()` must directly follow `value()` or
/// `switch()`.
///
/// If the table has no operand, argh stops at the first word that is not an option, since that word may name a
/// subcommand. The help comes from `help.rs`, because argh's help has no sections and cannot omit what a build
/// lacks.
macro_rules! parser {
    ($($field:ident: $type:ident $(<$inner:ident>)? = $($call:ident $with:tt).+;)*) => {
        parser!(@[] [greedy] $([$field [$type $(<$inner>)?] $($call $with)+])*)
    };
    // The state of these rules is `@[finished fields] [greedy or nothing] remaining rows`. Each rule moves
    // one row to the finished fields, with its attributes for argh. With `greedy`, argh takes all words from
    // the first operand on as operands.
    (@[$($done:tt)*] $greedy:tt [$field:tt $type:tt value $name:tt short($letter:tt) $($more:tt)*] $($rows:tt)*) => {
        parser!(@[$($done)* [$field $type option, short = $letter]] $greedy $($rows)*)
    };
    (@[$($done:tt)*] $greedy:tt [$field:tt $type:tt value $($more:tt)*] $($rows:tt)*) => {
        parser!(@[$($done)* [$field $type option]] $greedy $($rows)*)
    };
    (@[$($done:tt)*] $greedy:tt [$field:tt $type:tt switch() short($letter:tt) $($more:tt)*] $($rows:tt)*) => {
        parser!(@[$($done)* [$field $type switch, short = $letter]] $greedy $($rows)*)
    };
    (@[$($done:tt)*] $greedy:tt [$field:tt $type:tt switch $($more:tt)*] $($rows:tt)*) => {
        parser!(@[$($done)* [$field $type switch]] $greedy $($rows)*)
    };
    // A room may also be given as `--room`.
    (@[$($done:tt)*] $greedy:tt [room $type:tt operand()]) => {
        parser!(@[$($done)* [room $type option]] [])
    };
    (@$done:tt $greedy:tt [$field:tt $type:tt operand() greedy()]) => {
        parser!(@$done [greedy])
    };
    // Other operands get no field of their own, since `operands` collects them all. They turn `greedy` off.
    (@$done:tt $greedy:tt [$field:tt $type:tt operand $($more:tt)*] $($rows:tt)*) => {
        parser!(@$done [] $($rows)*)
    };
    // No rows are left: generate the struct and the parser.
    (@[$([$field:ident [$($type:tt)+] $($attribute:tt)+])*] [$($greedy:tt)?]) => {
        |words| {
            #[derive(argh::FromArgs)]
            #[argh(description = "", help_triggers("-h", "--help", "--help-all"))]
            struct Arguments {
                $(#[argh($($attribute)+, hidden_help)] $field: $($type)+,)*
                #[argh(positional, hidden_help, $($greedy)?)]
                operands: Vec<String>,
            }

            let found: Arguments = argh::FromArgs::from_args(&[], words)?;
            let options = vec![$((const { super::spec::unraw(stringify!($field)) }, super::spec::Field::values(&found.$field))),*];
            Ok(super::parser::Parsed { options, operands: found.operands })
        }
    };
}

pub(super) use parser;

/// The parser of a subcommand without options.
pub(super) const NO_OPTIONS: Parser = parser! {};

/// The parser of the words before the subcommand.
pub(crate) const PROGRAM_OPTIONS: Parser = parser! { version: bool = switch().short('V'); };

/// Parses words by a list of options, with the rules and the error texts of argh.
///
/// `known` may have several options of one name. They must agree on whether the option takes a value.
pub(crate) fn parse_options(known: &[&Spec], words: &[&str]) -> Result<Parsed, EarlyExit> {
    let mut options: Vec<(&'static str, Vec<String>)> = Vec::new();
    let mut operands = Vec::new();
    let mut words = words.iter().copied();
    while let Some(word) = words.next() {
        match word {
            "-h" | "--help" | "--help-all" => {
                return Err(EarlyExit { output: String::new(), status: Ok(()) });
            }
            "--" => operands.extend(words.by_ref().map(String::from)),
            _ if !word.starts_with('-') => operands.push(word.into()),
            _ => {
                let Some(spec) = known.iter().find(|spec| spec.matches(word)) else {
                    return Err(format!("Unrecognized argument: {word}\n").into());
                };
                // The options are sorted by name, so their order on the command line has no effect on the result.
                let at = options.iter().take_while(|(field, _)| *field < spec.field).count();
                if options.get(at).is_none_or(|(field, _)| *field != spec.field) {
                    options.insert(at, (spec.field, Vec::new()));
                }
                let values = &mut options[at].1;
                if spec.is_switch() {
                    // One empty value means that the switch is set.
                    *values = vec![String::new()];
                    continue;
                }
                let value =
                    words.next().ok_or_else(|| format!("No value provided for option '{word}'.\n"))?;
                let may_repeat = known.iter().any(|spec| spec.matches(word) && spec.times == Times::Many);
                if !may_repeat && !values.is_empty() {
                    return Err(duplicate(word, value).into());
                }
                values.push(value.into());
            }
        }
    }
    Ok(Parsed { options, operands })
}

/// Returns argh's error message for an option that is given twice.
pub(super) fn duplicate(option: &str, value: &str) -> String {
    format!("Error parsing option '{option}' with value '{value}': duplicate values provided")
}

/// Declares `NodeOptions`, `TABLE` and `PARSER`.
///
/// Each row has a doc comment, which becomes the help, a field and a `Spec`. `["Heading"]` begins a section.
macro_rules! options {
    ($(
        $([$heading:literal])? $(#[doc = $help:literal])+
        $field:ident: $type:ident $(<$inner:ident>)? = $($call:ident $with:tt).+;
    )*) => {
        /// The options of a node, as they were given.
        #[derive(Debug, Default)]
        pub(crate) struct NodeOptions {
            pub(crate) mode: Mode,
            $($(#[doc = $help])+ pub(crate) $field: $type $(<$inner>)?,)*
        }

        const ROWS: usize = [$(stringify!($field)),*].len();

        pub(super) static TABLE: [Spec; ROWS] = [$(
            $($call $with).+
                .of::<$type $(<$inner>)?>()
                .described(concat!($($heading)?), stringify!($field), concat!($($help),+))
        ),*];

        pub(super) const PARSER: super::parser::Parser =
            parser!($($field: $type $(<$inner>)? = $($call $with).+;)*);

        impl NodeOptions {
            /// Returns the fields in the order of the table.
            pub(super) fn fields(&self) -> [&dyn Field; ROWS] {
                [$(&self.$field),*]
            }

            pub(super) fn fields_mut(&mut self) -> [&mut dyn Field; ROWS] {
                [$(&mut self.$field),*]
            }
        }
    };
}
pub(super) use options;
