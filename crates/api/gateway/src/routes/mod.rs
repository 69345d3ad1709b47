//! The routes that every node has, by subject. Each subject's `handlers.rs` lists its routes.

pub(crate) mod access;
pub(crate) mod admission;
pub(crate) mod agents;
pub(crate) mod cluster;
pub(crate) mod contents;
pub(crate) mod events;
pub(crate) mod images;
pub(crate) mod in_use;
pub(crate) mod jobs;
pub(crate) mod logs;
pub(crate) mod models;
pub(crate) mod nodes;
pub(crate) mod sandboxes;
pub(crate) mod secrets;
pub(crate) mod volumes;
pub(crate) mod workloads;

use std::sync::Arc;

use crate::service::{Handler, LeaderService};

/// A subject without state or background work.
#[derive(Debug)]
struct StatelessRoutes(&'static [Handler]);

impl LeaderService for StatelessRoutes {
    fn handlers(&self) -> &'static [Handler] {
        self.0
    }
}

pub(crate) fn services() -> Vec<Arc<dyn LeaderService>> {
    vec![
        Arc::new(access::handlers::AccessRoutes),
        Arc::new(access::users::UserRoutes::default()),
        Arc::new(agents::handlers::AgentRoutes),
        Arc::new(cluster::handlers::ClusterRoutes),
        Arc::new(StatelessRoutes(contents::handlers::HANDLERS)),
        Arc::new(StatelessRoutes(events::handlers::HANDLERS)),
        Arc::new(images::handlers::ImageRoutes),
        Arc::new(jobs::handlers::JobRoutes::default()),
        Arc::new(StatelessRoutes(logs::handlers::HANDLERS)),
        Arc::new(StatelessRoutes(models::handlers::HANDLERS)),
        Arc::new(StatelessRoutes(nodes::handlers::HANDLERS)),
        Arc::new(sandboxes::idle::SandboxRoutes),
        Arc::new(StatelessRoutes(secrets::handlers::HANDLERS)),
        Arc::new(StatelessRoutes(volumes::handlers::HANDLERS)),
        Arc::new(workloads::handlers::WorkloadRoutes::default()),
    ]
}
