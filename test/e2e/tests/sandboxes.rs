//! Tests sandbox isolation, commands, files, streams, snapshots and termination.
//!
//! `guests::sandboxes` compiles the same modules, except `density`, `forks`, `idle` and `settings`, for microVMs.

mod api;
mod commands;
mod copies;
mod density;
mod forks;
mod idle;
mod kept;
mod pauses;
mod ports;
mod usage;

use prism_e2e::Server;
use prism_test_kit::every_test;

every_test!(also_with_remote_cli, also_as_user);

const ISOLATION: Isolation = Isolation {
    name: "sandbox",
    server_flags: &[],
    small_cpu: "200m",
    small_memory: "64Mi",
};

fn with_box(lines: &str) -> Server {
    ISOLATION.with_box(lines)
}

/// The kind of sandbox under test.
pub(crate) struct Isolation {
    /// The value of `--isolation`.
    pub(crate) name: &'static str,
    pub(crate) server_flags: &'static [&'static str],
    /// The limits of sandboxes on a shared server.
    pub(crate) small_cpu: &'static str,
    pub(crate) small_memory: &'static str,
}

impl Isolation {
    /// Starts a server that keeps its flags across restarts.
    pub(crate) fn start_server(&self, flags: &[&str]) -> Server {
        let mut server = Server::with_args(&[&["dev"], self.server_flags, flags].concat());
        server.restart();
        server
    }

    /// Makes `sb create` use this isolation, and defines `$isolation` and `$server_flags`.
    pub(crate) fn script(&self, lines: &str) -> String {
        let (name, flags) = (self.name, self.server_flags.join(" "));
        let helpers = include_str!("sandboxes/isolation.sh");
        format!("isolation={name} server_flags='{flags}'\n{helpers}{lines}")
    }

    /// Runs a script against a new server that has the sandbox `box`.
    pub(crate) fn with_box(&self, lines: &str) -> Server {
        let server = self.start_server(&[]);
        server.bash(&self.script(&format!("sb create --name box\n{lines}")));
        server
    }
}
