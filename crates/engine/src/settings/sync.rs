//! Parses `--sync`, which says when the history is flushed to the disk. Also detects raw flash, which wears
//! with each write, and on which the option has a different default.

use std::path::{self, Path};

use warren_base::spelling;

use super::ConfigError;
use crate::files::mounts::{Mount, MountTable};

/// Parses `--sync`, and returns whether it is `lazy`.
pub fn is_lazy(value: &str) -> Result<bool, ConfigError> {
    // Despite its name, `ConfigError::Grant` is the general error for any option.
    match spelling::keyword(value).as_str() {
        "always" => Ok(false),
        "lazy" => Ok(true),
        _ => Err(ConfigError::Grant {
            option: "sync",
            why: format!("'{value}' is not known; use always or lazy"),
        }),
    }
}

/// Whether a directory, which need not exist yet, is on raw flash or on a router's overlay. This does not
/// access other disks, since they may hang.
pub(crate) fn is_on_raw_flash(dir: &Path) -> bool {
    let mounts = MountTable::read();
    path::absolute(dir).is_ok_and(|dir| mounts.disk(&mounts.resolve(&dir, is_flash)).is_some_and(is_flash))
}

fn is_flash(Mount { point, kind, options, .. }: &Mount) -> bool {
    // Containers have overlays, too, but only OpenWrt writes its own to /overlay.
    let is_overlay = point == Path::new("/overlay") || options.contains("upperdir=/overlay/");
    is_overlay || matches!(kind.as_str(), "jffs2" | "ubifs" | "yaffs" | "yaffs2")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_routers_flash_is_spared_but_not_its_stick_or_a_container() {
        let router = "2 1 7:0 / /overlay rw - f2fs /dev/loop0 rw\n\
            1 0 0:9 / / rw - overlay overlayfs:/overlay rw,lowerdir=/,upperdir=/overlay/upper\n\
            3 1 8:1 / /mnt/my\\040stick rw - vfat /dev/sda1 rw\n";
        let container = "1 0 0:9 / / rw - overlay overlay rw,upperdir=/var/lib/containers/storage/overlay/1/diff\n\
            2 1 0:8 / /data rw - ubifs ubi0:data rw\n";
        for (mounts, dir, expected) in [
            (router, "/etc/warren", true),
            (router, "/overlay/warren", true),
            (router, "/mnt/my stick/warren", false),
            (container, "/database", false),
            (container, "/data/warren", true),
            ("", "/etc/warren", false),
        ] {
            assert_eq!(
                MountTable::parse(mounts).disk(Path::new(dir)).is_some_and(is_flash),
                expected,
                "{dir}"
            );
        }
    }
}
