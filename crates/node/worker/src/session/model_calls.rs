//! Connects the hub of the node's model meters to the session, the agent host and the traces.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use prism_background::{CallFailure, CallOutcome};
use prism_meter_hub::HubNode;
use prism_protocol::{BoxFuture, DataAnswer, DataRequest, ToControl, ToWorker};
use prism_types::InstanceId;
use prism_types::model::{
    Admission, AdmissionRequest, CallContext, MeterSnapshot, ModelCall, UsageReceipt,
};
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::AbortOnDropHandle;

use super::{Worker, WorkerShared};
use crate::staging::data_requester::LeaderRefusal;

/// Marks the request numbers of the hub. In staging's queue, its requests would wait for image pulls.
pub(super) const METER_REQUEST: u64 = 1 << 62;
/// The hub has at most 17 requests in flight.
const REQUEST_QUEUE: usize = 32;
/// How long a shutdown waits for the leader to take the last totals. The next daemon reports the rest.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

type AnswerSender = oneshot::Sender<Result<DataAnswer, LeaderRefusal>>;

/// The hub's requests to the leader. They fail with their session, and the hub sends newer ones.
pub(super) struct MeterRequests {
    sender: mpsc::Sender<(DataRequest, AnswerSender)>,
    receiver: mpsc::Receiver<(DataRequest, AnswerSender)>,
    in_flight: BTreeMap<u64, AnswerSender>,
    last_number: u64,
    hub: Option<AbortOnDropHandle<()>>,
}

impl MeterRequests {
    pub(super) fn new() -> Self {
        let (sender, receiver) = mpsc::channel(REQUEST_QUEUE);
        Self {
            sender,
            receiver,
            in_flight: BTreeMap::new(),
            last_number: METER_REQUEST,
            hub: None,
        }
    }

    /// The hub starts with the first session. Before that it could only make calls wait, whereas a
    /// meter without a hub continues if it knows that no limit applies.
    pub(super) fn open_session(&mut self, shared: &Arc<WorkerShared>) {
        self.in_flight.clear();
        self.hub.get_or_insert_with(|| {
            let node = Arc::new(WorkerNode {
                shared: Arc::downgrade(shared),
                requests: self.sender.clone(),
            });
            AbortOnDropHandle::new(prism_spawn::task(shared.meter_hub.clone().serve(node)))
        });
    }

    /// The next message for the leader. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<ToControl> {
        loop {
            let (request, reply) = self.receiver.recv().await?;
            if !reply.is_closed() {
                self.in_flight.retain(|_, reply| !reply.is_closed());
                self.last_number += 1;
                self.in_flight.insert(self.last_number, reply);
                return Some(ToControl::Want(self.last_number, request));
            }
        }
    }

    pub(super) fn on_response(&mut self, number: u64, response: Result<DataAnswer, LeaderRefusal>) {
        if let Some(reply) = self.in_flight.remove(&number) {
            let _may_have_timed_out = reply.send(response);
        }
    }

    /// Carries only the hub's messages, until the session closes.
    async fn relay(
        &mut self,
        to_control: &mpsc::Sender<ToControl>,
        from_control: &mut mpsc::Receiver<ToWorker>,
    ) {
        // Some of these may never leave the session's queue.
        self.in_flight.clear();
        loop {
            tokio::select! {
                Some(request) = self.next() => drop(to_control.send(request).await),
                message = from_control.recv() => match message {
                    Some(ToWorker::Given(number, response)) => {
                        self.on_response(number, response.map_err(LeaderRefusal));
                    }
                    Some(_) => {}
                    None => return,
                },
            }
        }
    }
}

impl Worker {
    /// Reports the last totals before a shutdown, because a local run may have no next daemon.
    pub(super) async fn flush_model_usage(
        &mut self,
        to_control: &mpsc::Sender<ToControl>,
        from_control: &mut mpsc::Receiver<ToWorker>,
    ) {
        if self.reports.is_open() {
            tokio::select! {
                biased;
                () = self.shared.meter_hub.flush() => {}
                () = self.meter_requests.relay(to_control, from_control) => {}
                () = tokio::time::sleep(FLUSH_TIMEOUT) => {}
            }
        }
    }
}

struct WorkerNode {
    shared: Weak<WorkerShared>,
    requests: mpsc::Sender<(DataRequest, AnswerSender)>,
}

impl WorkerNode {
    async fn call(&self, request: DataRequest) -> CallOutcome<DataAnswer> {
        let (reply, answer) = oneshot::channel();
        // If the worker is gone, receiving fails.
        let _ = self.requests.send((request, reply)).await;
        let lost = |_| CallFailure::later("the connection to the leader was lost");
        answer.await.map_err(lost)?.map_err(CallFailure::later)
    }
}

fn wrong_answer() -> CallFailure {
    CallFailure::later("the leader sent the answer to another kind of request")
}

impl HubNode for WorkerNode {
    fn report(&self, meters: Vec<MeterSnapshot>) -> BoxFuture<'_, CallOutcome<UsageReceipt>> {
        Box::pin(async move {
            match self.call(DataRequest::ModelUsage(meters)).await? {
                DataAnswer::ModelUsage(receipt) => Ok(*receipt),
                _ => Err(wrong_answer()),
            }
        })
    }

    fn admit(&self, request: AdmissionRequest) -> BoxFuture<'_, CallOutcome<Admission>> {
        Box::pin(async move {
            match self.call(DataRequest::ModelCall(Box::new(request))).await? {
                DataAnswer::ModelCall(admission) => Ok(admission),
                _ => Err(wrong_answer()),
            }
        })
    }

    fn call_context(&self, instance: InstanceId) -> CallContext {
        let shared = self.shared.upgrade();
        let context = shared.map(|shared| shared.agents.host.call_context(instance));
        context.unwrap_or_default()
    }

    fn call_finished(&self, call: &ModelCall) {
        if let Some(shared) = self.shared.upgrade() {
            prism_telemetry::trace::record_model_call(call, &shared.traces);
        }
    }
}
