//! The last lines of the startup banner: this node's limitations, and what happens to its work when it stops.

use prism_daemon::UnsandboxedFallback;

use crate::settings::{Mode, Settings};

pub fn caveats(settings: &Settings, fallback: UnsandboxedFallback) -> String {
    let sandbox_warning = match fallback {
        UnsandboxedFallback::All => Some(
            "warning: this node cannot create sandboxes, so sandboxed work will wait for another node; see: prismctl doctor (check sandbox)",
        ),
        UnsandboxedFallback::WithDisk if settings.mode == Mode::Dev => Some(
            "warning: this data directory does not support sandbox disks, so sandboxes keep their files in memory, have no snapshots and lose their files when stopped; point --data-dir at a volume; see: prismctl doctor (check sandbox-on-disk)",
        ),
        UnsandboxedFallback::WithDisk => Some(
            "warning: this data directory does not support disk-backed sandboxes; point --data-dir at a volume or local disk; see: prismctl doctor (check sandbox-on-disk)",
        ),
        UnsandboxedFallback::OnHostImage => Some(
            "warning: sandboxes on this node cannot run the host's programs, so they need an image; see: prismctl doctor (check host-image)",
        ),
        UnsandboxedFallback::None => None,
    };
    let logout = (settings.mode != Mode::Dev && prism_sandbox::ends_at_logout()).then_some("warning: prismd and its work will be killed at this user's last logout; to prevent that, run: sudo loginctl enable-linger $(id -un)");
    let unnamed_volume = (settings.mode != Mode::Dev && prism_sandbox::is_ephemeral_in_container(&settings.data_dir))
        .then_some("warning: the data directory is not on a named volume and will be lost when this container is replaced");
    let plain = settings.allow_plain.then_some(
        "with --allow-plain, a server's own token and tokens from `token create --allow-plain` have full access to this user account, including its tokens",
    );
    let rights = settings.rights.or_all(settings.allow_plain);
    let private_tmp = (rights.contains(prism_types::Right::Unsandboxed) && has_private_tmp()).then_some(
        "warning: with PrivateTmp=, restarting this service removes /tmp for current and future unsandboxed tasks; remove that setting, stop the service and run prismd end",
    );
    let score = prism_sandbox::oom_score_warning().filter(|_| prism_sandbox::in_container());
    let score =
        score.map(|warning| format!("warning: {warning}; see: prismctl doctor (check oom-score)"));
    let on_stop = describe_stop(settings);
    let lines: Vec<&str> = [
        sandbox_warning,
        logout,
        unnamed_volume,
        plain,
        private_tmp,
        score.as_deref(),
        Some(&on_stop),
    ]
    .into_iter()
    .flatten()
    .collect();
    lines.join("\n  ")
}

/// Whether systemd gave this service a private `/tmp`. systemd removes it when the service stops,
/// although the supervisor keeps running.
fn has_private_tmp() -> bool {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    mounts.lines().any(|line| {
        let mut fields = line.split(' ').skip(3);
        let (from, at) = (fields.next().unwrap_or_default(), fields.next());
        from.contains("/systemd-private-") && at == Some("/tmp")
    })
}

/// Describes what happens to running work when `prismd` stops.
fn describe_stop(settings: &Settings) -> String {
    if settings.mode == Mode::Dev {
        return "Ctrl-C stops this node and everything it runs".to_owned();
    }
    if settings.borrowed.is_some() {
        return "this node is borrowed; its tasks stop with prismd and run again elsewhere"
            .to_owned();
    }
    let is_main_process = crate::container_init::is_main_process();
    let contained = is_main_process || prism_sandbox::in_container();
    if is_main_process && settings.drivers.docker_host.is_some() {
        return "Docker workloads continue after this container stops; all other work stops with it".to_owned();
    }
    if is_main_process {
        return "running work stops with this container; tasks run again at the next start, and sandboxes keep their files".to_owned();
    }
    match prism_sandbox::shared_service(&settings.data_dir.join("supervisor")) {
        Some(unit) if !prism_sandbox::has_user_unit() => format!(
            "warning: running work is killed when {unit} is stopped or restarted; to avoid that, use a root service without ProtectControlGroups=, or a user service (systemctl --user)"
        ),
        Some(unit) => format!(
            "warning: running work is killed when {unit} is stopped or restarted; to avoid that, use a root service without ProtectControlGroups=, or the user service (sudo loginctl enable-linger $(id -un); systemctl --user enable --now prismd)"
        ),
        None if contained => {
            "running work continues after prismd stops, as long as this container is running"
                .to_owned()
        }
        None => {
            "running work continues after prismd stops; prismd reattaches to it at the next start"
                .to_owned()
        }
    }
}
