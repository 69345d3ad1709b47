//! Entry point of `prismctl`. Runs the CLI, unless the process was re-executed as a supervisor or network
//! process.

use std::process::ExitCode;

/// The exit code after SIGINT.
const INTERRUPTED: u8 = 130;

fn main() -> ExitCode {
    let armed = prism_failpoints::arm();
    #[cfg(feature = "local")]
    enable_local_runs();
    prism_cli::raise_open_files();
    match armed {
        Ok(Some(faults)) => eprintln!(
            "prismctl: FAILPOINTS ARE ARMED ({faults}): failures will be injected; unset PRISM_FAULTS to disable them"
        ),
        Ok(None) => {}
        Err(why) => {
            let code = prism_types::Fault::Usage.as_code();
            return prism_cli::fail(code, 2, &format!("{why}; nothing was done"), None);
        }
    }
    prism_sys::interrupt::watch();
    #[cfg(feature = "local")]
    let code = prism_sandbox::reaping_supervisors(prism_cli::main);
    #[cfg(not(feature = "local"))]
    let code = prism_cli::main();
    if code == ExitCode::from(INTERRUPTED) {
        prism_sys::interrupt::die_if_received();
    }
    code
}

/// Must run before any thread or runtime exists: a supervisor is single-threaded.
#[cfg(feature = "local")]
fn enable_local_runs() {
    prism_egress::maybe_relay();
    prism_sandbox::maybe_supervise();
    prism_daemon::maybe_helper_process();
    prism_sys::init::fork_if_pid_one();
    prism_sys::memory::tune_allocator();
    prism_embedded::install();
}
