//! Checks the system and user `prismd.service` units, and reports the last log message of a failing one.

use std::path::Path;
use std::process::{Command, Stdio};

use prism_runtime::Capability;

/// One for each of the two services that fails or is not ready. One that somebody stopped is no trouble.
pub fn troubles() -> Vec<Capability> {
    if !Path::new("/run/systemd/system").exists() {
        return Vec::new();
    }
    let mut all = vec![trouble("service", "")];
    if !rustix::process::geteuid().is_root() {
        all.extend([trouble("own-service", " --user"), lacking_groups()]);
    }
    all.into_iter().flatten().collect()
}

/// The command that starts the service of an address, if somebody has stopped that.
pub fn start_if_stopped(address: &str) -> Option<&'static str> {
    let scope = crate::server_hints::service_at(address)?;
    let shown = output(&format!(
        "systemctl{scope} show prismd.service --property=ActiveState"
    ));
    (shown.trim() == "ActiveState=inactive")
        .then(|| crate::server_hints::how_to_start("", !scope.is_empty()))
}

/// An account's systemd keeps the groups of the login that started it, and gives them to its server.
fn lacking_groups() -> Option<Capability> {
    let server = output("systemctl --user show prismd.service --property=MainPID --value");
    let groups_of = |process: &str| {
        let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
        let list = status
            .lines()
            .find_map(|line| line.strip_prefix("Groups:"))?;
        Some(
            list.split_whitespace()
                .map(str::to_owned)
                .collect::<Vec<_>>(),
        )
    };
    let (has, mut lacks) = (groups_of(server.trim())?, groups_of("self")?);
    // What a login alone is given, as by pam_group, no restart brings.
    let id = rustix::process::geteuid().as_raw();
    let of_account = output(&format!("id -G {}", output("id -un").trim()));
    lacks.retain(|group| {
        !has.contains(group) && of_account.split_whitespace().any(|own| own == group)
    });
    let name = |group: &String| {
        let entry = output(&format!("getent group {group}"));
        entry
            .split_once(':')
            .map_or(group.clone(), |(name, _)| name.to_owned())
    };
    let names: Vec<String> = lacks.iter().map(name).collect();
    let found = format!(
        "this account's server is not in the groups {}",
        names.join(", ")
    );
    (!lacks.is_empty()).then(|| Capability {
        name: "own-service-groups".to_owned(),
        works: false,
        lost: format!(
            "{found}, which the account joined later, so tasks cannot access those groups' files; to fix this (stops running work): sudo systemctl restart user@{id}"
        ),
        found,
        required: false,
    })
}

fn trouble(name: &str, scope: &str) -> Option<Capability> {
    let shown = output(&format!(
        "systemctl{scope} show prismd.service --property=ActiveState,SubState,NRestarts,Requires,Result,InvocationID,StatusText"
    ));
    let value = |key| shown.lines().find_map(|line| line.strip_prefix(key));
    let (found, is_starting) = match (value("ActiveState=")?, value("NRestarts=")) {
        ("failed", _) => ("has failed", false),
        ("activating", Some("0")) if value("SubState=") != Some("auto-restart") => {
            ("is not ready", true)
        }
        ("activating", _) => ("keeps failing and restarting", false),
        ("inactive", _) if scope.is_empty() => return without_disk(name, value("Requires=")?),
        _ => return None,
    };
    let since = match (is_starting, value("InvocationID=")) {
        (true, Some(start)) => format!("_SYSTEMD_INVOCATION_ID={start}"),
        _ => "--boot".to_owned(),
    };
    let journal = output(&format!(
        "journalctl{scope} --quiet --identifier=prismd --unit=prismd --priority=warning --lines=8 --output=cat {since}"
    ));
    // An error's further lines are indented.
    let last = journal.lines().rfind(|line| !line.starts_with(' '));
    let is_unread = last.is_none();
    let last = value("StatusText=")
        .filter(|text| !text.is_empty())
        .or(last);
    let said = match value("Result=") {
        // Its last words are of an earlier start then.
        Some(how @ ("oom-kill" | "signal" | "core-dump")) => format!("; it was killed ({how})"),
        _ => last.map_or_else(String::new, |line| format!("; last message: {line}")),
    };
    let journal = match (scope, rustix::process::geteuid().as_raw()) {
        (_, 0) => "journalctl -u prismd".to_owned(),
        ("", _) => "sudo journalctl -u prismd".to_owned(),
        // Only an account of a person has a journal of its own, and only where journals are on disk.
        (_, id) if is_unread => format!("sudo journalctl -t prismd _UID={id}"),
        _ => "journalctl --user -u prismd".to_owned(),
    };
    Some(Capability {
        name: name.to_owned(),
        works: false,
        found: format!("prismd.service {found}"),
        lost: format!("prismd.service {found}{said}; see: {journal}"),
        required: false,
    })
}

/// A service that was not started because a disk of its data is missing looks like one that somebody stopped.
fn without_disk(name: &str, requires: &str) -> Option<Capability> {
    let mut mounts = requires.split(' ').filter(|unit| unit.ends_with(".mount"));
    let is_missing = |unit: &&str| {
        let state = output(&format!("systemctl is-active -- {unit}"));
        matches!(state.trim(), "inactive" | "failed")
    };
    let missing = mounts.find(is_missing)?;
    Some(Capability {
        name: name.to_owned(),
        works: false,
        found: format!("prismd.service needs {missing}"),
        lost: format!(
            "prismd.service cannot start until its data disk is mounted; see: systemctl status {missing}"
        ),
        required: false,
    })
}

/// What a command prints within a few seconds: systemd may hang where it is asked.
fn output(line: &str) -> String {
    let mut command = Command::new("timeout");
    command.arg("10").args(line.split(' ')).stdin(Stdio::null());
    let said = command.output().map(|ended| ended.stdout);
    String::from_utf8_lossy(&said.unwrap_or_default()).into_owned()
}
