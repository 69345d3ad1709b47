//! Runs steps on DBOS and Debian's PostgreSQL, in a network namespace that has only loopback.

use std::path::Path;

use anyhow::{Context, Result};
use hyper::Request;
use serde_json::{Value, json};

use super::PEER_PROGRAMS;
use super::http::JsonClient;
use super::samples::ProcessGroups;
use crate::procs;
use crate::shell::Shell;

const POSTGRES: &str = "/usr/lib/postgresql/15/bin";
/// PostgreSQL refuses to run as root.
const AS_POSTGRES: &str = "setpriv --reuid postgres --regid postgres --clear-groups";
/// It is always free in the benchmark's network namespace.
const PORT: u16 = 9180;

/// A database and one application process, which run until their shell is dropped.
pub struct DbosPeer {
    client: JsonClient,
    database: u32,
    program: u32,
}

impl DbosPeer {
    pub fn is_installed() -> bool {
        Path::new(PEER_PROGRAMS).join("dbos").exists() && Path::new(POSTGRES).exists()
    }

    /// The caller must be in a network namespace of its own. PostgreSQL has its default settings.
    pub fn start(shell: &mut Shell) -> Result<Self> {
        shell.time(&format!(
            "chmod 711 .; install -d -o postgres postgres; {AS_POSTGRES} {POSTGRES}/initdb -A trust -E UTF8 -D postgres"
        ))?;
        shell.daemon(
            &format!("{AS_POSTGRES} {POSTGRES}/postgres -D postgres -h 127.0.0.1 -k ''"),
            &format!("{POSTGRES}/pg_isready -h 127.0.0.1"),
        )?;
        let database = shell.last_pid()?;
        let source = include_str!("dbos_service.py");
        std::fs::write(shell.home().join("dbos_service.py"), source)?;
        shell.daemon(
            &format!("env DO_NOT_TRACK=1 {PEER_PROGRAMS}/python dbos_service.py {PORT}"),
            &format!("curl -f -m 5 -d {{}} 127.0.0.1:{PORT}/describe"),
        )?;
        Ok(Self {
            client: JsonClient::new(),
            database,
            program: shell.last_pid()?,
        })
    }

    /// The versions, and the settings that decide the durability.
    pub async fn describe(&self) -> Result<Value> {
        self.call("describe", json!({})).await
    }

    pub fn processes(&self) -> ProcessGroups {
        let database = procs::with_descendants(|pid| pid == self.database);
        vec![("server", database), ("programs", vec![self.program])]
    }

    pub async fn run_steps(&self, request: Value) -> Result<Vec<u64>> {
        let times = self.call("run_steps", request).await?;
        Ok(serde_json::from_value(times)?)
    }

    /// Counts the workflows that hold exactly this many step results.
    pub async fn workflows_with(&self, steps: u64) -> Result<u64> {
        let count = self.call("workflows_with", json!({"steps": steps})).await?;
        count
            .as_u64()
            .with_context(|| format!("DBOS returned no count: {count}"))
    }

    async fn call(&self, function: &str, arguments: Value) -> Result<Value> {
        let request = Request::post(format!("http://127.0.0.1:{PORT}/{function}"));
        self.client.send(request, Some(arguments)).await
    }
}
