//! Bootstraps a test cluster, joins servers and workers, and queries membership.

use std::process::Command;

use serde_json::Value;

use crate::program::Running;
use crate::server::Server;
use crate::test_env::TestEnv;
use crate::wait::until;

/// Listens for cluster members on a free loopback port, which changes on each start.
pub const LOOPBACK: &str = "--serf=127.0.0.1:0";

/// Makes the node accept work regardless of other load on the host.
pub const IGNORE_PRESSURE: &str = "--pressure-threshold=1";

/// Returns the items of a list endpoint, or an empty list if the server is unreachable or returns an error.
pub fn list(server: &Server, path: &str) -> Vec<Value> {
    let response = server.api().try_send("GET", path, &[], b"").ok();
    let page = response.filter(|a| a.status == 200).map(|a| a.json());
    let items = page.and_then(|p| p["items"].as_array().cloned());
    items.unwrap_or_default()
}

/// Lists the cluster's servers, as seen by `server`.
pub fn peers(server: &Server) -> Vec<Value> {
    list(server, "/api/v1/cluster/peers")
}

/// Looks up a server by name, as seen by `server`.
pub fn peer(server: &Server, name: &str) -> Option<Value> {
    find_by_name(peers(server), name)
}

/// Number of voters, as seen by `server`.
pub fn voters(server: &Server) -> usize {
    let all = peers(server);
    all.iter().filter(|p| p["voter"] == true).count()
}

/// Name of the leader, as seen by `server`.
pub fn leader(server: &Server) -> Option<String> {
    let all = peers(server);
    let leads = all.iter().find(|p| p["leader"] == true)?;
    Some(leads["name"].as_str()?.to_owned())
}

/// Lists the cluster's nodes, as seen by `server`.
pub fn nodes(server: &Server) -> Vec<Value> {
    list(server, "/api/v1/nodes")
}

/// Looks up a node by name, as seen by `server`.
pub fn node(server: &Server, name: &str) -> Option<Value> {
    find_by_name(nodes(server), name)
}

/// The state of the named node.
pub fn state(server: &Server, name: &str) -> Option<String> {
    Some(node(server, name)?["state"].as_str()?.to_owned())
}

/// Waits until the named node is healthy.
///
/// # Panics
/// On timeout.
#[track_caller]
pub fn wait_healthy(server: &Server, name: &str) {
    until(&format!("{name} to be there"), || {
        (state(server, name).as_deref() == Some("HEALTHY")).then_some(())
    });
}

fn find_by_name(all: Vec<Value>, name: &str) -> Option<Value> {
    all.into_iter().find(|one| one["name"] == name)
}

/// Creates a join token and returns it with the join address. The token is for a worker unless `args` has `--role`.
///
/// # Panics
/// If the command fails.
#[track_caller]
pub fn token(server: &Server, args: &[&str]) -> (String, String) {
    let args = [&["server", "join-token", "-o", "json"][..], args].concat();
    let created: Value = serde_json::from_str(&server.ctl(&args).expect(0).stdout).expect("JSON");
    let text = |key: &str| created[key].as_str().expect("a text").to_owned();
    (text("token"), text("address"))
}

/// Server arguments for issuing cluster certificates from a Vault PKI mount, given Vault's address,
/// CA certificate and token.
pub fn vault_args(place: &TestEnv, address: &str, ca: &str, token: &str) -> Vec<String> {
    let ca = place.write("vault-ca.pem", ca);
    let token = place.write("vault-token", token);
    vec![
        "--issuer=vault".to_owned(),
        format!("--vault-address={address}"),
        format!("--vault-ca={ca}"),
        format!("--vault-token-file={token}"),
    ]
}

/// Starts the first server of a cluster, with extra arguments.
///
/// # Panics
/// If it does not start.
pub fn bootstrap_server(name: &str, args: &[&str]) -> Server {
    let name = format!("--name={name}");
    let mut server = Server::with_args(&[&["--bootstrap", &name][..], args].concat());
    server.restart();
    server
}

/// Starts another server with extra arguments and joins it to `first`.
///
/// # Panics
/// If the join fails.
pub fn joined(first: &Server, name: &str, args: &[&str]) -> Server {
    joined_at(first, None, name, args)
}

/// Like [`joined`], but `address` overrides the address that `first` advertises.
///
/// # Panics
/// If the join fails.
pub fn joined_at(first: &Server, address: Option<&str>, name: &str, args: &[&str]) -> Server {
    let (token, advertised) = token(first, &["--role=server"]);
    let (name, join) = (
        format!("--name={name}"),
        format!("--join={}", address.unwrap_or(&advertised)),
    );
    let mut server = Server::with_args(&[&[name.as_str(), &join][..], args].concat());
    let file = format!("--token-file={}", server.place.write("token", token));
    let started = server.try_start(&[&file], &[]);
    assert!(started.is_ok(), "{started:?}");
    server
}

/// Starts servers concurrently, because they wait for each other.
///
/// # Panics
/// If one does not start.
pub fn start_all(servers: Vec<Server>) -> Vec<Server> {
    let start = |mut server: Server| {
        let started = server.try_start(&[], &[]);
        assert!(started.is_ok(), "{started:?}");
        server
    };
    let threads = servers
        .into_iter()
        .map(|s| std::thread::spawn(move || start(s)));
    let all: Vec<_> = threads.collect();
    all.into_iter()
        .map(|s| s.join().expect("it starts"))
        .collect()
}

/// A worker node with its own test environment.
#[derive(Debug)]
pub struct Worker {
    // Dropped first, so that the process stops before its directory is removed.
    running: Option<Running>,
    name: String,
    /// The worker's test environment.
    pub place: TestEnv,
}

impl Worker {
    /// Creates a worker without starting it.
    pub fn new(name: &str) -> Self {
        Self {
            running: None,
            name: name.to_owned(),
            place: TestEnv::new(),
        }
    }

    /// Starts a worker, joins it at the server's advertised address and waits until it is healthy.
    ///
    /// # Panics
    /// On timeout.
    pub fn joined(server: &Server, name: &str, args: &[&str]) -> Self {
        let (token, address) = token(server, &[]);
        let mut worker = Self::new(name);
        worker.join(server, &address, &token, args);
        worker
    }

    /// Joins with a token and waits until the worker is healthy.
    ///
    /// # Panics
    /// On timeout.
    #[track_caller]
    pub fn join(&mut self, server: &Server, address: &str, token: &str, args: &[&str]) {
        self.launch(address, Some(token), args);
        wait_healthy(server, &self.name);
    }

    /// Starts the worker. Without a token, the token file is removed, so the worker must have joined before.
    ///
    /// # Panics
    /// If the process cannot be spawned.
    pub fn launch(&mut self, address: &str, token: Option<&str>, args: &[&str]) {
        let command = self.place.command("prismd");
        self.launch_with(command, address, token, args);
    }

    /// Like [`Self::launch`], with a custom `prismd` command, such as one that enters a network namespace.
    ///
    /// # Panics
    /// If the process cannot be spawned.
    pub fn launch_with(
        &mut self,
        mut command: Command,
        address: &str,
        token: Option<&str>,
        args: &[&str],
    ) {
        let (join, name) = (format!("--join={address}"), format!("--name={}", self.name));
        command.args(["--role=worker", &join, &name]).args(args);
        command.arg("--data-dir").arg(self.place.data());
        match token {
            Some(token) => {
                let file = self.place.write("token", token);
                command.args(["--token-file", &file]);
            }
            // The token file may not exist.
            None => drop(std::fs::remove_file(self.place.work().join("token"))),
        }
        self.running = Some(self.place.launch(command));
    }

    /// The worker's process.
    ///
    /// # Panics
    /// If it was not started.
    pub fn running(&mut self) -> &mut Running {
        self.running.as_mut().expect("it was started")
    }

    /// Takes ownership of the process, so that the caller can wait for it.
    ///
    /// # Panics
    /// If it was not started.
    pub fn take(&mut self) -> Running {
        self.running.take().expect("it was started")
    }

    /// Sends SIGKILL to `prismd` only. Its workloads keep running.
    ///
    /// # Panics
    /// If it was not started or does not exit.
    pub fn kill(&mut self) {
        let mut running = self.take();
        crate::procs::kill(running.pid());
        until("its end", || running.has_exited().then_some(()));
    }
}
