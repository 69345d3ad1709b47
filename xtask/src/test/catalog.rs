//! Lists the built tests, sorts them into suites and selects those of the requested tier.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::build::{INTEGRATION, TestProgram};
use super::options::TestOptions;
use super::tiers::{LONG_TESTS, TierRules};
use crate::repo::Repo;

/// Tests that need the same things from the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suite {
    Agents,
    Clients,
    Cluster,
    Docker,
    E2b,
    EndToEnd,
    Etcd,
    Grpc,
    Guests,
    Networks,
    Observability,
    Pools,
    Programs,
    RemoteOnly,
    Sandbox,
    Services,
    Stacks,
    Unit,
}

/// One invocation of a test program: an integration test, or all unit tests of a crate.
pub struct TestRun {
    /// The program.
    pub program: TestProgram,
    /// The full names of the tests; never empty.
    pub names: Vec<String>,
}

impl TestRun {
    /// The crate and the test, as `test/long-tests.txt` spells them.
    pub fn label(&self) -> String {
        let name = if self.is_integration() {
            &self.names[0]
        } else {
            "(unit tests)"
        };
        format!("{} {name}", self.program.package_name)
    }

    fn is_integration(&self) -> bool {
        self.program.target == INTEGRATION
    }

    /// The top-level module of an integration test; empty for unit tests.
    fn module(&self) -> &str {
        let module = self.names[0].split("::").next();
        module.filter(|_| self.is_integration()).unwrap_or_default()
    }

    /// The suite that this run belongs to.
    pub fn suite(&self) -> Suite {
        match (self.program.package_name.as_str(), self.module()) {
            (_, "guests") => Suite::Guests,
            ("prism-e2e", "etcd") | ("prism-etcd", _) => Suite::Etcd,
            ("prism-e2e", "docker") => Suite::Docker,
            ("prism-driver-docker", module) if module != "unit" => Suite::Docker,
            ("prism-e2e", "agents") => Suite::Agents,
            ("prism-e2e" | "prism-bench", "e2b") => Suite::E2b,
            ("prism-e2e", "grpc") => Suite::Grpc,
            ("prism-e2e", "observability") => Suite::Observability,
            ("prism-e2e", "remote_only") => Suite::RemoteOnly,
            ("prism-e2e", "pools") => Suite::Pools,
            ("prism-e2e", "services") => Suite::Services,
            ("prism-e2e", "builds" | "stacks" | "volume_backups") => Suite::Stacks,
            ("prism-e2e", "programs") => Suite::Programs,
            ("prism-e2e", "http_api") => Suite::Clients,
            (
                "prism-e2e",
                "attachments" | "capture" | "lan" | "single_instance" | "stores" | "tls",
            )
            | ("prism-gossip", "mdns") => Suite::Networks,
            (
                "prism-e2e",
                "borrowed" | "cluster_example" | "cohort" | "federation" | "verify" | "gossip"
                | "ipv6" | "members" | "operations" | "recovery" | "rotation" | "servers"
                | "slow_members" | "upgrade" | "vault",
            ) => Suite::Cluster,
            ("prism-e2e", _) | ("prism-fuzz", "listeners") => Suite::EndToEnd,
            ("prism-image" | "prism-sandbox" | "prism-sys", _) => Suite::Sandbox,
            ("prism-driver-native", _) => Suite::Sandbox,
            _ => Suite::Unit,
        }
    }

    /// Whether to run this with the remote-only `prismctl`.
    pub fn tests_remote_cli(&self) -> bool {
        const MODULES: &[&str] = &[
            "access",
            "builds",
            "login",
            "remote_only",
            "sandboxes",
            "schedules",
            "ssh",
            "workloads",
        ];
        self.program.package_name == "prism-e2e" && MODULES.contains(&self.module())
    }

    /// Whether to repeat this run as an ordinary user. Protocols and storage do not depend on the account.
    pub fn depends_on_account(&self) -> bool {
        const MODULES: &[&str] = &[
            "array_killed",
            "golden_terminal",
            "hostile_paths",
            "jobs",
            "memory",
            "projects",
            "recoveries",
            "sandboxes",
            "shutdown",
            "surface",
            "sweep_killed",
            "sweeps",
            "workloads",
        ];
        self.suite() == Suite::Sandbox || MODULES.contains(&self.module())
    }
}

/// Selects what to run. A test that matches a filter runs whatever its tier.
pub fn select(
    repo: &Repo,
    programs: &[TestProgram],
    options: &TestOptions,
) -> Result<Vec<TestRun>> {
    let text = repo.read(LONG_TESTS)?;
    let mut tiers = TierRules::parse(&text)?;
    let mut runs = Vec::new();
    for program in programs {
        let mut names = list(program)?;
        names.retain(|name| {
            let is_long = tiers.is_long(&program.package_name, name);
            match options.filters.as_slice() {
                [] => options.long || !is_long,
                filters => filters.iter().any(|filter| name.contains(filter)),
            }
        });
        let per_process = if program.target == INTEGRATION {
            1
        } else {
            usize::MAX
        };
        runs.extend(names.chunks(per_process).map(|names| TestRun {
            program: program.clone(),
            names: names.to_vec(),
        }));
    }
    tiers.check_all_used(|package| {
        options.package.is_none() || programs.iter().any(|p| p.package_name == package)
    })?;
    ensure!(!runs.is_empty(), "no test matches {:?}", options.filters);
    runs.retain(|run| options.shard.has_test(&run.label()));
    Ok(runs)
}

fn list(program: &TestProgram) -> Result<Vec<String>> {
    let path = &program.path;
    let output = Command::new(path)
        .arg("--list")
        .output()
        .with_context(|| format!("starting {path:?}"))?;
    ensure!(
        output.status.success(),
        "{path:?} --list: {}",
        output.status
    );
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text
        .lines()
        .filter_map(|line| line.strip_suffix(": test"))
        .map(str::to_owned)
        .collect())
}
