//! Checks the system and user `prismd.service` units, and reports the last log message of a failing one.

use std::path::Path;
use std::process::{Command, Stdio};

use prism_runtime::Capability;

/// Returns a failed check for each service that has failed or is not ready. A deliberately stopped service is fine.
pub fn failed_checks() -> Vec<Capability> {
    if !Path::new("/run/systemd/system").exists() {
        return Vec::new();
    }
    let mut all = vec![check_service("")];
    if !rustix::process::geteuid().is_root() {
        all.extend([check_service(" --user"), check_groups()]);
    }
    all.into_iter().flatten().collect()
}

fn check_name(scope: &str) -> &'static str {
    match scope {
        "" => "service",
        _ => "own-service",
    }
}

/// Returns the name of the check for the service that listens at `address`, if one does.
pub fn check_for(address: &str) -> Option<&'static str> {
    crate::server_hints::service_scope(address).map(check_name)
}

/// Returns the command that starts the service for `address`, if it is stopped.
pub fn start_if_stopped(address: &str) -> Option<&'static str> {
    let scope = crate::server_hints::service_scope(address)?;
    let properties = output(&format!(
        "systemctl{scope} show prismd.service --property=ActiveState"
    ));
    (properties.trim() == "ActiveState=inactive")
        .then(|| crate::server_hints::start_command("", !scope.is_empty()))
}

/// Checks whether the user's server lacks groups. It inherits them from the user manager, which
/// keeps those of the login that started it.
fn check_groups() -> Option<Capability> {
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
    let (server_groups, mut missing) = (groups_of(server.trim())?, groups_of("self")?);
    // Ignore groups granted only at login, as by pam_group, because a restart would not add them.
    let id = rustix::process::geteuid().as_raw();
    let account_groups = output(&format!("id -G {}", output("id -un").trim()));
    missing.retain(|group| {
        !server_groups.contains(group) && account_groups.split_whitespace().any(|own| own == group)
    });
    let name = |group: &String| {
        let entry = output(&format!("getent group {group}"));
        entry
            .split_once(':')
            .map_or(group.clone(), |(name, _)| name.to_owned())
    };
    let names: Vec<String> = missing.iter().map(name).collect();
    let found = format!(
        "this account's server is not in the groups {}",
        names.join(", ")
    );
    (!missing.is_empty()).then(|| Capability {
        name: "own-service-groups".to_owned(),
        works: false,
        lost: format!(
            "{found}, which the account joined later, so tasks cannot access those groups' files; to fix this (stops running work): sudo systemctl restart user@{id}"
        ),
        found,
        required: false,
    })
}

fn check_service(scope: &str) -> Option<Capability> {
    let name = check_name(scope);
    let properties = output(&format!(
        "systemctl{scope} show prismd.service --property=ActiveState,SubState,NRestarts,Requires,Result,InvocationID,StatusText"
    ));
    let value = |key| properties.lines().find_map(|line| line.strip_prefix(key));
    let (found, is_starting) = match (value("ActiveState=")?, value("NRestarts=")) {
        ("failed", _) => ("has failed", false),
        ("activating", Some("0")) if value("SubState=") != Some("auto-restart") => {
            ("is not ready", true)
        }
        ("activating", _) => ("keeps failing and restarting", false),
        ("inactive", _) if scope.is_empty() => return check_data_mount(name, value("Requires=")?),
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
    let journal_empty = last.is_none();
    let last = value("StatusText=")
        .filter(|text| !text.is_empty())
        .or(last);
    let detail = match value("Result=") {
        // The last log message would be from an earlier start.
        Some(result @ ("oom-kill" | "signal" | "core-dump")) => {
            format!("; it was killed ({result})")
        }
        _ => last.map_or_else(String::new, |line| format!("; last message: {line}")),
    };
    let journal = match (scope, rustix::process::geteuid().as_raw()) {
        (_, 0) => "journalctl -u prismd".to_owned(),
        ("", _) => "sudo journalctl -u prismd".to_owned(),
        // Only regular users have their own journal, and only if journals are persistent.
        (_, id) if journal_empty => format!("sudo journalctl -t prismd _UID={id}"),
        _ => "journalctl --user -u prismd".to_owned(),
    };
    Some(Capability {
        name: name.to_owned(),
        works: false,
        found: format!("prismd.service {found}"),
        lost: format!("prismd.service {found}{detail}; see: {journal}"),
        required: false,
    })
}

/// Checks for a missing data mount, which makes the service look deliberately stopped.
fn check_data_mount(name: &str, requires: &str) -> Option<Capability> {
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

/// Runs a command and returns its stdout. Uses a timeout, because systemd queries can hang.
fn output(line: &str) -> String {
    let mut command = Command::new("timeout");
    command.arg("10").args(line.split(' ')).stdin(Stdio::null());
    let stdout = command.output().map(|result| result.stdout);
    String::from_utf8_lossy(&stdout.unwrap_or_default()).into_owned()
}
