//! The table of test groups.

use anyhow::Result;

use super::catalog::Suite;
use super::report::Outcome;
use super::session::{As, Session};
use super::{checks, host, machines, readme};

/// A named part of the tests.
pub struct Group {
    /// The name on the command line.
    pub name: &'static str,
    /// The description in `--list`.
    pub about: &'static str,
    /// When the group runs.
    pub phase: Phase,
    /// Whether the group runs only with `--long` or by name.
    pub long_only: bool,
    /// Returns the reason why this host cannot run the group.
    pub skip_reason: fn(&Session<'_>) -> Option<String>,
    /// What the group runs.
    pub work: Work,
}

/// When a group runs, relative to the others.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// At low priority beside everything else. Needs no build.
    Lint,
    /// First, one group at a time: these measure the host or use every CPU.
    Serial,
    /// Last, all groups at once, sharing the test slots.
    Concurrent,
}

/// What a group runs.
pub enum Work {
    /// The selected tests of a suite.
    Tests(Suite, As),
    /// A tool or script.
    Check(fn(&Session<'_>) -> Result<Outcome>),
}

/// All groups, in start order.
pub const GROUPS: &[Group] = &[
    Group {
        name: "tidy",
        about: "rustfmt, clippy, crate layering, file sizes, licences, links",
        phase: Phase::Lint,
        long_only: false,
        skip_reason: |_| None,
        work: Work::Check(checks::lints),
    },
    Group {
        name: "doc",
        about: "rustdoc without warnings",
        phase: Phase::Lint,
        long_only: true,
        skip_reason: |_| None,
        work: Work::Check(checks::doc),
    },
    Group {
        name: "sandbox-root",
        about: "isolation and escape probes, as root",
        phase: Phase::Serial,
        long_only: false,
        skip_reason: host::root,
        work: Work::Tests(Suite::Sandbox, As::Caller),
    },
    Group {
        name: "sandbox-user",
        about: "isolation and escape probes, as an ordinary user",
        phase: Phase::Serial,
        long_only: false,
        skip_reason: host::user_sandboxes,
        work: Work::Tests(Suite::Sandbox, As::User),
    },
    Group {
        name: "sim",
        about: "the simulated control plane; with --long also bugs planted in it",
        phase: Phase::Serial,
        long_only: false,
        skip_reason: |_| None,
        work: Work::Check(checks::sim),
    },
    Group {
        name: "unit",
        about: "unit, property, scenario and conformance tests",
        phase: Phase::Serial,
        long_only: false,
        skip_reason: |_| None,
        work: Work::Tests(Suite::Unit, As::Caller),
    },
    Group {
        name: "programs",
        about: "common third-party programs, inside and outside a sandbox",
        phase: Phase::Serial,
        long_only: true,
        skip_reason: host::programs,
        work: Work::Tests(Suite::Programs, As::Caller),
    },
    Group {
        name: "e2e",
        about: "the real binaries on one node",
        phase: Phase::Concurrent,
        long_only: false,
        skip_reason: |_| None,
        work: Work::Tests(Suite::EndToEnd, As::Caller),
    },
    Group {
        name: "e2e-user",
        about: "end-to-end tests as an ordinary user",
        phase: Phase::Concurrent,
        long_only: false,
        skip_reason: host::second_account,
        work: Work::Tests(Suite::EndToEnd, As::User),
    },
    Group {
        name: "cluster",
        about: "several servers and workers: joins, leases, elections",
        phase: Phase::Concurrent,
        long_only: false,
        skip_reason: |_| None,
        work: Work::Tests(Suite::Cluster, As::Caller),
    },
    Group {
        name: "store-etcd",
        about: "the store and servers on a real etcd",
        phase: Phase::Concurrent,
        long_only: false,
        skip_reason: host::etcd,
        work: Work::Tests(Suite::Etcd, As::Caller),
    },
    Group {
        name: "networks",
        about: "nodes in network namespaces: NAT, mDNS, partitions",
        phase: Phase::Concurrent,
        long_only: false,
        skip_reason: host::networks,
        work: Work::Tests(Suite::Networks, As::Caller),
    },
    Group {
        name: "clients",
        about: "the API through nginx, a browser and generated clients",
        phase: Phase::Concurrent,
        long_only: false,
        skip_reason: host::clients,
        work: Work::Tests(Suite::Clients, As::Caller),
    },
    Group {
        name: "readme",
        about: "the commands in the README and the manual",
        phase: Phase::Concurrent,
        long_only: false,
        skip_reason: |_| None,
        work: Work::Check(readme::run),
    },
    Group {
        name: "reference",
        about: "the generated reference pages are up to date",
        phase: Phase::Concurrent,
        long_only: false,
        skip_reason: |_| None,
        work: Work::Check(checks::reference),
    },
    Group {
        name: "machines",
        about: "the package in a Debian 13 VM; with --long also 11 and 12",
        phase: Phase::Concurrent,
        long_only: false,
        skip_reason: |_| machines::unavailable(),
        work: Work::Check(machines::run),
    },
    Group {
        name: "containers",
        about: "Prism in plain Docker containers",
        phase: Phase::Concurrent,
        long_only: true,
        skip_reason: |_| machines::unavailable().or_else(|| host::missing(&["docker", "dockerd"])),
        work: Work::Check(machines::containers),
    },
    Group {
        name: "chaos",
        about: "a cluster under faults: 2 minutes, 10 with --long, or PRISM_CHAOS_MINUTES",
        phase: Phase::Concurrent,
        long_only: true,
        skip_reason: host::networks,
        work: Work::Check(checks::chaos),
    },
];
