//! The routes, state and background work of stacks and apps.

use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use prism_gateway::handlers;
use prism_gateway::service::{App, Handler, LeaderService, TermState};

use crate::apps::detached::{self, DetachedDeploys};
use crate::background::BackgroundLoads;
use crate::push::PushQueue;
use crate::{apps, edits, push, stacks};

/// The leader service for stacks and apps.
#[derive(Debug)]
pub struct StackService {
    /// Parent directory of Git checkouts and of the archives of built images.
    pub checkout_dir: PathBuf,
    /// The Docker engine for the builds from Git that the cluster cannot run.
    pub docker_host: Option<String>,
}

impl LeaderService for StackService {
    fn handlers(&self) -> &'static [Handler] {
        HANDLERS
    }

    fn add_state(self: Arc<Self>, term: &mut TermState<'_>) {
        term.insert(self);
        // The tasks of loads and pushes end with their term, so their entries must not outlast it.
        term.insert(Arc::new(BackgroundLoads::default()));
        term.insert(Arc::new(DetachedDeploys::default()));
        term.insert(Arc::new(PushQueue::default()));
    }

    fn run(&self, app: Arc<App>) -> BoxFuture<'static, ()> {
        Box::pin(async move { push::resume_pushes(&app).await })
    }
}

static HANDLERS: &[Handler] = handlers! { |app, request|
    StackList => stacks::list(app, &request),
    StackGet => stacks::get(app, &request),
    StackApply => stacks::apply(app, request),
    StackPlan => stacks::plan(app, request),
    StackBinds => stacks::locate_binds(app, &request),
    StackRedeploy => stacks::redeploy(app, request),
    StackDelete => stacks::delete(app, &request),
    StackWebhookGet | AppWebhookGet => push::webhook(app, &request),
    StackPush | AppPush => push::receive_push(app, &request),
    AppList => apps::list(app, &request),
    AppGet => apps::get(app, &request),
    AppDeployStart => detached::start(app, &request),
    AppDeployGet => detached::get(app, &request),
    AppApply => apps::apply(app, request),
    WorkloadEdit => edits::edit(app, request),
    WorkloadEditPlan => edits::plan(app, &request),
    WorkloadSourceGet => edits::source(app, &request),
    WorkloadRollback => apps::rollback(app, &request),
};
