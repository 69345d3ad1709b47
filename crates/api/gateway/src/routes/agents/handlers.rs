//! The routes of agents, and their state.

use std::sync::{Arc, Weak};

use futures::future::BoxFuture;
use prism_agent_service::AgentService;

use crate::handlers;
use crate::routes::agents;
use crate::service::{App, Handler, LeaderService, TermState};

#[derive(Debug)]
pub(crate) struct AgentRoutes;

impl LeaderService for AgentRoutes {
    fn handlers(&self) -> &'static [Handler] {
        HANDLERS
    }

    fn add_state(self: Arc<Self>, term: &mut TermState<'_>) {
        let admission = Weak::<App>::clone(term.app);
        term.insert(Arc::new(AgentService::new(term.control.clone(), admission)));
    }

    fn run(&self, app: Arc<App>) -> BoxFuture<'static, ()> {
        Box::pin(app.agents().clone().run())
    }
}

impl App {
    pub(crate) fn agents(&self) -> &Arc<AgentService> {
        self.state()
    }
}

static HANDLERS: &[Handler] = handlers! { |app, request|
    AgentList => agents::agent_list::list(app, &request),
    AgentGet => agents::read::get(app, &request),
    AgentSteps => agents::read::steps(app, &request),
    AgentTurns => agents::turns::list(app, &request),
    AgentPut => agents::apply::put(app, &request),
    AgentUpgrade => agents::apply::upgrade(app, &request),
    AgentFork => agents::forks::create(app, &request),
    AgentForkPlan => agents::forks::plan(app, &request),
    AgentTypeList => agents::types::list(app, &request),
    AgentTypeGet => agents::types::get(app, &request),
    AgentTypeDelete => agents::types::delete(app, &request),
    AgentTypePut => agents::deploy::put(app, &request),
    AgentTypeRollback => agents::deploy::rollback(app, &request),
    AgentDelete => agents::lifecycle::delete(app, &request),
    AgentPause | AgentResume | AgentCancel => agents::lifecycle::change(app, &request),
    AgentStateGet => agents::directory::state(app, &request),
    AgentFileGet => agents::directory::file(app, &request),
    AgentFeed => agents::feed::get(app, &request),
    AgentStreamGet => agents::step_stream::get(app, &request),
    AgentStart | AgentStep | AgentFinish | AgentWait | AgentCancelSteps | AgentStash
    | AgentQuery | AgentComplete | AgentFail => agents::program::call(app, &request),
    AgentSend => agents::messages::send(app, &request),
    AgentCallCreate => agents::messages::call(app, &request),
    AgentCallGet => agents::messages::get_call(app, &request),
    AgentTypeCardGet => agents::tasks::card::get(app, &request),
    AgentTaskCreate => agents::tasks::create(app, &request),
    AgentTaskList => agents::tasks::list::get(app, &request),
    AgentTaskGet => agents::tasks::get(app, &request),
    AgentTaskFeed => agents::feed::task::get(app, &request),
    AgentTaskCancel => agents::tasks::cancel(app, &request),
    AgentTaskApprove => agents::tasks::answer(app, &request),
    CallerTokenCreate => agents::tasks::tokens::create(app, &request),
    CallerTokenRevoke => agents::tasks::tokens::revoke(app, &request),
    AgentTurnCancel => agents::turns::cancel(app, &request),
    TopicPublish => agents::messages::publish(app, &request),
    ApprovalList => agents::approvals::list(app, &request),
    AgentTokenCreate => agents::tokens::create(app, &request),
    AgentTokenRevoke => agents::tokens::revoke(app, &request),
    AgentApprove => agents::approvals::decide(app, &request),
    SharedKeyList => agents::keys::list(app, &request),
    SharedKeyGet => agents::keys::get(app, &request),
    SharedKeyPut => agents::keys::put(app, &request),
    SharedKeyDelete => agents::keys::delete(app, &request),
};
