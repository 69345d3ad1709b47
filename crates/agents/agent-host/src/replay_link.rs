//! Answers a run's requests for recorded steps on the node.
//!
//! The leader still judges divergence: each call that reaches it first reports the steps that were
//! answered here. A call that the leader may hold for a recorded step, or that may change one, ends
//! the cache. The leader therefore never waits for a step that it cannot see.

use std::sync::Arc;

use parking_lot::Mutex;
use prism_api::agent::{AgentCall, AgentReply, StepCall};
use prism_protocol::{BoxFuture, HostCall, HostReply, HostRequest};
use prism_types::{Reason, Rejection};

use crate::LeaderLink;
use crate::replay_cache::{CacheLookup, ReplayCache};

/// One run's link to the leader.
pub(crate) struct ReplayLink {
    leader: Arc<dyn LeaderLink>,
    state: Mutex<ReplayState>,
    /// Makes parallel requests share a page.
    fetching: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct ReplayState {
    /// Whether a cache is ruled out, because the program has got past its first `start`.
    is_underway: bool,
    cache: Option<ReplayCache>,
    /// The steps that the cache has answered, until the leader confirms them. `None` if the run
    /// has had no cache in this daemon.
    unconfirmed: Option<Vec<String>>,
    confirmed: usize,
}

impl ReplayState {
    fn look_up(&mut self, step: &StepCall, may_fetch: bool) -> CacheLookup {
        let Some(cache) = &mut self.cache else {
            return CacheLookup::New;
        };
        let found = cache.look_up(step, may_fetch);
        match &found {
            CacheLookup::Hit(view) => {
                let replayed = self.unconfirmed.get_or_insert_default();
                replayed.push(view.name.clone());
            }
            CacheLookup::New => self.cache = None,
            CacheLookup::Miss(_) | CacheLookup::Recorded => {}
        }
        found
    }

    fn note_call(&mut self, call: &AgentCall) {
        self.is_underway |= !matches!(call, AgentCall::Start(_));
        match call {
            AgentCall::Stash(_)
            | AgentCall::CancelSteps(_)
            | AgentCall::Complete(_)
            | AgentCall::Fail(_) => self.cache = None,
            _ => {}
        }
    }

    /// `reported` counts the steps that the request and all earlier ones have reported.
    fn note_reply(&mut self, reply: &HostReply, reported: usize) {
        if let Some(names) = &mut self.unconfirmed
            && reported > self.confirmed
        {
            names.drain(..reported - self.confirmed);
            self.confirmed = reported;
        }
        if let HostReply::Program(reply) | HostReply::Unmasked(reply, _) = reply
            && let AgentReply::Start(start) = &**reply
            && !std::mem::replace(&mut self.is_underway, true)
        {
            self.cache = ReplayCache::new(start);
            self.unconfirmed = self.cache.is_some().then(Vec::new);
        }
    }
}

impl ReplayLink {
    pub fn new(leader: Arc<dyn LeaderLink>) -> Self {
        Self {
            leader,
            state: Mutex::default(),
            fetching: tokio::sync::Mutex::default(),
        }
    }

    async fn answer(&self, request: HostRequest) -> Result<HostReply, Rejection> {
        // A ticket is spent or returned only if its request reaches the leader.
        if request.ticket.as_ref().is_some_and(|it| it.spent.is_some()) {
            self.state.lock().cache = None;
        }
        if let HostCall::Program(call) = &request.call {
            self.state.lock().note_call(call);
            if let AgentCall::Step(step) = &**call {
                let mut found = self.state.lock().look_up(step, true);
                if matches!(found, CacheLookup::Miss(_)) {
                    found = Box::pin(self.fetch_and_look_up(&request, step)).await;
                }
                if let CacheLookup::Hit(view) = found {
                    return Ok(HostReply::Program(Box::new(AgentReply::Step(*view))));
                }
            }
        }
        self.forward(request).await
    }

    async fn fetch_and_look_up(&self, request: &HostRequest, step: &StepCall) -> CacheLookup {
        let _turn = self.fetching.lock().await;
        let found = self.state.lock().look_up(step, true);
        let CacheLookup::Miss(names) = found else {
            return found;
        };
        let prefetch = HostRequest {
            call: HostCall::Prefetch {
                steps: names.clone(),
            },
            directory: None,
            secrets: Some(Vec::new()),
            replayed: None,
            ticket: None,
            ..*request
        };
        let reply = self.forward(prefetch).await;
        let mut state = self.state.lock();
        // After an error, the step's own request reports the problem and is resent.
        if let (Some(cache), Ok(HostReply::Prefetched(page))) = (&mut state.cache, reply) {
            cache.add_page(&names, page);
        }
        state.look_up(step, false)
    }

    async fn forward(&self, mut request: HostRequest) -> Result<HostReply, Rejection> {
        let reported = {
            let state = self.state.lock();
            request.replayed.clone_from(&state.unconfirmed);
            state.confirmed + state.unconfirmed.as_ref().map_or(0, Vec::len)
        };
        let answer = self.leader.call(request).await;
        match &answer {
            Ok(reply) => self.state.lock().note_reply(reply, reported),
            Err(error) if matches!(error.reason, Reason::Fenced | Reason::InputChanged) => {
                self.state.lock().cache = None;
            }
            Err(_) => {}
        }
        answer
    }
}

impl LeaderLink for ReplayLink {
    fn call(&self, request: HostRequest) -> BoxFuture<'_, Result<HostReply, Rejection>> {
        Box::pin(self.answer(request))
    }
}
