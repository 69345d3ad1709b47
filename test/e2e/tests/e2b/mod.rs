//! Tests the E2B API, MCP and the Python package with real clients, on loopback only.

use prism_e2e::TestEnv;
use prism_test_kit::{every_test, long, needs};

every_test!(group(e2b), needs(root, iproute2));

const CLIENTS: &str = "/opt/prism-test/e2b";

/// Runs shell lines in which `$here` is this directory.
pub(crate) fn bash(lines: &str) {
    let here = TestEnv::repo("test/e2e/tests/e2b");
    TestEnv::new().bash(&format!("here='{here}'\n{lines}"));
}

/// Returns the command that runs a test file in one of the environments of `requirements/`.
pub(crate) fn pytest(environment: &str, file: &str) -> String {
    format!(r#""$here/with-server" {CLIENTS}/{environment}/bin/python -m pytest "$here"/{file}"#)
}

#[test]
#[needs(e2b)]
fn sandboxes_are_created_paused_forked_and_killed() {
    bash(&pytest("sdk", "sdk/test_sandboxes.py"));
}

#[test]
#[needs(e2b)]
fn the_sdk_version_that_frameworks_pin_works() {
    bash(&pytest("pinned", "sdk/test_pinned.py"));
}

#[test]
#[needs(e2b)]
fn commands_and_terminals_run() {
    bash(&pytest("sdk", "sdk/test_commands.py"));
}

#[test]
#[needs(e2b)]
fn files_are_transferred_and_watched() {
    bash(&pytest("sdk", "sdk/test_files.py"));
}

#[test]
#[needs(curl, e2b, node, sandbox_python)]
fn the_interpreter_keeps_state_and_returns_rich_results() {
    bash(&pytest("sdk", "sdk/test_interpreter.py"));
}

#[test]
#[needs(e2b, node)]
fn ports_are_reached_by_host_name() {
    bash(&pytest("sdk", "sdk/test_ports.py"));
}

#[test]
#[needs(e2b)]
fn templates_are_built_and_started() {
    bash(&pytest("sdk", "sdk/test_templates.py"));
}

#[test]
#[needs(e2b, node, sandbox_python)]
fn mcp_clients_complete_tasks() {
    bash(&pytest("sdk", "sdk/test_mcp.py"));
}

#[test]
#[needs(e2b, sandbox_python)]
fn mcp_clients_call_the_methods_of_agents() {
    bash(&pytest("sdk", "sdk/test_mcp_agents.py"));
}

/// Runs a test file of the `prism` package.
fn test_package(file: &str) {
    // The executor needs the same Python version as the sandboxes, which use the host's.
    let package = TestEnv::repo("sdk/python");
    bash(&format!(
        r#"PYTHONPATH='{package}' "$here/with-server" /opt/prism-test/agents/bin/python -m pytest "$here/package/{file}""#
    ));
}

#[test]
#[needs(frameworks)]
fn the_python_package_runs_sandboxes_jobs_sweeps_and_functions() {
    test_package("test_package.py");
}

#[test]
#[long]
#[needs(frameworks)]
fn the_executor_behaves_like_a_process_pool() {
    test_package("test_process_pool.py");
}

#[test]
#[needs(e2b, node, sandbox_python)]
fn the_examples_run() {
    bash(&pytest("sdk", "sdk/test_examples.py"));
}

#[test]
#[needs(e2b, sandbox_python)]
fn the_python_example_runs_on_a_server_without_root() {
    let test = pytest("sdk", "sdk/test_examples.py -k python");
    bash(&format!("SERVER_USER=nobody {test}"));
}

#[test]
#[needs(e2b)]
fn a_node_without_the_tun_device_reports_the_cause() {
    let test = pytest("sdk", "sdk/test_without_tun.py");
    let deny = r#"mount -t tmpfs -o mode=700 none /dev/net && exec "$@""#;
    bash(&format!(
        "SERVER_USER=nobody unshare --mount sh -c '{deny}' sh {test}"
    ));
}

mod limits {
    use prism_test_kit::{every_test, needs};

    use super::{bash, pytest, test_package};

    every_test!(long);

    #[test]
    #[needs(frameworks)]
    fn the_python_package_reaches_its_limits() {
        test_package("test_limits.py");
    }

    #[test]
    #[needs(e2b, sandbox_python)]
    fn e2b_and_mcp_clients_reach_their_limits() {
        bash(&pytest("sdk", "sdk/test_limits.py"));
    }

    /// `BURST_SANDBOXES` sets the number of sandboxes, and `BURST_HOLD_SECONDS` how long they are held.
    #[test]
    #[needs(e2b, sandbox_python)]
    fn a_burst_of_default_sandboxes_all_run_pytest() {
        let settings = ["BURST_SANDBOXES", "BURST_HOLD_SECONDS"].into_iter();
        let settings = settings.filter_map(|name| {
            let value: u32 = std::env::var(name).ok()?.parse().ok()?;
            Some(format!("{name}={value}"))
        });
        let settings = Vec::from_iter(settings).join(" ");
        bash(&format!(
            "{settings} {}",
            pytest("sdk", "sdk/test_burst.py")
        ));
    }
}

mod deployments {
    use prism_test_kit::{every_test, needs};

    use super::{CLIENTS, bash};

    every_test!(long);

    /// Runs a deployment's test file against the nodes that `with-nodes` starts for it.
    fn with_nodes(deployment: &str, environment: &str) {
        bash(&format!(
            r#""$here/deployments/with-nodes" {deployment} {CLIENTS}/{environment}/bin/python -m pytest "$here/deployments/test_{deployment}.py""#
        ));
    }

    #[test]
    #[needs(e2b, sandbox_python)]
    fn a_workers_sandbox_is_used_through_a_follower() {
        with_nodes("cluster", "sdk");
    }

    #[test]
    #[needs(e2b)]
    fn the_layer_over_usr_respects_mounts_and_private_files() {
        let test = super::pytest("sdk", "deployments/test_mounted_usr.py");
        let mount = r#"mount -t tmpfs -o mode=755 none /usr/local && exec "$@""#;
        bash(&format!("unshare --mount sh -c '{mount}' sh {test}"));
    }

    #[test]
    #[needs(curl, e2b)]
    fn template_steps_reach_a_private_index_once() {
        bash(&format!(
            r#"unshare --net sh -c 'ip link set lo up && exec "$@"' sh {CLIENTS}/sdk/bin/python -B -m pytest "$here/deployments/test_private_index.py""#
        ));
    }

    #[test]
    #[needs(e2b, openssl, sandbox_python)]
    fn the_pinned_interpreter_runs_code_in_tls_domain_mode() {
        with_nodes("domain", "pinned");
    }
}

mod suites {
    use prism_test_kit::{every_test, needs};

    use super::{bash, pytest};

    every_test!(long);

    #[test]
    #[needs(e2b, npm, sandbox_python)]
    fn cells_commands_and_mcp_share_a_sandbox() {
        bash(&pytest("sdk", "suites/test_shared_sandbox.py"));
    }

    #[test]
    #[needs(e2b, sandbox_python)]
    fn python_cells_behave_as_in_a_notebook() {
        bash(&pytest("sdk", "suites/test_cells.py -k 'not TestRAndJava'"));
    }

    #[test]
    #[needs(common_programs, e2b, sandbox_python)]
    fn r_and_java_cells_run() {
        bash(&pytest("sdk", "suites/test_cells.py -k TestRAndJava"));
    }

    #[test]
    #[needs(e2b)]
    fn mcp_conformance_passes() {
        bash(&pytest("sdk", "suites/test_mcp_conformance.py"));
    }

    #[test]
    #[needs(e2b_frameworks, sandbox_python)]
    fn langchain_passes() {
        bash(&pytest(
            "langchain",
            "suites/test_langchain.py --asyncio-mode=auto",
        ));
    }

    #[test]
    #[needs(e2b_frameworks)]
    fn pydantic_ai_passes() {
        bash(&pytest("pydantic", "suites/test_pydantic.py"));
    }

    #[test]
    #[needs(e2b_frameworks)]
    fn inspect_passes() {
        bash(&pytest(
            "inspect",
            "suites/test_inspect.py --asyncio-mode=auto",
        ));
    }

    #[test]
    #[needs(e2b_frameworks)]
    fn the_openai_agents_sdk_passes() {
        bash(&pytest(
            "openai",
            "suites/test_openai_agents.py --asyncio-mode=auto",
        ));
    }

    #[test]
    #[needs(e2b_frameworks)]
    fn harbor_trials_pass() {
        bash(&pytest("harbor", "suites/test_harbor.py"));
    }
}
