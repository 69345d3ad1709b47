//! Host requirements of test groups. Each function returns the reason to skip a group, if there is one.

use std::path::Path;
use std::process::Command;

use super::session::{RunAs, Session, command_as, is_root};

/// Requires these programs, given as absolute paths or as names on `PATH`.
pub fn missing(programs: &[&str]) -> Option<String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_missing =
        |name: &&&str| !std::env::split_paths(&path).any(|dir| dir.join(name).is_file());
    let missing: Vec<&str> = programs.iter().filter(is_missing).copied().collect();
    (!missing.is_empty()).then(|| {
        format!(
            "no {}; sudo scripts/setup-test-host installs it",
            missing.join(", ")
        )
    })
}

/// Requires QEMU, libvirt and the guests of `test/guests/build.sh`.
pub fn guests(session: &Session<'_>) -> Option<String> {
    const IMAGE: &str = "/opt/prism-test/guests/debian.qcow2";
    root(session)
        .or_else(|| {
            missing(&[
                "qemu-system-x86_64",
                "qemu-img",
                "libvirtd",
                "virsh",
                "ssh",
                "/opt/prism-test/tools/bin/grpcurl",
                IMAGE,
            ])
        })
        .or_else(|| networks(session))
}

/// Requires root.
pub fn root(_: &Session<'_>) -> Option<String> {
    (!is_root()).then(|| "not root".to_owned())
}

/// Requires etcd and its client.
pub fn etcd(_: &Session<'_>) -> Option<String> {
    missing(&["etcd", "etcdctl"])
}

/// Requires network namespaces with bridges, veth pairs and NAT.
pub fn networks(session: &Session<'_>) -> Option<String> {
    const SCRIPT: &str =
        "ip link set lo up; ip link add br0 type bridge; ip link add v0 type veth peer name v1
iptables -w -t nat -A POSTROUTING -o v0 -j MASQUERADE";
    let mut command = Command::new("unshare");
    command.args(["--net", "sh", "-ec", SCRIPT]);
    missing(&["ip", "iptables"]).or_else(|| probe(session, command, "no network namespace"))
}

/// Requires user namespaces for an ordinary user.
pub fn user_sandboxes(session: &Session<'_>) -> Option<String> {
    let mut command = command_as(session.account(RunAs::User), "unshare");
    command.args(["--user", "--map-root-user", "--mount", "true"]);
    probe(session, command, "no user namespaces for an ordinary user")
}

/// Requires root, so that the ordinary user is not the caller.
pub fn second_account(session: &Session<'_>) -> Option<String> {
    match is_root() {
        true => user_sandboxes(session),
        false => Some("the e2e group already ran as an ordinary user".to_owned()),
    }
}

/// Requires the third-party programs in `/usr`, where sandboxes see them.
pub fn programs(session: &Session<'_>) -> Option<String> {
    const PROGRAMS: &str = "pg_ctlcluster redis-server nginx javac node go Rscript git chromium tmux gdb sqlite3 ffmpeg pandoc strace make fc-match curl";
    let exists = |name: &str| {
        ["/usr/bin", "/usr/sbin"]
            .iter()
            .any(|dir| Path::new(dir).join(name).exists())
    };
    let absent = PROGRAMS.split(' ').find(|name| !exists(name));
    root(session)
        .or(absent
            .map(|name| format!("no {name} in /usr; sudo scripts/setup-test-host installs it")))
}

/// Requires the API clients and their generator.
pub fn clients(session: &Session<'_>) -> Option<String> {
    let absent = !Path::new("/opt/prism-test/clients").exists();
    root(session)
        .or(absent.then(|| "no clients; sudo scripts/setup-test-host installs them".to_owned()))
}

/// Requires the programs of a private Docker engine and registry.
pub fn docker(session: &Session<'_>) -> Option<String> {
    const PROGRAMS: &[&str] = &[
        "busybox",
        "curl",
        "docker",
        "dockerd",
        "docker-registry",
        "nsenter",
        "strip",
    ];
    root(session)
        .or_else(|| missing(PROGRAMS))
        .or_else(|| networks(session))
}

/// Requires network namespaces for both accounts, and an ACME server.
pub fn services(session: &Session<'_>) -> Option<String> {
    root(session)
        .or_else(|| missing(&["curl", "nsenter", "openssl", "pebble"]))
        .or_else(|| networks(session))
        .or_else(|| user_sandboxes(session))
}

/// Requires network namespaces for both accounts, and the programs of the test agents.
pub fn agents(session: &Session<'_>) -> Option<String> {
    root(session)
        .or_else(|| missing(&["busybox", "curl", "jq", "nsenter", "sqlite3"]))
        .or_else(|| missing(&[super::checks::AGENT_PYTHON]))
        .or_else(|| networks(session))
        .or_else(|| user_sandboxes(session))
}

/// Requires Slurm and moto, and network namespaces to run them in.
pub fn pools(session: &Session<'_>) -> Option<String> {
    const MOTO: &str = "/opt/prism-test/moto/bin/python";
    root(session)
        .or_else(|| missing(&["munged", "sbatch", "slurmctld", "slurmd", MOTO]))
        .or_else(|| networks(session))
}

/// Requires the E2B and MCP clients, and network namespaces to run them in.
pub fn e2b(session: &Session<'_>) -> Option<String> {
    networks(session)
        .or_else(|| missing(&[super::checks::E2B_PYTHON, super::checks::AGENT_PYTHON]))
        .or_else(|| user_sandboxes(session))
}

/// Requires Docker and the programs of `examples/stack`.
pub fn stacks(session: &Session<'_>) -> Option<String> {
    docker(session)
        .or_else(|| {
            missing(&[
                "git",
                "jq",
                "nginx",
                "openssl",
                "pg_ctlcluster",
                "redis-server",
            ])
        })
        .or_else(|| user_sandboxes(session))
}

/// Requires Docker and the gRPC clients.
pub fn grpc(session: &Session<'_>) -> Option<String> {
    const CLIENTS: &[&str] = &[
        "/opt/prism-test/tools/bin/grpcurl",
        "/opt/prism-test/clients/bin/python-grpc-tools-protoc",
    ];
    docker(session).or_else(|| missing(CLIENTS))
}

/// Requires Prometheus, PostgreSQL, OpenTelemetry's Python package and network namespaces.
pub fn observability(session: &Session<'_>) -> Option<String> {
    const PYTHON: &str = "/opt/prism-test/clients/bin/python";
    let mut import = Command::new(PYTHON);
    import.args(["-c", "import opentelemetry.proto"]);
    let problem = "no opentelemetry-proto; sudo scripts/setup-test-host installs it";
    missing(&["prometheus", "promtool", "pg_ctlcluster", PYTHON])
        .or_else(|| probe(session, import, problem))
        .or_else(|| networks(session))
}

/// Requires Node.js and the packages of `test/dashboard` and `sdk/typescript`.
pub fn javascript(_: &Session<'_>) -> Option<String> {
    missing(&[
        "/opt/prism-test/node/bin/node",
        "/opt/prism-test/browser/node_modules/.bin/eslint",
        "/opt/prism-test/typescript/build/node_modules/.bin/tsc",
        "/opt/prism-test/typescript/lint/node_modules/.bin/eslint",
    ])
}

/// Requires Chromium and a network namespace to run it in.
pub fn browser(session: &Session<'_>) -> Option<String> {
    javascript(session)
        .or_else(|| missing(&["chromium", "curl", "/bin/busybox"]))
        .or_else(|| networks(session))
}

fn probe(session: &Session<'_>, mut command: Command, problem: &str) -> Option<String> {
    match session.run(&mut command) {
        Ok(result) if result.ok => None,
        Ok(result) => Some(format!("{problem} ({})", result.output.trim())),
        Err(e) => Some(format!("{e:#}")),
    }
}

#[cfg(test)]
mod tests {
    use super::missing;

    #[test]
    fn a_missing_tool_is_reported_with_its_install_command() {
        assert_eq!(missing(&["sh"]), None);
        let why = "no iptables-of-nobody; sudo scripts/setup-test-host installs it";
        assert_eq!(missing(&["sh", "iptables-of-nobody"]).as_deref(), Some(why));
    }
}
