//! The route table: the single source for routing, authorisation, the OpenAPI document and metric
//! labels.

use std::collections::HashMap;
use std::sync::LazyLock;

use crate::route::{Op, Route};

mod access;
mod agent_messages;
mod agent_program;
mod agent_tasks;
mod agent_types;
mod agents;
mod apps;
mod builds;
mod cluster;
mod clusters;
mod data;
mod events;
mod impact;
mod jobs;
mod logins;
mod logs;
mod models;
mod nodes;
mod overview;
mod pipelines;
mod pools;
mod running_work;
mod sandboxes;
mod schedules;
mod stacks;
mod sweeps;
mod templates;
mod usage;
mod users;
mod volume_backups;
mod webhooks;
mod workload_instances;
mod workload_machines;
mod workloads;

macro_rules! parts {
    ($($part:ident,)+) => {
        const PARTS: &[&[Route]] = &[$($part::ROUTES),+];

        /// A typed request for each route.
        pub mod routes {
            $(pub use super::$part::*;)+
        }
    };
}

parts! {
    cluster,
    overview,
    nodes,
    jobs,
    sweeps,
    pipelines,
    sandboxes,
    templates,
    builds,
    workloads,
    workload_instances,
    workload_machines,
    stacks,
    apps,
    schedules,
    agents,
    agent_messages,
    agent_program,
    agent_types,
    agent_tasks,
    running_work,
    access,
    usage,
    models,
    logins,
    users,
    logs,
    events,
    data,
    volume_backups,
    impact,
    webhooks,
    clusters,
    pools,
}

/// All routes.
///
/// A `static`, because a `const` would compile every schema and sample again in each crate that uses it.
pub static ROUTES: &[Route] = &{
    let mut all = [PARTS[0][0]; count(PARTS)];
    concat(PARTS, &mut all);
    all
};

impl Route {
    /// Returns the route of an operation.
    pub fn of(op: Op) -> &'static Self {
        static BY_OP: LazyLock<HashMap<Op, &Route>> =
            LazyLock::new(|| ROUTES.iter().map(|route| (route.op, route)).collect());
        BY_OP[&op]
    }
}

const fn count(parts: &[&[Route]]) -> usize {
    match parts {
        [] => 0,
        [first, rest @ ..] => first.len() + count(rest),
    }
}

const fn concat(parts: &[&[Route]], into: &mut [Route]) {
    if let [first, rest @ ..] = parts {
        let (head, tail) = into.split_at_mut(first.len());
        head.copy_from_slice(first);
        concat(rest, tail);
    }
}
