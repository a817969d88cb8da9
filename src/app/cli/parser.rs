//! The structs that argh parses, made from the rows of the tables. An option of a command also has to be in
//! [`COMMAND_OPTIONS`].

use argh::EarlyExit;

/// Runs argh on the words behind the name of a subcommand.
pub(crate) type Parser = fn(&[&str]) -> Result<Parsed, EarlyExit>;

/// What argh has found.
pub(crate) struct Parsed {
    /// The field of each option, with a value for each occurrence.
    pub(super) options: Vec<(&'static str, Vec<String>)>,
    /// One list for all operands, since argh lets only the last one be optional.
    pub(super) operands: Vec<String>,
}

/// Makes a [`Parser`] of rows. In a row, `.short()` has to follow `value()` or `switch()` directly.
///
/// Without a row for an operand, argh stops at the first word that is no option, which may name a subcommand. The help
/// comes from `help.rs`, because that of argh has no sections and cannot leave out what a build lacks.
macro_rules! parser {
    ($($field:ident: $type:ident $(<$inner:ident>)? = $($call:ident $with:tt).+;)*) => {
        parser!(@[] [greedy] $([$field [$type $(<$inner>)?] $($call $with)+])*)
    };
    // Each of these rules moves one row to the finished fields, with its attributes for argh.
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
    (@$done:tt $greedy:tt [$field:tt $type:tt operand $($more:tt)*] $($rows:tt)*) => {
        parser!(@$done [] $($rows)*)
    };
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

/// For a subcommand without options.
pub(super) const NO_OPTIONS: Parser = parser! {};

/// For the words before the subcommand.
pub(crate) const PROGRAM_OPTIONS: Parser = parser! { version: bool = switch().short('V'); };

/// For all commands of `warren ctl`. The row of a command in the table of commands says which of these it takes.
pub(crate) const COMMAND_OPTIONS: Parser = parser! {
    accept: Option<String> = value();
    all: bool = switch();
    cancel: Option<String> = value();
    control: Option<String> = value();
    copy: bool = switch();
    count: Option<String> = value();
    dir: Option<String> = value();
    force: bool = switch();
    json: bool = switch();
    keep: Vec<String> = value();
    keep_invitation: bool = switch();
    name: Option<String> = value();
    names: bool = switch();
    new_code: bool = switch();
    no_wait: bool = switch();
    own: bool = switch();
    peer: Option<String> = value();
    remove: Vec<String> = value();
    room: Vec<String> = value();
    state_dir: Option<String> = value();
    subject: Option<String> = value();
    timeout: Option<String> = value();
    undo: bool = switch();
    wait: Option<String> = value();
    yes: bool = switch();
    words: Vec<String> = operand();
};

/// Declares `NodeOptions`, `TABLE` and `PARSER`. A row is the help, a field and its `Spec`; `["Heading"]` begins a section.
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
            /// In the order of the table.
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
