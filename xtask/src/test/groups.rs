//! The groups of tests: what each runs, and what it needs from the machine.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use super::build::TestProgram;
use super::report::Outcome;
use super::session::{As, BUILD_LIMIT, Session, is_root};
use super::{machines, readme};
use crate::tidy;

/// A named part of the tests.
pub struct Group {
    /// What to call it on the command line.
    pub name: &'static str,
    /// What it shows.
    pub about: &'static str,
    /// Whether it runs what the build made.
    pub needs_build: bool,
    /// What it waits for, and what may run at the same time.
    pub lane: Lane,
    /// Runs it.
    pub run: fn(&Session<'_>) -> Result<Outcome>,
}

/// Groups of one lane run one after the other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lane {
    /// Before the others: it is about time, memory or what a host has in all, or it uses every processor.
    Alone,
    /// From the start, with the processor time that others leave.
    Spare,
    /// The first of three side by side, which wait most of the time: for leases, elections and networks.
    First,
    /// The second; its last groups leave the processors to the machines.
    Second,
    /// The third.
    Third,
}

/// All groups, in the order in which they run in their lanes.
pub const GROUPS: &[Group] = &[
    Group {
        name: "tidy",
        about: "format, rings, sizes, purity, licences, docs, clippy",
        needs_build: false,
        lane: Lane::Spare,
        run: tidy_group,
    },
    Group {
        name: "doc",
        about: "rustdoc without warnings; when named, or with --long",
        needs_build: false,
        lane: Lane::Spare,
        run: doc,
    },
    Group {
        name: "unit",
        about: "unit, property, scenario and conformance tests",
        needs_build: true,
        lane: Lane::Alone,
        run: unit,
    },
    Group {
        name: "store-crash",
        about: "the store killed at random moments under load",
        needs_build: true,
        lane: Lane::Alone,
        run: |s| s.tests(&of(s, Kind::StoreCrash)?, As::Caller),
    },
    Group {
        name: "sim",
        about: "the control plane simulated from 2,000 seeds, and faults planted in it",
        needs_build: true,
        lane: Lane::Alone,
        run: sim,
    },
    Group {
        name: "programs",
        about: "twenty common programs, in a sandbox and outside",
        needs_build: true,
        lane: Lane::Alone,
        run: programs,
    },
    Group {
        name: "sandbox-root",
        about: "isolation and escape probes, as root",
        needs_build: true,
        lane: Lane::Alone,
        run: sandbox_root,
    },
    Group {
        name: "sandbox-user",
        about: "the same as an ordinary user",
        needs_build: true,
        lane: Lane::Alone,
        run: |s| as_user(s, Kind::Sandbox),
    },
    Group {
        name: "e2e",
        about: "the real binaries from end to end",
        needs_build: true,
        lane: Lane::First,
        run: |s| s.tests(&of(s, Kind::EndToEnd)?, As::Caller),
    },
    Group {
        name: "cluster",
        about: "the same of several servers and workers: joins, leases, elections, networks",
        needs_build: true,
        lane: Lane::Second,
        run: |s| s.tests(&of(s, Kind::Cluster)?, As::Caller),
    },
    Group {
        name: "store-etcd",
        about: "the store, and servers, on a real etcd: conformance, leaders, kills, limits, TLS",
        needs_build: true,
        lane: Lane::Second,
        run: store_etcd,
    },
    Group {
        name: "lan",
        about: "servers that find each other on a local network, in a namespace of its own",
        needs_build: true,
        lane: Lane::Second,
        run: lan,
    },
    Group {
        name: "networks",
        about: "servers and workers in networks of their own: address translation, capture, cables that are pulled",
        needs_build: true,
        lane: Lane::Second,
        run: networks,
    },
    Group {
        name: "e2e-user",
        about: "those of them that run work, as an ordinary user",
        needs_build: true,
        lane: Lane::Third,
        run: |s| as_user(s, Kind::EndToEnd),
    },
    Group {
        name: "everyday",
        about: "tasks as people hand them over: their output, results and reasons",
        needs_build: true,
        lane: Lane::Third,
        run: |s| s.tests(&of(s, Kind::Everyday)?, As::Caller),
    },
    Group {
        name: "chaos",
        about: "three servers and five workers under kills, pauses, partitions, NAT and bad disks: 2 minutes, 10 with --long, or PRISM_CHAOS_MINUTES",
        needs_build: true,
        lane: Lane::Third,
        run: chaos,
    },
    Group {
        name: "readme",
        about: "the commands that the README shows",
        needs_build: true,
        lane: Lane::Third,
        run: readme::run,
    },
    Group {
        name: "machines",
        about: "the package on Debian 11, 12 and 13: installed, used by root and by an account, and removed (on 13, or with --long)",
        needs_build: true,
        lane: Lane::First,
        run: machines::run,
    },
    Group {
        name: "clients",
        about: "the API through nginx, a browser, generated clients and a fuzzer",
        needs_build: true,
        lane: Lane::Third,
        run: clients,
    },
    Group {
        name: "containers",
        about: "Prism in plain Docker containers",
        needs_build: true,
        lane: Lane::Third,
        run: machines::containers,
    },
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Clients,
    Everyday,
    Programs,
    Unit,
    StoreCrash,
    StoreEtcd,
    Lan,
    Sandbox,
    EndToEnd,
    Cluster,
    Networks,
}

/// End-to-end tests of several servers and workers, which wait most of the time, and the longest of those that wait for one. The
/// example is among the others: so the lanes end at about the same time.
const OF_CLUSTERS: &[&str] = &[
    "cohort",
    "failpoints",
    "gossip",
    "ipv6",
    "members",
    "operations",
    "recovery",
    "rotation",
    "servers",
    "slow_members",
    "vault",
];

/// End-to-end tests that make networks.
const OF_NETWORKS: &[&str] = &["attachments", "capture", "single_instance", "tls"];

fn kind(program: &TestProgram) -> Kind {
    match program.package.as_str() {
        "prism-e2e" if program.target == "etcd" => Kind::StoreEtcd,
        "prism-e2e" if program.target == "programs" => Kind::Programs,
        "prism-e2e" if program.target == "http_api" => Kind::Clients,
        "prism-e2e" if program.target == "everyday" => Kind::Everyday,
        "prism-e2e" if program.target == "lan" => Kind::Lan,
        "prism-e2e" if OF_CLUSTERS.contains(&program.target.as_str()) => Kind::Cluster,
        "prism-e2e" if OF_NETWORKS.contains(&program.target.as_str()) => Kind::Networks,
        "prism-e2e" => Kind::EndToEnd,
        "prism-fuzz" if program.target == "listeners" => Kind::EndToEnd,
        "prism-sandbox" | "prism-sys" => Kind::Sandbox,
        "prism-etcd" => Kind::StoreEtcd,
        "prism-membership" if program.target == "mdns" => Kind::Lan,
        "prism-raft" if program.target.contains("crash") => Kind::StoreCrash,
        _ => Kind::Unit,
    }
}

fn of<'s>(session: &'s Session<'_>, wanted: Kind) -> Result<Vec<&'s TestProgram>> {
    let tests = session.built()?.tests.iter();
    Ok(tests.filter(|p| kind(p) == wanted).collect())
}

/// Of the unit tests those that wait: for leases, elections, timeouts of sockets.
const WAITING: &[(&str, &str)] = &[
    ("prism-bench", "quick"),
    ("prism-gateway", "access"),
    ("prism-gateway", "slow"),
    ("prism-gateway", "tls"),
    ("prism-members", "leader"),
    ("prism-members", "sessions"),
    ("prism-members", "vault"),
    ("prism-membership", "sockets"),
    ("prism-node", "labels"),
    ("prism-node", "resume"),
    ("prism-raft", "prism_raft"),
    ("prism-raft", "servers"),
    ("prism-vault", "speaks"),
];

/// Those that wait run beside the others.
fn unit(session: &Session<'_>) -> Result<Outcome> {
    let waits = |p: &&TestProgram| WAITING.contains(&(p.package.as_str(), p.target.as_str()));
    let all = of(session, Kind::Unit)?;
    let (waiting, working): (Vec<_>, Vec<_>) = all.into_iter().partition(waits);
    let other = session.beside("pu")?;
    std::thread::scope(|scope| {
        let waited = scope.spawn(|| other.tests(&waiting, As::Caller));
        let worked = session.tests(&working, As::Caller);
        let waited = waited.join().expect("what runs tests does not panic");
        Ok(worked?.and(waited?))
    })
}

fn tidy_group(session: &Session<'_>) -> Result<Outcome> {
    let mut problems = tidy::problems(session.repo)?;
    let fmt = session.run(
        session
            .repo
            .cargo()
            .args(["fmt", "--all", "--", "--check", "-l"]),
    )?;
    if !fmt.ok {
        problems.push(format!(
            "not formatted; run `cargo xtask fix`:\n{}",
            fmt.output
        ));
    }
    let mut clippy = session.repo.cargo_in_spare_time();
    clippy.args([
        "clippy",
        "--release",
        "--quiet",
        "--workspace",
        "--all-targets",
        "--",
        "-D",
        "warnings",
    ]);
    let clippy = session.run_within(&mut clippy, BUILD_LIMIT)?;
    if !clippy.ok {
        problems.push(clippy.output);
    }
    Ok(Outcome::Ran {
        counts: Default::default(),
        ok: problems.is_empty(),
        output: problems.join("\n"),
    })
}

fn doc(session: &Session<'_>) -> Result<Outcome> {
    let mut command = session.repo.cargo();
    command.env("RUSTDOCFLAGS", "-D warnings").args([
        "doc",
        "--release",
        "--quiet",
        "--workspace",
        "--lib",
        "--no-deps",
    ]);
    session.check(&mut command)
}

/// 2,000 seeds on which everything has to hold, then the planted faults, each of which has to be found within 500.
fn sim(session: &Session<'_>) -> Result<Outcome> {
    let program = session.built()?.binaries.join("prism-sim");
    let (mut ok, mut output) = (true, String::new());
    for args in [
        "--seeds 2000",
        "--bugs",
        "--year --seeds 2000",
        "--year --bugs",
    ] {
        let ended = session.run(Command::new(&program).args(args.split(' ')))?;
        ok &= ended.ok;
        output += &ended.output;
    }
    Ok(Outcome::Ran {
        counts: Default::default(),
        ok,
        output,
    })
}

fn store_etcd(session: &Session<'_>) -> Result<Outcome> {
    match missing(&["etcd", "etcdctl"]) {
        Some(why) => Ok(Outcome::Skipped(why)),
        None => session.tests(&of(session, Kind::StoreEtcd)?, As::Caller),
    }
}

/// Which of these programs this machine lacks, and what brings them.
pub fn missing(programs: &[&str]) -> Option<String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_not_there =
        |name: &&&str| !std::env::split_paths(&path).any(|dir| dir.join(name).is_file());
    let missing: Vec<&str> = programs.iter().filter(is_not_there).copied().collect();
    (!missing.is_empty()).then(|| {
        format!(
            "no {}; sudo scripts/setup-test-host installs it",
            missing.join(", ")
        )
    })
}

/// Network namespaces are root's here, and `ip` makes the network in them.
fn lan(session: &Session<'_>) -> Result<Outcome> {
    let why = missing(&["ip"]).or_else(|| no_namespace(session, "ip link set lo up"));
    match why {
        None => session.tests(&of(session, Kind::Lan)?, As::Caller),
        Some(why) => Ok(Outcome::Skipped(why)),
    }
}

/// A router that translates addresses is the most that they need.
const TRANSLATION: &str = "ip link set lo up; ip link add v0 type veth peer name v1
iptables -w -t nat -A POSTROUTING -o v0 -j MASQUERADE";

fn networks(session: &Session<'_>) -> Result<Outcome> {
    let why = missing(&["ip", "iptables"]).or_else(|| no_namespace(session, TRANSLATION));
    match why {
        None => session.tests(&of(session, Kind::Networks)?, As::Caller),
        Some(why) => Ok(Outcome::Skipped(why)),
    }
}

/// Why a line of shell does not work in a network namespace of its own, if it does not.
fn no_namespace(session: &Session<'_>, line: &str) -> Option<String> {
    let mut probe = Command::new("unshare");
    probe.args(["--net", "sh", "-ec", line]);
    match session.run(&mut probe) {
        Ok(ended) if ended.ok => None,
        Ok(ended) => Some(format!("no network namespace ({})", ended.output.trim())),
        Err(e) => Some(format!("{e:#}")),
    }
}

/// What the chaos run's network is made of, tried once.
const CHAOS_NETWORK: &str =
    "ip link set lo up; ip link add br0 type bridge; ip link add v0 type veth peer name v1
iptables -w -t nat -A POSTROUTING -o v0 -j MASQUERADE; cc --version > /dev/null";

/// As long as it is told, and what it needs beside: its begin, the last fault, and the look at everything.
fn chaos(session: &Session<'_>) -> Result<Outcome> {
    if !is_root() {
        return Ok(Outcome::Skipped("not root".to_owned()));
    }
    let why = missing(&["ip", "iptables", "cc"]).or_else(|| no_namespace(session, CHAOS_NETWORK));
    if let Some(why) = why {
        return Ok(Outcome::Skipped(why));
    }
    let minutes = std::env::var("PRISM_CHAOS_MINUTES");
    let minutes: u64 = match &minutes {
        Ok(text) => text
            .parse()
            .with_context(|| format!("PRISM_CHAOS_MINUTES: expected a number, found {text:?}"))?,
        Err(_) if super::is_long() => 10,
        Err(_) => 2,
    };
    let binaries = &session.built()?.binaries;
    let mut command = Command::new(binaries.join("prism-chaos"));
    command
        .args(["--minutes", &minutes.to_string()])
        .env("PRISM_BIN_DIR", binaries)
        .env("PRISM_REPO_DIR", &session.repo.root);
    let limit = Duration::from_secs((minutes + 20) * 60);
    let ended = session.run_within(&mut command, limit)?;
    Ok(Outcome::Ran {
        counts: Default::default(),
        ok: ended.ok,
        output: ended.output,
    })
}

const PROGRAMS: &str = "pg_ctlcluster redis-server nginx javac node go Rscript git chromium tmux gdb sqlite3 ffmpeg pandoc strace make fc-match curl";

fn programs(session: &Session<'_>) -> Result<Outcome> {
    let is_there = |name: &str| {
        ["/usr/bin", "/usr/sbin"]
            .iter()
            .any(|dir| std::path::Path::new(dir).join(name).exists())
    };
    match PROGRAMS.split(' ').find(|name| !is_there(name)) {
        _ if !is_root() => Ok(Outcome::Skipped("not root".to_owned())),
        Some(name) => Ok(Outcome::Skipped(format!(
            "no {name} in /usr; sudo scripts/setup-test-host installs it"
        ))),
        None => session.tests(&of(session, Kind::Programs)?, As::Caller),
    }
}

fn clients(session: &Session<'_>) -> Result<Outcome> {
    match std::path::Path::new("/opt/prism-test/clients").exists() {
        _ if !is_root() => Ok(Outcome::Skipped("not root".to_owned())),
        true => session.tests(&of(session, Kind::Clients)?, As::Caller),
        false => Ok(Outcome::Skipped(
            "no clients; sudo scripts/setup-test-host installs them".to_owned(),
        )),
    }
}

fn sandbox_root(session: &Session<'_>) -> Result<Outcome> {
    if !is_root() {
        return Ok(Outcome::Skipped("not root".to_owned()));
    }
    session.tests(&of(session, Kind::Sandbox)?, As::Caller)
}

/// End-to-end tests that are shown as an ordinary user as well: those of what runs sandboxes and processes, and of what people see. What
/// is said over a wire, among servers, or under faults of the disk is the same for every user.
const AS_USER_TOO: &[&str] = &[
    "hostile_paths",
    "jobs",
    "projects",
    "sandboxes",
    "shutdown",
    "surface",
];

/// The same with `--long`: what takes long, and asks nothing of a user that the others do not.
const AS_USER_IF_LONG: &[&str] = &[
    "array_killed",
    "golden_terminal",
    "memory",
    "recoveries",
    "sweep_killed",
    "sweeps",
];

fn as_user(session: &Session<'_>, wanted: Kind) -> Result<Outcome> {
    if wanted == Kind::EndToEnd && !is_root() {
        return Ok(Outcome::Skipped(
            "the e2e group ran as an ordinary user already".to_owned(),
        ));
    }
    match session.no_user_sandboxes()? {
        Some(why) => Ok(Outcome::Skipped(why)),
        None => {
            let mut programs = of(session, wanted)?;
            if wanted == Kind::EndToEnd {
                let more = super::is_long().then_some(AS_USER_IF_LONG);
                let names = [AS_USER_TOO, more.unwrap_or_default()].concat();
                programs.retain(|p| names.contains(&p.target.as_str()));
            }
            session.tests(&programs, As::User)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::missing;

    #[test]
    fn a_tool_that_is_not_there_is_named_with_what_brings_it() {
        assert_eq!(missing(&["sh"]), None);
        let why = "no iptables-of-nobody; sudo scripts/setup-test-host installs it";
        assert_eq!(missing(&["sh", "iptables-of-nobody"]).as_deref(), Some(why));
    }
}
