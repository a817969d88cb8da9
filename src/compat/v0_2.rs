//! The Rust interface of warren 0.2, where the program has outgrown it.
//!
//! 0.2 published exhaustive types, which cannot gain a variant or a field without breaking a program. So each of them
//! exists twice: crate-private where it grows, and frozen here, from where `paths.rs` exports it under
//! its old path. Functions that had such a type in their signature are here, too: they convert, and call their
//! successors. Nothing else uses this folder, so the linker drops it from the binary.
//!
//! | The program gains | What to do here |
//! |---|---|
//! | a variant, an option of a node, a subcommand or a command | nothing |
//! | a field of a variant or of `Config`, an option of a client | give its value for programs of 0.2, behind the `;` in `twins!` |
//! | a field of a struct that is still shared | make the struct crate-private, and export a twin from here |

/// Conversions between a frozen type and its successor, from a list of what both have.
///
/// Fields behind a `;` are those that only the successor has, with their values. The variants in brackets are tuples
/// in 0.2, and have named fields now. The variants behind `lists` end with a list of twins.
/// The variant behind `except` is one that the successor lacks, and converts to `None`.
/// `else` handles the variants that only the successor has.
macro_rules! twins {
    (@first $first:ty $(, $other:ty)?) => { $first };
    (struct $old:ident, $new:ty { $($field:ident),* $(,)? $(; $($added:tt)*)? }) => {
        impl From<$old> for $new {
            // A `..` has nothing to fill until the successor grows.
            #[allow(clippy::needless_update)]
            fn from(old: $old) -> Self {
                Self { $($field: old.$field.into(),)* $($($added)*)? }
            }
        }

        impl From<$new> for $old {
            fn from(new: $new) -> Self {
                Self { $($field: new.$field.into()),* }
            }
        }
    };
    (
        enum $old:ident, $new:ty {
            $($variant:ident $(($($value:ident),* $(; $($more:tt)*)?))? $({ $($field:ident),* $(; $($added:tt)*)? })?,)*
        }
        $([ $($tuple:ident ($($name:ident),* $(; $($rest:tt)*)?),)* ])?
        $(lists $list:ident ($($head:ident)?))?
        $(except $gone:ident => $into:ty,)?
        else $later:pat => $to:ty: $otherwise:expr
    ) => {
        impl From<$old> for twins!(@first $($into,)? $new) {
            fn from(old: $old) -> Self {
                type New = $new;
                let new = match old {$(
                    $old::$variant $(($($value),*))? $({ $($field),* })? => {
                        New::$variant $(($($value.into(),)* $($($more)*)?))? $({ $($field: $field.into(),)* $($($added)*)? })?
                    }
                )* $($(
                    $old::$tuple($($name),*) => New::$tuple { $($name,)* $($($rest)*)? },
                )*)? $(
                    $old::$list($($head,)? all) => New::$list($($head,)? all.into_iter().map(Into::into).collect()),
                )? $(
                    $old::$gone => return None,
                )?};
                new.into()
            }
        }

        impl From<$new> for $to {
            // The last arm has nothing to match until the successor grows.
            #[allow(unreachable_patterns)]
            fn from(new: $new) -> Self {
                type New = $new;
                match new {
                    $(New::$variant $(($($value,)* ..))? $({ $($field,)* .. })? => {
                        $old::$variant $(($($value.into()),*))? $({ $($field: $field.into()),* })?.into()
                    })*
                    $($(New::$tuple { $($name,)* .. } => $old::$tuple($($name),*).into(),)*)?
                    $(New::$list($($head,)? all) => {
                        $old::$list($($head,)? all.into_iter().map(Into::into).collect()).into()
                    })?
                    $later => $otherwise,
                }
            }
        }
    };
}

pub(crate) mod api;
pub(crate) mod cli;
pub(crate) mod config;
pub(crate) mod ctl;
mod handle;
pub(crate) mod history_files;
pub(crate) mod identify;
pub(crate) mod json;
#[cfg(feature = "kad")]
pub(crate) mod kad;
pub(crate) mod limits;
pub(crate) mod node;
pub(crate) mod ping;
pub(crate) mod program;
mod rooms;
pub(crate) mod subsystems;
pub(crate) mod terminal;
