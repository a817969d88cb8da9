//! Splits the words of a subcommand into options and operands, which `reader.rs` then checks.
//!
//! `parser!` generates a struct that argh parses from a table of arguments. Each row of such a table, as
//! `nick: Option<String> = value("name");`, builds a `Spec` with the functions in `spec.rs`.

use argh::EarlyExit;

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

/// The parser of all commands for a running node (`frontend/commands/table.rs`), with the options of all of
/// them. Each command's grammar then rejects the options of the others, and those that must not repeat.
pub(crate) const COMMAND_OPTIONS: Parser = parser! {
    accept: Vec<String> = value();
    all: bool = switch();
    cancel: Vec<String> = value();
    control: Vec<String> = value();
    copy: bool = switch();
    count: Vec<String> = value().short('c');
    delete: bool = switch();
    dir: Vec<String> = value();
    r#for: Vec<String> = value();
    force: bool = switch();
    json: bool = switch();
    keep: Vec<String> = value();
    keep_invitation: bool = switch();
    name: Vec<String> = value();
    names: bool = switch();
    new_code: bool = switch();
    no_wait: bool = switch();
    original: bool = switch();
    own: bool = switch();
    peer: Vec<String> = value();
    remove: Vec<String> = value();
    room: Vec<String> = value();
    state_dir: Vec<String> = value();
    subject: Vec<String> = value();
    timeout: Vec<String> = value();
    undo: bool = switch();
    wait: Vec<String> = value();
    yes: bool = switch();
    words: Vec<String> = operand();
};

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
