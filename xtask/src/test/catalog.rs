//! Lists the built tests and selects those of the requested tier.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::build::{INTEGRATION, TestProgram};
use super::declarations::{self, Declared};
use super::groups::{GROUPS, GroupWork};
use super::options::TestOptions;

/// One invocation of a test program: an integration test, or the unit tests of a crate that declare the same.
pub struct TestRun {
    /// The program.
    pub program: TestProgram,
    /// The full names of the tests; never empty.
    pub names: Vec<String>,
    /// The tier, tools and group of the tests.
    pub declared: Declared,
}

impl TestRun {
    /// The crate and the test.
    pub fn label(&self) -> String {
        let name = match self.names.as_slice() {
            [only] => only,
            _ => "(unit tests)",
        };
        format!("{} {name}", self.program.package_name)
    }

    /// The group that the tests declare.
    pub fn group(&self) -> &str {
        self.declared.group.as_deref().unwrap_or("unit")
    }
}

/// Selects what to run. A test that matches a filter runs whatever its tier.
pub fn select(programs: &[TestProgram], options: &TestOptions) -> Result<Vec<TestRun>> {
    let mut runs = Vec::new();
    for program in programs {
        let mut tests = list(program).context(program.package_name.clone())?;
        tests.retain(|(name, declared)| match options.filters.as_slice() {
            [] => options.long || !declared.long,
            filters => filters.iter().any(|filter| name.contains(filter)),
        });
        runs.extend(into_runs(program, tests));
    }
    if options.package.is_some() {
        // These tests need another build, which only their group creates.
        runs.retain(|run| run.group() != "remote_cli");
    }
    ensure!(!runs.is_empty(), "no test matches {:?}", options.filters);
    for run in &runs {
        let is_known = GROUPS.iter().any(|group| match group.work {
            GroupWork::Tests(name, _) => name == run.group(),
            GroupWork::Rerun(_) => group.name.replace('-', "_") == run.group(),
            GroupWork::Check(_) => false,
        });
        ensure!(is_known, "{}: unknown group {}", run.label(), run.group());
    }
    runs.retain(|run| options.shard.has_test(&run.label()));
    Ok(runs)
}

fn into_runs(program: &TestProgram, tests: Vec<(String, Declared)>) -> Vec<TestRun> {
    let run = |(declared, names)| TestRun {
        program: program.clone(),
        names,
        declared,
    };
    if program.target == INTEGRATION {
        let alone = |(name, declared)| run((declared, vec![name]));
        return tests.into_iter().map(alone).collect();
    }
    let mut alike = BTreeMap::<Declared, Vec<String>>::new();
    for (name, declared) in tests {
        alike.entry(declared).or_default().push(name);
    }
    alike.into_iter().map(run).collect()
}

fn list(program: &TestProgram) -> Result<Vec<(String, Declared)>> {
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
    let names = text.lines().filter_map(|line| line.strip_suffix(": test"));
    declarations::resolve(&Vec::from_iter(names))
}
