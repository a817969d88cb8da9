//! Tells the node's ports which jobs they have to expect (see `warren_tunnels::local_ports`).

use std::{
    fs::DirBuilder,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use tinyjson::JsonValue;
use warren_base::{files, on_thread};
use warren_engine::settings::Config;
use warren_runner::{NOBODY, default_confined_user};
use warren_tunnels::local_ports;

use crate::app::frontend::json::Reading;

/// The node's directory for jobs. It exists if the node has ever had a runner.
static JOBS_DIR: OnceLock<PathBuf> = OnceLock::new();

/// Has the ports expect the jobs of the node's previous run, if there can be any. This must precede their first client.
pub(super) fn on_node_start(config: &Config, jobs_dir: Option<&Path>) {
    if let Some(dir) = jobs_dir {
        JOBS_DIR.get_or_init(|| dir.into());
    }
    let is_configured = config.tunnels.grants.iter().any(|(service, _)| service.is_exec());
    if !config.unconfined_jobs && (is_configured || jobs_dir.is_some_and(Path::exists)) {
        local_ports::expect_earlier_jobs();
    }
}

/// Records for the node's next start that it has had a runner. The node's own runner does that itself.
pub(super) async fn on_runner_attached() {
    if let Some(dir) = JOBS_DIR.get() {
        // The directory usually exists, and a disk that cannot be written is a fault already.
        let _ = on_thread::run(move || DirBuilder::new().mode(0o700).create(dir)).await;
    }
}

/// Returns the user IDs that the sockets of the confined jobs of the node's own runner can have.
pub(super) fn users_of_own_runner() -> Vec<u32> {
    vec![default_confined_user()]
}

/// Like [`users_of_own_runner`], for the runner that has sent `upgrade`.
pub(super) fn users_of_attached_runner(upgrade: &JsonValue) -> Vec<u32> {
    let user = upgrade.number("confinedUser").or(upgrade.number("user")).unwrap_or_default() as u32;
    let sees_all_users = match files::system_text("/proc/self/uid_map").as_str() {
        // The kernel has no user namespaces.
        "" => true,
        map => map.split_whitespace().eq(["0", "0", "4294967295"]),
    };
    // A runner that is root may use `nobody` in its own place.
    if user == 0 || !sees_all_users { vec![user, NOBODY] } else { vec![user] }
}
