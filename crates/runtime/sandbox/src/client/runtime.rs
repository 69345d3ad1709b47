//! Implements [`Runtime`] with requests to the supervisor.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use prism_runtime::{
    BootMs, Capability, Exec, Launch, RunEvent, RunObservation, Runtime, RuntimeError, Usage,
};
use prism_types::{Millis, RunId, RunReport};

use super::{ProcessRuntime, unexpected};
use crate::wire::{ProtocolVersion, QueryResponse, Request, SupervisorQuery};

impl ProcessRuntime {
    fn query_root(&self, query: SupervisorQuery) -> Result<PathBuf, RuntimeError> {
        match self.shared.query(query)? {
            QueryResponse::Process(pid) => Ok(PathBuf::from(format!("/proc/{pid}/root"))),
            other => Err(unexpected(&other)),
        }
    }
}

impl Runtime for ProcessRuntime {
    fn capabilities(&self) -> Vec<Capability> {
        match self.shared.query(SupervisorQuery::Capabilities) {
            Ok(QueryResponse::Capabilities(list)) => list,
            Ok(_) => Vec::new(),
            Err(e) => vec![Capability {
                name: "supervisor".into(),
                works: false,
                found: e.to_string(),
                lost: "nothing can run until the supervisor responds; it restarts automatically"
                    .into(),
                required: true,
            }],
        }
    }

    fn launch(&self, mut batch: Vec<Launch>) -> Result<(), RuntimeError> {
        let mut rejected = Vec::new();
        batch.retain(|launch| {
            let Some(why) = self.unsupported_reason(launch) else {
                return true;
            };
            rejected.push(RunEvent::Exited {
                id: launch.id.clone(),
                report: RunReport::not_started(crate::supervisor::now(), why),
            });
            false
        });
        if !rejected.is_empty() {
            (self.shared.sink)(rejected);
        }
        self.shared.send(&Request::Launch(batch))
    }

    fn exec(&self, exec: Exec) -> Result<(), RuntimeError> {
        self.shared.send(&Request::Exec(exec))
    }

    fn input(&self, id: &RunId, bytes: &[u8], eof: bool) -> Result<(), RuntimeError> {
        self.shared
            .query(SupervisorQuery::Input {
                id: id.clone(),
                bytes: bytes.to_vec(),
                eof,
            })
            .map(drop)
    }

    fn signal(&self, id: &RunId, signal: i32) -> Result<(), RuntimeError> {
        self.shared
            .query(SupervisorQuery::Signal {
                id: id.clone(),
                signal,
            })
            .map(drop)
    }

    fn resize(&self, id: &RunId, rows: u16, columns: u16) -> Result<(), RuntimeError> {
        self.shared
            .query(SupervisorQuery::Resize {
                id: id.clone(),
                rows,
                columns,
            })
            .map(drop)
    }

    fn stop(&self, ids: &[RunId], grace: Millis) -> Result<(), RuntimeError> {
        self.shared.send(&Request::Stop {
            ids: ids.to_vec(),
            grace,
        })
    }

    fn renew(&self, ids: &[RunId], until: BootMs) -> Result<(), RuntimeError> {
        self.shared.send(&Request::Renew {
            ids: ids.to_vec(),
            until,
        })
    }

    fn set_time_limit(&self, ids: &[RunId], limit: Option<Millis>) -> Result<(), RuntimeError> {
        if !self.can_change_time_limits() {
            let why = "this node's supervisor is too old to change time limits";
            return Err(RuntimeError::Unsupported(why.to_owned()));
        }
        let ids = ids.to_vec();
        self.shared.send(&Request::SetTimeLimit { ids, limit })
    }

    fn can_change_time_limits(&self) -> bool {
        self.shared.supports_format_5.load(Ordering::Acquire)
    }

    fn freeze(&self, id: &RunId) -> Result<(), RuntimeError> {
        self.add_freeze(id)
    }

    fn hold(&self, id: &RunId, held: bool) -> Result<(), RuntimeError> {
        self.query_frozen(SupervisorQuery::Hold(id.clone(), held))
            .map(drop)
    }

    fn supports_file_mounts(&self) -> bool {
        self.shared.supports_format_5.load(Ordering::Acquire)
    }

    fn supports_metering(&self) -> bool {
        self.shared.supports_format_5.load(Ordering::Acquire)
    }

    fn guards_memory(&self) -> bool {
        self.shared.guards_memory.load(Ordering::Acquire)
    }

    fn supports_pausing(&self) -> bool {
        self.supports_workloads()
    }

    fn thaw(&self, id: &RunId) -> Result<bool, RuntimeError> {
        self.release_freeze(id)
    }

    fn forget(&self, ids: &[RunId]) -> Result<(), RuntimeError> {
        self.shared.send(&Request::Forget(ids.to_vec()))
    }

    fn observe(&self) -> Result<Vec<RunObservation>, RuntimeError> {
        match self.shared.query(SupervisorQuery::Observe)? {
            QueryResponse::Runs(runs) => Ok(runs),
            other => Err(unexpected(&other)),
        }
    }

    fn usage(&self, id: &RunId) -> Result<Usage, RuntimeError> {
        match self.shared.query(SupervisorQuery::Usage(id.clone()))? {
            QueryResponse::Usage(usage) => Ok(usage),
            other => Err(unexpected(&other)),
        }
    }

    fn usages(&self, ids: &[RunId]) -> Vec<Option<Usage>> {
        if !self.shared.supports_format_5.load(Ordering::Acquire) {
            return Vec::from_iter(ids.iter().map(|id| self.usage(id).ok()));
        }
        match self.shared.query(SupervisorQuery::Usages(ids.to_vec())) {
            Ok(QueryResponse::Usages(usages)) => usages,
            _ => vec![None; ids.len()],
        }
    }

    fn root(&self, id: &RunId) -> Result<PathBuf, RuntimeError> {
        self.query_root(SupervisorQuery::FirstProcess(id.clone()))
    }

    fn root_to_inspect(&self, id: &RunId) -> Result<PathBuf, RuntimeError> {
        match self.shared.supports_format_5.load(Ordering::Acquire) {
            true => self.query_root(SupervisorQuery::InspectFirstProcess(id.clone())),
            false => self.root(id),
        }
    }

    fn supports_workloads(&self) -> bool {
        !matches!(*self.shared.writer(), Some((_, ProtocolVersion::Legacy)))
    }

    fn group(&self) -> Option<PathBuf> {
        let (instance, _) = crate::supervisor::instance(&self.shared.dir);
        crate::cgroup::parent_of_v2(&instance)
    }

    fn narrows_affinity(&self) -> bool {
        self.shared.affinity_restricted.load(Ordering::SeqCst)
    }

    fn user_namespace(&self) -> Option<PathBuf> {
        let users = self.file_access_namespace()?;
        let ids = std::fs::read_to_string(users.ancestors().nth(2)?.join("uid_map")).ok()?;
        // If only one ID is mapped, this account already owns all files.
        let counts = ids.split_whitespace().skip(2).step_by(3);
        counts.ne(["1"]).then_some(users)
    }

    fn file_access_namespace(&self) -> Option<PathBuf> {
        if crate::supervisor::has_file_capabilities() {
            return None;
        }
        let writer = self.shared.writer();
        let supervisor = rustix::net::sockopt::socket_peercred(&writer.as_ref()?.0)
            .ok()?
            .pid;
        let supervisor = PathBuf::from(format!("/proc/{supervisor}"));
        let users = supervisor.join("ns/user");
        let is_other_namespace =
            std::fs::read_link(&users).ok() != std::fs::read_link("/proc/self/ns/user").ok();
        is_other_namespace.then_some(users)
    }

    fn shutdown(&self) {
        self.shared.closed.store(true, Ordering::Release);
        if self.shared.send(&Request::Shutdown).is_ok() {
            // The supervisor enforces each workload's grace period, which can be much longer than one wait.
            let is_instance = |run: &RunObservation| run.exited.is_none() && run.id.is_instance();
            while !self.shared.wait_for_hangup()
                && self
                    .observe()
                    .is_ok_and(|runs| runs.iter().any(is_instance))
            {}
        }
        self.shared.close();
    }
}
