//! Agents' calls over a session.

use prism_protocol::{
    AgentCaller, AgentFrame, AgentResponder, HostCall, HostReply, HostRequest, OpenStep, RunStatus,
    ToControl, ToWorker, pair,
};
use prism_types::{AgentId, Id, InstanceId, Reason, Rejection};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

type Reply = Result<HostReply, Rejection>;

struct TestLink {
    caller: AgentCaller,
    calls: mpsc::Receiver<(HostRequest, oneshot::Sender<Reply>)>,
    session: JoinHandle<()>,
}

impl TestLink {
    fn open() -> Self {
        let (caller, (mut leader, mut worker)) = (AgentCaller::default(), pair());
        let mut connection = caller.connect(worker.to_control.clone());
        let mut responder = AgentResponder::new(leader.to_worker.clone());
        let (arrived, calls) = mpsc::channel(16);
        let handle = move |request: HostRequest| async move {
            let (answer, reply) = oneshot::channel::<Reply>();
            arrived.send((request, answer)).await.unwrap();
            reply.await.unwrap()
        };
        let session = tokio::spawn(async move {
            connection.open();
            loop {
                // Most of each queue must stay free for heartbeats and orders.
                assert!(leader.from_worker.len().max(worker.from_control.len()) < 256);
                tokio::select! {
                    Some(ToControl::Agent(frame)) = leader.from_worker.recv() => {
                        responder.receive(frame, handle.clone()).unwrap();
                    }
                    Some(ToWorker::Agent(frame)) = worker.from_control.recv() => {
                        connection.receive(frame).unwrap();
                    }
                }
            }
        });
        Self {
            caller,
            calls,
            session,
        }
    }

    fn call(&self, size: u64) -> JoinHandle<Reply> {
        let caller = self.caller.clone();
        tokio::spawn(async move { caller.call(request(size)).await })
    }

    /// The size of the next call, and the channel for its reply.
    async fn next(&mut self) -> (u64, oneshot::Sender<Reply>) {
        let (found, answer) = self.calls.recv().await.unwrap();
        assert!(found == request(found.fence));
        (found.fence, answer)
    }
}

fn request(size: u64) -> HostRequest {
    HostRequest {
        ticket: None,
        secrets: None,
        replayed: None,
        agent: AgentId(Id(1)),
        instance: InstanceId(Id(2)),
        fence: size,
        call: HostCall::Suspend {
            awaited: vec!["abc".repeat(size as usize)],
        },
        directory: None,
    }
}

fn reply(size: u64) -> Reply {
    let mut status = RunStatus::default();
    status.open_steps.push(OpenStep {
        name: "xyz".repeat(size as usize),
        writes: None,
        cleanup: false,
        timeout: None,
        attempt: None,
    });
    Ok(HostReply::Status(status))
}

#[tokio::test]
async fn a_small_call_overtakes_a_large_one() {
    let mut link = TestLink::open();
    let (large, small) = (link.call(6 << 20), link.call(1));
    for (expected, call) in [(1, small), (6 << 20, large)] {
        let (size, answer) = link.next().await;
        assert_eq!(size, expected);
        answer.send(reply(size)).unwrap();
        assert!(call.await.unwrap() == reply(size));
    }
}

#[tokio::test]
async fn thousands_of_long_polls_get_their_own_replies() {
    let mut link = TestLink::open();
    let calls = Vec::from_iter((0..3_000).map(|size| (size, link.call(size))));
    let mut waiting = Vec::new();
    while waiting.len() < calls.len() {
        waiting.push(link.next().await);
    }
    for (size, answer) in waiting.into_iter().rev() {
        answer.send(reply(size)).unwrap();
    }
    for (size, call) in calls {
        assert_eq!(call.await.unwrap(), reply(size));
    }
}

#[tokio::test]
async fn the_next_call_aborts_an_abandoned_one() {
    let mut link = TestLink::open();
    let call = link.call(1);
    let (_, answer) = link.next().await;
    call.abort();
    call.await.unwrap_err();
    let _call = link.call(2);
    let _next = link.next().await;
    assert!(answer.is_closed());
}

#[tokio::test]
async fn the_end_of_a_session_ends_its_calls_on_both_sides() {
    let mut link = TestLink::open();
    let call = link.call(1);
    let (_, mut answer) = link.next().await;
    link.session.abort();
    assert_eq!(call.await.unwrap().unwrap_err().reason, Reason::NotLeader);
    answer.closed().await;
}

#[test]
fn a_peer_cannot_enlarge_the_window() {
    let mut connection = AgentCaller::default().connect(pair().1.to_control);
    assert!(connection.receive(AgentFrame::Ack).is_err());
}
