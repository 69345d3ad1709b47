//! The `python` group: the SDK's unit tests, and ruff and mypy on all Python code.

use std::process::Command;

use anyhow::{Context, Result};

use super::outcome::Outcome;
use super::session::Session;
use super::tools::Needs;

const RUFF: &str = "/opt/prism-test/clients/bin/ruff";
const MYPY: &str = "/opt/prism-test/clients/bin/mypy";
/// The interpreter of the tool `frameworks`.
const FRAMEWORKS_PYTHON: &str = "/opt/prism-test/agents/bin/python";
/// The interpreter with the E2B SDKs.
const E2B_PYTHON: &str = "/opt/prism-test/e2b/sdk/bin/python";

const SDK: &str = "sdk/python";
/// Plays `test/scenarios` on the SDK's test runner.
const SCENARIOS: &str = "test/scenarios/on_runner.py";

/// The directories whose Python files have complete type annotations.
const TYPED_PYTHON: &[&str] = &[
    "bench/src/deploy",
    "bench/src/model_calls",
    "bench/src/workload_wake.py",
    "crates/agents/agent-files/tests/random_writer.py",
    "crates/api/frontend/src/interpreter/prism_interpreter",
    "crates/cli/cli/src/verb/doctor/python_sdk.py",
    "crates/core/detect/src/serve.py",
    "crates/node/worker/src/staging/bytecode/compile.py",
    "examples/digits-pipeline",
    "examples/pool-provider",
    "examples/stack/app",
    "test/e2e/tests/a2a/plain_client.py",
    "test/e2e/tests/agents/replay/slot_files.py",
    "test/e2e/tests/agents/shell/many_steps.py",
    "test/e2e/tests/builds/describe.py",
    "test/e2e/tests/builds/site_client.py",
    "test/e2e/tests/builds/starters",
    "test/e2e/tests/model_calls/proxy.py",
    "test/e2e/tests/services",
    "test/e2e/tools",
    "test/released",
];

/// The SDK's package, and the typed programs that import it. Their file names must differ.
const SDK_SOURCES: &[&str] = &[
    "prism",
    "../../bench/src/forks",
    "../../examples/agents",
    "../../examples/hello-agent",
    "../../test/e2e/tests/a2a/desk.py",
    "../../test/e2e/tests/agents/a2a_calls/caller.py",
    "../../test/e2e/tests/agents/a2a_calls/relay.py",
    "../../test/e2e/tests/agents/forks",
];

/// Runs the tests and the linters, each if its tools are there.
pub fn run(session: &Session<'_>) -> Result<Outcome> {
    Ok(sdk_tests(session)?.and(lints(session)?))
}

/// Runs each test file of the SDK with the tools in its `# needs:` line.
fn sdk_tests(session: &Session<'_>) -> Result<Outcome> {
    let mut outcome = Outcome::empty();
    for file in session.repo.texts(&[".py"])? {
        if !file.path.starts_with(&format!("{SDK}/tests/test_")) && file.path != SCENARIOS {
            continue;
        }
        let needs = Needs::from_comment(&file.text, "# needs:").context(file.path.clone())?;
        let (directory, name) = file.path.rsplit_once('/').context("no directory")?;
        let mut python = Command::new(match needs.contains("frameworks") {
            true => FRAMEWORKS_PYTHON,
            false => "python3",
        });
        python
            .args(["-B", "-m", "unittest", "--buffer", name])
            .env("PYTHONPATH", session.repo.root.join(SDK))
            .current_dir(session.repo.root.join(directory));
        let tests = file.text.matches(" def test_").count();
        outcome = outcome.and(session.with_tools(&file.path, tests, &needs, |view| {
            let ended = session.run(&mut view.confine(&python))?;
            let outcome = unittest_outcome(&file.path, ended.ok, &ended.output);
            for _ in 0..outcome.counts.skipped {
                let reason = "needs a newer Python".to_owned();
                session.skips.add_optional(&file.path, reason);
            }
            Ok(outcome)
        })?);
    }
    Ok(outcome)
}

/// Counts the tests of a file that passed. A file that fails, or runs no test, counts as one failure.
fn unittest_outcome(path: &str, ok: bool, output: &str) -> Outcome {
    let number_after = |word: &str| {
        let (_, rest) = output.rsplit_once(word)?;
        rest.split([' ', ')']).next()?.parse::<u64>().ok()
    };
    let mut outcome = Outcome::empty();
    match number_after("Ran ") {
        Some(ran @ 1..) if ok => {
            outcome.counts.passed = ran;
            let skipped = number_after("OK (skipped=").unwrap_or(0);
            outcome.counts = outcome.counts.with_skips(skipped);
        }
        _ => {
            outcome = Outcome::setup_failure(format!("FAILED {path}:\n{output}\n"));
            outcome.counts.failed = 1;
        }
    }
    outcome
}

/// Lints every Python file, except the escape probes, which are fragments of one program. The SDK has stricter rules.
fn lints(session: &Session<'_>) -> Result<Outcome> {
    // Reading the E2B SDKs and the agent frameworks takes a minute, so only the long tier checks their use.
    let (tools, e2b, adapters): (&[&str], _, _) = match session.options.long {
        true => (
            &["python_linters", "e2b", "frameworks", "acp_agent"],
            format!("--follow-untyped-imports --python-executable={E2B_PYTHON}"),
            format!("--python-executable={FRAMEWORKS_PYTHON}"),
        ),
        false => (
            &["python_linters"],
            "--ignore-missing-imports".to_owned(),
            "--exclude=langgraph|pydantic_ai|openai_agents|agents/coding".to_owned(),
        ),
    };
    let everywhere = "check --isolated --no-cache --select=E4,E7,E9,F --extend-exclude=target,crates/runtime/sandbox/tests/probes";
    let sdk_sources = SDK_SOURCES.join(" ");
    // An actor copies its class attributes, so RUF012 does not apply to the examples.
    let examples = format!("--no-cache --config={SDK}/pyproject.toml examples/agents");
    let strict = |args: &str| format!("--strict --cache-dir=/dev/null {args}");
    let runs = [
        (".", RUFF, everywhere.to_owned()),
        (".", MYPY, strict(&TYPED_PYTHON.join(" "))),
        (
            ".",
            MYPY,
            strict(&format!("{e2b} bench/src/e2b_start examples/e2b")),
        ),
        (SDK, RUFF, "check --no-cache".to_owned()),
        (SDK, RUFF, "format --no-cache --check".to_owned()),
        (".", RUFF, format!("check --ignore=RUF012 {examples}")),
        (".", RUFF, format!("format --check {examples}")),
        (SDK, MYPY, strict(&format!("{adapters} {sdk_sources}"))),
    ];
    session.with_tools("ruff and mypy", 1, &Needs::of(tools)?, |view| {
        let mut outcome = Outcome::empty();
        for (directory, program, args) in runs {
            let mut command = Command::new(program);
            command.current_dir(session.repo.root.join(directory));
            outcome = outcome.and(session.check(&mut view.confine(command.args(args.split(' '))))?);
        }
        Ok(outcome)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_passes_only_if_it_ran_tests() {
        let outcome = |ok, output| unittest_outcome("test_a.py", ok, output);
        assert_eq!(
            outcome(true, "..\nRan 2 tests in 0.1s\n\nOK").counts.passed,
            2
        );
        let counts = outcome(true, ".s\nRan 2 tests in 0.1s\n\nOK (skipped=1)").counts;
        assert_eq!((counts.passed, counts.skipped), (1, 1));
        assert!(!outcome(true, "Ran 0 tests in 0.0s\n\nOK").ok);
        assert!(!outcome(false, "F\nRan 1 test in 0.1s").ok);
    }
}
