//! Frozen copies of the types and functions of release 0.2 that have changed in the rest of the crate.
//!
//! 0.2 published exhaustive types, which cannot gain a variant or a field without breaking a program. So each of them
//! exists twice. The *live* type is crate-private and may grow; files here usually import its module as `live`. Its frozen
//! *twin* is defined here, and `paths.rs` exports the twin under the old path. Functions that had such a type in their
//! signature are here, too: they convert their arguments and call the live function. Nothing else uses this folder, so
//! the linker drops it from the binary.
//!
//! | The live code gains | What to do here |
//! |---|---|
//! | a variant, an option of a node, a subcommand or a command | nothing |
//! | a field of a variant or of `Config`, an option of a client | give its value for programs of 0.2, after the `;` in `twins!` |
//! | a field of a struct that has no twin yet | make the struct crate-private, and export a twin from here |

/// Implements `From` in both directions between a frozen type and its live counterpart.
///
/// # Structs
///
/// ```text
/// twins! { struct Frozen, Live { shared_a, shared_b; added: value } }
/// ```
///
/// Shared fields are converted with `into`. The fields after the `;` exist only in the live type: they get the given values
/// in one direction, and are dropped in the other.
///
/// # Enums
///
/// ```text
/// twins! {
///     enum Frozen, Live { Unit, Tuple(a, b; added_value), Named { shared; added: value }, }
///     [ Reshaped(first, second; added: value), ]
///     lists Listing(head)
///     except Removed => Option<Live>,
///     else pattern => Target: expression
/// }
/// ```
///
/// - The braces list the variants that have the same shape in both types. Names such as `a` are arbitrary bindings, and
///   `;` works as for structs.
/// - The brackets (optional) list tuple variants whose live counterparts have named fields. Give those names.
/// - `lists` (optional) names a tuple variant that ends with a `Vec` of twins, which are converted one by one. `head` binds
///   the field before the `Vec`, if there is one.
/// - `except` (optional) names a unit variant that the live type lacks. The frozen type then converts to the given
///   `Option`, and that variant to `None`.
/// - `else` is the match arm for variants that only the live type has. `Target` is what the live type converts to:
///   `Frozen` or `Option<Frozen>`.
macro_rules! twins {
    // Internal rule that selects the first of one or two types: the `Option` of `except` if given, or else the live type.
    (@first $first:ty $(, $other:ty)?) => { $first };
    (struct $old:ident, $new:ty { $($field:ident),* $(,)? $(; $($added:tt)*)? }) => {
        impl From<$old> for $new {
            // A caller's `..Self::default()` has no field to fill until the live type grows.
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
                // A `ty` fragment cannot be followed by `::Variant`, but an alias can.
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
            // The last arm has nothing to match until the live type grows.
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
