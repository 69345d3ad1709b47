//! Tests the whole hub through its socket.

use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use prism_background::CallOutcome;
use prism_meter::{CallDecision, CallHeld, JournalEntry, ToHub};
use prism_types::model::{
    Admission, AdmissionRequest, CallContext, CallId, MeterSnapshot, ModelCall, UsageReceipt,
};
use prism_types::{InstanceId, TimeMs};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use super::simulation::FakeLeader;
use super::{RESERVED, finished, identity, record, request, spend, task, write_segment};
use crate::meter_state::MeterState;
use crate::{HubNode, MeterHub, socket_path};

struct FakeNode {
    leader: Mutex<FakeLeader>,
    traced: Mutex<Vec<CallId>>,
}

impl HubNode for FakeNode {
    fn report(&self, meters: Vec<MeterSnapshot>) -> BoxFuture<'_, CallOutcome<UsageReceipt>> {
        Box::pin(std::future::ready(Ok(self.leader.lock().report(meters))))
    }

    fn admit(&self, request: AdmissionRequest) -> BoxFuture<'_, CallOutcome<Admission>> {
        Box::pin(std::future::ready(Ok(self.leader.lock().admit(&request))))
    }

    fn call_context(&self, _: InstanceId) -> CallContext {
        CallContext::default()
    }

    fn call_finished(&self, call: &ModelCall) {
        self.traced.lock().push(call.id);
    }
}

async fn start(data: &Path) -> (Arc<MeterHub>, Arc<FakeNode>) {
    let hub = Arc::new(MeterHub::new(data));
    let node = Arc::new(FakeNode {
        leader: Mutex::new(FakeLeader::allowing(1)),
        traced: Mutex::default(),
    });
    prism_spawn::task(hub.clone().serve(node.clone()));
    // On one thread, the hub listens before this returns.
    hub.snapshots().await;
    (hub, node)
}

struct FakeMeter(BufReader<UnixStream>);

impl FakeMeter {
    async fn connect(data: &Path) -> Self {
        let dir = std::fs::File::open(socket_path(data).parent().unwrap()).unwrap();
        let path = format!("/proc/self/fd/{}/hub.sock", dir.as_raw_fd());
        let mut meter = Self(BufReader::new(UnixStream::connect(path).await.unwrap()));
        let snapshot = MeterState::new(identity(1)).snapshot(false);
        meter.send(ToHub::Hello(identity(1), snapshot)).await;
        meter
    }

    async fn send(&mut self, message: ToHub) {
        let line = serde_json::to_string(&message).unwrap() + "\n";
        self.0.write_all(line.as_bytes()).await.unwrap();
    }

    async fn receive<T: serde::de::DeserializeOwned>(&mut self) -> T {
        let mut line = String::new();
        within_deadline(self.0.read_line(&mut line)).await.unwrap();
        serde_json::from_str(&line).unwrap()
    }
}

async fn within_deadline<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), work)
        .await
        .unwrap()
}

#[tokio::test]
async fn a_call_is_admitted_traced_and_reported_before_its_task_ends() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("long".repeat(40));
    let (hub, node) = start(&data).await;
    let mode = socket_path(&data).metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let mut meter = FakeMeter::connect(&data).await;
    meter.send(ToHub::Begin(request(1))).await;
    assert_eq!(meter.receive::<CallHeld>().await.held, 1);
    assert_eq!(meter.receive::<CallDecision>().await.refusal, None);
    let call = record(&identity(1), 1, 1);
    write_segment(&data, (&identity(1), 0), 1, &[finished(call.clone())]);
    let end = ToHub::End {
        number: 1,
        spent: spend(1),
        call: Some(Box::new(call.clone())),
    };
    meter.send(end).await;
    drop(meter);
    let usage = prism_spawn::blocking(move || hub.task_usage(task(1), TimeMs(0)));
    assert_eq!(usage.await.unwrap().unwrap().spent, spend(1));
    assert_eq!(
        node.leader.lock().reports.last().unwrap()[0].spent,
        spend(1)
    );
    assert_eq!(*node.traced.lock(), [call.id]);
}

#[tokio::test]
async fn a_meter_that_stopped_without_a_daemon_is_reported_by_only_the_next() {
    let data = tempfile::tempdir().unwrap();
    let sent = [JournalEntry::Sent(1, RESERVED)];
    write_segment(data.path(), (&identity(1), 0), 1, &sent);
    let records = crate::RecordStore::new(data.path());
    records.mark_unrecorded(&identity(1)).unwrap();
    let (hub, node) = start(data.path()).await;
    within_deadline(hub.flush()).await;
    let last = node.leader.lock().reports.pop().unwrap().remove(0);
    assert_eq!((last.is_final, last.spent.tokens()), (true, 100));
    let (next, _) = start(data.path()).await;
    assert_eq!(next.snapshots().await, []);
}

#[tokio::test]
async fn an_invalid_line_closes_the_connection() {
    let data = tempfile::tempdir().unwrap();
    start(data.path()).await;
    let mut meter = FakeMeter::connect(data.path()).await;
    meter.0.write_all(b"{}\n").await.unwrap();
    assert_eq!(within_deadline(meter.0.read(&mut [0])).await.unwrap(), 0);
}

#[tokio::test]
async fn calls_are_refused_until_their_meter_can_be_marked() {
    let data = tempfile::tempdir().unwrap();
    start(data.path()).await;
    let obstacle = crate::paths::unrecorded_dir(data.path());
    std::fs::write(&obstacle, "").unwrap();
    let mut meter = FakeMeter::connect(data.path()).await;
    meter.send(ToHub::Begin(request(1))).await;
    let refused = meter.receive::<CallDecision>().await;
    assert!(refused.refusal.is_some() && refused.is_limited);
    std::fs::remove_file(&obstacle).unwrap();
    meter.send(ToHub::Begin(request(2))).await;
    assert_eq!(meter.receive::<CallHeld>().await.held, 2);
    assert_eq!(meter.receive::<CallDecision>().await.refusal, None);
    assert_eq!(std::fs::read_dir(obstacle).unwrap().count(), 1);
}
