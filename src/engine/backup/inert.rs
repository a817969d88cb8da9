//! Stands in for the check of a database in a build without `history`, whose node makes none.

use std::path::Path;

pub(super) fn is_sound(_: &Path, _: bool) -> bool {
    true
}
