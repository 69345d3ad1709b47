//! Resolves a name to the IDs under which model calls are recorded.

use prism_api::{WorkType, routes};

use super::find::{SearchScope, WorkName, lookup};
use super::item::WorkItem;
use super::logs::latest_job;
use crate::exit::Failure;
use crate::server::Server;

const METERED: SearchScope = SearchScope {
    kinds: &[
        WorkType::Job,
        WorkType::Sweep,
        WorkType::Schedule,
        WorkType::Workload,
        WorkType::Stack,
        WorkType::Sandbox,
        WorkType::Agent,
    ],
    prefers_active: false,
};

/// The work that a name selects.
#[derive(Debug)]
pub struct MeteredWork {
    /// One ID, except for a stack with several services.
    pub ids: Vec<String>,
    /// The namespace of the work.
    pub namespace: String,
    /// The task that `JOB.TASK` selects.
    pub task: Option<u32>,
}

/// The job that `NAME` or `KIND/NAME` would refer to among the local runs.
pub fn local_job(text: &str) -> Option<&str> {
    let WorkName { kind, name } = WorkName::parse(text, None);
    let is_job = matches!(kind, None | Some(WorkType::Job | WorkType::Sweep));
    name.split('.').next().filter(|_| is_job)
}

impl MeteredWork {
    /// Finds work as `logs` does. A schedule stands for its latest job.
    ///
    /// # Errors
    /// If the name is unknown or ambiguous.
    pub async fn find(text: &str, server: &Server) -> Result<Self, Failure> {
        let work = WorkName::parse(text, None);
        let kind = match server.is_embedded {
            true => WorkType::Job,
            false => work.kind_in(METERED, server).await?,
        };
        let (kind, name) = match kind {
            WorkType::Stack => return Self::of_stack(work.name, server).await,
            WorkType::Schedule => (WorkType::Job, latest_job(work.name, server).await?),
            WorkType::Sweep => (WorkType::Job, work.name.to_owned()),
            _ => (kind, work.name.to_owned()),
        };
        let request = lookup(kind, &name).expect("only sweeps have no lookup");
        let item = WorkItem::read(kind, &server.request(request).await?)?;
        let task = match name.split_once('.').filter(|_| kind == WorkType::Job) {
            Some((job, task)) => Some(crate::verb::job::index_of(server, job, task).await?),
            None => None,
        };
        Ok(Self {
            ids: Vec::from_iter(item.id),
            namespace: item.namespace,
            task,
        })
    }

    async fn of_stack(name: &str, server: &Server) -> Result<Self, Failure> {
        let (stack, service) = name.split_once('/').unwrap_or((name, ""));
        let view = server.call(routes::StackGet.at(stack)).await?;
        let services = view.services.iter();
        let services = services.filter(|it| service.is_empty() || it.name == service);
        let ids = Vec::from_iter(services.map(|it| it.workload.id.to_string()));
        if ids.is_empty() {
            let why = format!("stack {stack} has no service {service}");
            return Err(Failure::usage(why).next(format!("prismctl stack get {stack}")));
        }
        Ok(Self {
            ids,
            namespace: view.namespace,
            task: None,
        })
    }
}
