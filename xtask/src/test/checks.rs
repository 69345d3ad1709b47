//! Groups that run a tool instead of test programs: lints, rustdoc, the simulation and the chaos run.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use super::build::TARGETS;
use super::report::Outcome;
use super::session::{BUILD_TIMEOUT, Session};
use crate::repo::lints_in_build;
use crate::tidy;

/// The Python linter that `scripts/setup-test-host` installs.
pub const RUFF: &str = "/opt/prism-test/clients/bin/ruff";

/// The Python type checker that `scripts/setup-test-host` installs.
pub const MYPY: &str = "/opt/prism-test/clients/bin/mypy";

/// The Python with LangGraph and Pydantic AI that `scripts/setup-test-host` installs.
pub const AGENT_PYTHON: &str = "/opt/prism-test/agents/bin/python";

/// The Python with the E2B SDKs that `scripts/setup-test-host` installs.
pub const E2B_PYTHON: &str = "/opt/prism-test/e2b/sdk/bin/python";

/// The directories whose Python files have complete type annotations.
const TYPED_PYTHON: &[&str] = &[
    "bench/src/deploy",
    "crates/contract/frontend/src/interpreter/prism_interpreter",
    "examples/pool-provider",
    "examples/stack/app",
    "test/e2e/tests/builds/describe.py",
    "test/e2e/tests/services",
];

/// Runs the tree checks, rustfmt and clippy.
pub fn lints(session: &Session<'_>) -> Result<Outcome> {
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
    problems.extend(clippy(session)?);
    Ok(Outcome::Ran {
        counts: Default::default(),
        ok: problems.is_empty(),
        output: problems.join("\n"),
    })
}

/// Clippy's findings: those of the build if it was linted, or else of a separate pass.
fn clippy(session: &Session<'_>) -> Result<Vec<String>> {
    if lints_in_build()
        && let Ok(built) = session.built()
    {
        return Ok(built.diagnostics.clone());
    }
    let mut command = session.repo.cargo_low_priority();
    command
        .args(["clippy", "--quiet"])
        .args(TARGETS)
        .args(["--", "-D", "warnings"]);
    let ended = session.run_within(&mut command, BUILD_TIMEOUT)?;
    Ok(if ended.ok {
        Vec::new()
    } else {
        vec![ended.output]
    })
}

/// Lints the Python files, except the escape probes, which are fragments of one program. Also checks types.
pub fn python(session: &Session<'_>) -> Result<Outcome> {
    let mut command = Command::new(RUFF);
    command.current_dir(&session.repo.root).args([
        "check",
        "--isolated",
        "--no-cache",
        "--select=E4,E7,E9,F",
        "--extend-exclude=target,crates/engine/sandbox/tests/probes",
    ]);
    let mut mypy = Command::new(MYPY);
    mypy.current_dir(&session.repo.root)
        .args(["--strict", "--cache-dir=/dev/null"])
        .args(TYPED_PYTHON);
    let outcome = session.check(&mut command)?.and(session.check(&mut mypy)?);
    Ok(outcome
        .and(python_sdk(session)?)
        .and(e2b_programs(session)?))
}

/// Checks the types of the programs that use the E2B SDKs. Reading the SDKs is slow, so only the long tier does.
fn e2b_programs(session: &Session<'_>) -> Result<Outcome> {
    let mut mypy = Command::new(MYPY);
    mypy.current_dir(&session.repo.root)
        .args(["--strict", "--cache-dir=/dev/null"]);
    if session.options.long {
        mypy.args([
            "--follow-untyped-imports",
            "--python-executable",
            E2B_PYTHON,
        ]);
    } else {
        mypy.arg("--ignore-missing-imports");
    }
    session.check(mypy.args(["bench/src/e2b_start", "examples/e2b"]))
}

/// Checks the SDK by its own stricter rules, and runs its unit tests.
fn python_sdk(session: &Session<'_>) -> Result<Outcome> {
    // Checking the adapters means reading both frameworks, which takes half a minute.
    let adapters = match session.options.long {
        true => format!("--python-executable={AGENT_PYTHON}"),
        false => "--exclude=langgraph|pydantic_ai".to_owned(),
    };
    let types = format!(
        "--strict --cache-dir=/dev/null {adapters} prism ../../examples/agents ../../examples/hello-agent"
    );
    let runs = [
        (RUFF, "check --no-cache"),
        (RUFF, "format --no-cache --check"),
        (MYPY, types.as_str()),
        (AGENT_PYTHON, "-B -m unittest discover -s tests"),
        (AGENT_PYTHON, "-B ../../test/scenarios/on_runner.py"),
    ];
    let sdk = session.repo.root.join("sdk/python");
    runs.iter().try_fold(Outcome::empty(), |sum, (tool, args)| {
        Ok(sum.and(session.check(Command::new(tool).current_dir(&sdk).args(args.split(' ')))?))
    })
}

/// Lints, type-checks and unit-tests the JavaScript and the TypeScript SDK.
pub fn javascript(session: &Session<'_>) -> Result<Outcome> {
    let run = |script: &str| session.check(&mut Command::new(session.repo.root.join(script)));
    Ok(run("test/dashboard/lint")?.and(run("sdk/typescript/tools/check")?))
}

/// Walks the dashboard in Chromium.
pub fn dashboard(session: &Session<'_>) -> Result<Outcome> {
    let mut command = Command::new(session.repo.root.join("test/dashboard/run"));
    command
        .env("PRISM_BIN_DIR", &session.built()?.binaries)
        .env("TMPDIR", session.directory()?);
    session.slots.run(|| session.check(&mut command))
}

/// Builds the API documentation, denying warnings.
pub fn doc(session: &Session<'_>) -> Result<Outcome> {
    let mut command = session.repo.cargo();
    command.env("RUSTDOCFLAGS", "-D warnings").args([
        "doc",
        "--quiet",
        "--workspace",
        "--lib",
        "--no-deps",
    ]);
    session.check(&mut command)
}

/// Checks the invariants on many seeds. The long tier also checks that the simulation finds each planted bug.
pub fn sim(session: &Session<'_>) -> Result<Outcome> {
    let program = session.built()?.binaries.join("prism-sim");
    let runs: &[&str] = match session.options.long {
        true => &[
            "--seeds 2000",
            "--agents --seeds 2000",
            "--bugs",
            "--year --seeds 2000",
            "--year --bugs",
            "--pools --seeds 2000",
            "--pools --bugs",
        ],
        false => &[
            "--seeds 100",
            "--agents --seeds 12",
            "--year --seeds 50",
            "--pools --seeds 50",
        ],
    };
    runs.iter().try_fold(Outcome::empty(), |sum, args| {
        Ok(sum.and(session.check(Command::new(&program).args(args.split(' ')))?))
    })
}

/// Runs a real cluster under faults.
pub fn chaos(session: &Session<'_>) -> Result<Outcome> {
    let minutes = std::env::var("PRISM_CHAOS_MINUTES");
    let minutes: u64 = match &minutes {
        Ok(text) => text
            .parse()
            .with_context(|| format!("PRISM_CHAOS_MINUTES: expected a number, found {text:?}"))?,
        Err(_) if session.options.long => 10,
        Err(_) => 1,
    };
    let binaries = &session.built()?.binaries;
    let mut command = Command::new(binaries.join("prism-chaos"));
    command
        .args(["--minutes", &minutes.to_string()])
        .env("PRISM_BIN_DIR", binaries)
        .env("PRISM_REPO_DIR", &session.repo.root);
    if minutes == 1 {
        // The default tier injects the same faults each time; longer runs explore.
        command.args(["--seed", "1"]);
    }
    let ended = session.run_within(&mut command, Duration::from_secs((minutes + 20) * 60))?;
    Ok(Outcome::Ran {
        counts: Default::default(),
        ok: ended.ok,
        output: ended.output,
    })
}

/// Fails if a generated reference page differs from the committed one.
pub fn reference(session: &Session<'_>) -> Result<Outcome> {
    for (path, text) in crate::reference::pages(session.repo, &session.built()?.binaries)? {
        let is_current = session.repo.read(&path).is_ok_and(|found| found == text);
        anyhow::ensure!(is_current, "{path} is stale; run `cargo xtask docs`");
    }
    Ok(Outcome::empty())
}
