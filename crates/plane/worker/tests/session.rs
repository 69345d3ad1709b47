//! Tests a worker session against a scripted control plane and runtime.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use prism_driver::Driver;
use prism_driver_native::{EventRouter, NativeConfig, NativeDriver};
use prism_protocol::{AssignedTask, ControlEnd, JobBundle, ToControl, ToWorker};
use prism_runtime::{BootMs, RunEvent};
use prism_runtime_kit::{NoFiles, Script};
use prism_spec::{
    InstanceOrder, InstanceSpec, JobSpec, parse_file, parse_sandbox_wire, parse_workload_file,
};
use prism_types::{
    DesiredState, ExitStatus, InstanceId, JobId, LEASE_KILL, Millis, Name, NodeId, RunId,
    RunReport, StopCause, TaskRef, TimeMs,
};
use prism_worker::{Config, Worker, WorkerError};
use tokio_util::sync::CancellationToken;

const LIMIT: Duration = Duration::from_secs(20);

fn spec(single: bool) -> Arc<JobSpec> {
    let text = format!("job: scripted\ncommand: [\"true\"]\narray: 3\nsingle_instance: {single}\n");
    let document = parse_file("job.yaml", text.as_bytes()).unwrap();
    Arc::new(document.resolve(BTreeMap::new()).unwrap().spec)
}

fn assigned(index: u32) -> AssignedTask {
    AssignedTask {
        index,
        attempt: 1,
        input: None,
    }
}

pub fn report() -> RunReport {
    RunReport {
        exit: ExitStatus::Code(0),
        cause: StopCause::None,
        ..RunReport::not_started(TimeMs(1), "")
    }
}

/// A worker whose runtime does what the script says.
pub fn opened(script: &Arc<Script>, dir: &Path, heartbeat: u64) -> Worker {
    open(script, dir, heartbeat).unwrap()
}

fn open(script: &Arc<Script>, dir: &Path, heartbeat: u64) -> Result<Worker, WorkerError> {
    let name = "n1".parse::<Name>().unwrap();
    let mut config = Config::new(NodeId::new(1, 1), name, dir.to_owned());
    config.heartbeat = Millis(heartbeat);
    Worker::open_with_drivers(config, Arc::new(NoFiles), |sink| {
        let (router, sink) = EventRouter::new(sink);
        let (runtime, config) = (script.runtime(sink), NativeConfig::new(dir.to_owned()));
        let native = NativeDriver::open(config, runtime.clone(), Arc::new(NoFiles), router)?;
        Ok((runtime, vec![Arc::new(native) as Arc<dyn Driver>]))
    })
}

pub fn start_order(id: InstanceId, spec: Arc<InstanceSpec>) -> ToWorker {
    ToWorker::Apply(vec![InstanceOrder {
        id,
        generation: 1,
        desired: DesiredState::Running,
        spec: Some(spec),
        replica: None,
        pause: false,
        ports: None,
    }])
}

pub async fn eventually(what: &str, mut is: impl FnMut() -> bool) {
    let waited = tokio::time::timeout(LIMIT, async {
        while !is() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    });
    assert!(waited.await.is_ok(), "{what}");
}

/// The next report of ended tasks.
async fn finished(control: &mut ControlEnd) -> Vec<TaskRef> {
    let told = tokio::time::timeout(LIMIT, async {
        loop {
            match control.from_worker.recv().await.unwrap() {
                ToControl::Finished(outcomes) => break outcomes,
                _ => continue,
            }
        }
    });
    told.await.unwrap().into_iter().map(|o| o.task).collect()
}

/// The end of a task may be on its way to the control plane while that, not knowing, gives the task to the node once more. The
/// second giving must not keep the lane when the first one's end is recorded.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_that_is_given_while_its_end_is_told_keeps_no_lane() {
    let dir = tempfile::tempdir().unwrap();
    let script = Arc::new(Script::default());
    let mut worker = opened(&script, dir.path(), 2_000);
    let (mut control, end) = prism_protocol::pair();
    let shutdown = CancellationToken::new();
    let stop = shutdown.clone();
    let session = tokio::spawn(async move { worker.run(end, stop).await });

    let job = JobId::new(7, 7);
    let task = |index| TaskRef {
        job,
        index,
        attempt: 1,
    };
    let run = |index| RunId::task(task(index));
    let say = |message| control.to_worker.try_send(message).unwrap();
    say(ToWorker::Desired {
        tasks: Vec::new(),
        instances: Vec::new(),
    });
    say(ToWorker::Job(Box::new(JobBundle {
        job,
        spec: spec(false),
        blobs: Vec::new(),
    })));
    script.tell(vec![RunEvent::Exited {
        id: run(0),
        report: report(),
    }]);
    assert_eq!(finished(&mut control).await, [task(0)]);
    let say = |message| control.to_worker.try_send(message).unwrap();
    say(ToWorker::Assign {
        job,
        lanes: 1,
        tasks: vec![assigned(0), assigned(1)],
    });
    eventually("the task is started once more", || {
        *script.launched.lock().unwrap() == [run(0)]
    })
    .await;
    say(ToWorker::Ack(vec![task(0)]));
    eventually("the next one has the lane", || {
        *script.launched.lock().unwrap() == [run(0), run(1)]
    })
    .await;
    assert_eq!(*script.stopped.lock().unwrap(), [run(0)]);
    assert_eq!(*script.forgotten.lock().unwrap(), [run(0)]);
    shutdown.cancel();
    session.await.unwrap();
}

/// The control plane would give everything to others, and the leftovers would be those of work that runs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_said_or_removed_while_the_runtime_does_not_say_what_runs() {
    let dir = tempfile::tempdir().unwrap();
    let script = Arc::new(Script::default());
    let left = dir.path().join("jobs").join("left");
    std::fs::create_dir_all(&left).unwrap();
    let unanswered = |times| script.unanswered.store(times, Ordering::SeqCst);
    unanswered(1);
    assert!(open(&script, dir.path(), 2_000).is_err());
    assert!(left.exists());
    let mut worker = open(&script, dir.path(), 2_000).unwrap();
    assert!(!left.exists());

    unanswered(1);
    let (mut control, end) = prism_protocol::pair();
    worker.run(end, CancellationToken::new()).await;
    assert!(control.from_worker.recv().await.is_none());
    let (mut control, end) = prism_protocol::pair();
    let session = tokio::spawn(async move { worker.run(end, CancellationToken::new()).await });
    let first = control.from_worker.recv().await;
    assert!(matches!(
        first,
        Some(ToControl::Hello(_) | ToControl::Resume(_))
    ));
    drop(control);
    session.await.unwrap();
}

/// The worker's next question for more time: when it was sent.
async fn asked(control: &mut ControlEnd) -> u64 {
    let told = tokio::time::timeout(LIMIT, async {
        loop {
            match control.from_worker.recv().await.unwrap() {
                ToControl::Renew { sent } => break sent,
                _ => continue,
            }
        }
    });
    told.await.unwrap()
}

/// What may run once only begins when a leader has answered, lives from the question on, has more time with each answer, and none any
/// more when it is not wanted, even where it could not be stopped.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_may_run_once_only_lives_by_the_answers_of_a_leader() {
    let dir = tempfile::tempdir().unwrap();
    let script = Arc::new(Script::default());
    let mut worker = opened(&script, dir.path(), 50);
    let (mut control, end) = prism_protocol::pair();
    let shutdown = CancellationToken::new();
    let stop = shutdown.clone();
    let session = tokio::spawn(async move { worker.run(end, stop).await });
    let job = JobId::new(7, 7);
    let task = TaskRef {
        job,
        index: 0,
        attempt: 1,
    };
    let orders = control.to_worker.clone();
    let say = |message| orders.try_send(message).unwrap();
    let wanted = |tasks| ToWorker::Desired {
        tasks,
        instances: Vec::new(),
    };
    say(wanted(Vec::new()));
    say(ToWorker::Job(Box::new(JobBundle {
        job,
        spec: spec(true),
        blobs: Vec::new(),
    })));
    let assign = |index| ToWorker::Assign {
        job,
        lanes: 1,
        tasks: vec![assigned(index)],
    };
    say(assign(0));
    let first = asked(&mut control).await;
    let second = asked(&mut control).await;
    assert!(second >= first, "it goes on asking");
    assert!(
        script.launched.lock().unwrap().is_empty(),
        "nobody answered"
    );
    say(ToWorker::Renewed { sent: first });
    eventually("it begins", || !script.launched.lock().unwrap().is_empty()).await;
    let until = BootMs(first + LEASE_KILL.0);
    assert_eq!(*script.leases.lock().unwrap(), [Some(until)]);
    let third = asked(&mut control).await.max(second + 1);
    say(ToWorker::Renewed { sent: third });
    let run = RunId::task(task);
    eventually("it has more time", || {
        let renewed = script.renewed.lock().unwrap();
        renewed
            .last()
            .is_some_and(|(id, at)| *id == run && *at > until)
    })
    .await;
    say(wanted(Vec::new()));
    eventually("it is stopped", || {
        !script.stopped.lock().unwrap().is_empty()
    })
    .await;
    let before = script.renewed.lock().unwrap().len();
    say(ToWorker::Renewed { sent: third + 1 });
    // Its return shows that the answer before it was taken in.
    say(assign(1));
    say(ToWorker::Recall(job));
    while !matches!(
        control.from_worker.recv().await.unwrap(),
        ToControl::Returned(_)
    ) {}
    assert_eq!(script.renewed.lock().unwrap().len(), before);
    shutdown.cancel();
    session.await.unwrap();
}

/// The next supervisor tells again what the last could not forget. By then the sandbox may be placed for its next start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_end_of_a_sandbox_is_passed_on_once() {
    let dir = tempfile::tempdir().unwrap();
    let script = Arc::new(Script::default());
    let mut worker = opened(&script, dir.path(), 2_000);
    let (mut control, end) = prism_protocol::pair();
    let shutdown = CancellationToken::new();
    let stop = shutdown.clone();
    let session = tokio::spawn(async move { worker.run(end, stop).await });

    let nothing = ToWorker::Desired {
        tasks: Vec::new(),
        instances: Vec::new(),
    };
    control.to_worker.try_send(nothing).unwrap();
    let [first, second] = [1, 2].map(|n| InstanceId::new(n, 7));
    let spec = Arc::new(InstanceSpec::from(&parse_sandbox_wire(b"{}").unwrap()));
    for id in [first, second] {
        let order = start_order(id, spec.clone());
        control.to_worker.try_send(order).unwrap();
    }
    eventually("both are launched", || {
        script.launched.lock().unwrap().len() == 2
    })
    .await;
    let exited = |id| RunEvent::Exited {
        id: RunId::sandbox(id),
        report: report(),
    };
    for (releases, id, is_reported) in [(1, first, true), (2, first, false), (3, second, true)] {
        script.tell(vec![exited(id)]);
        eventually("the run is released", || {
            script.forgotten.lock().unwrap().len() == releases
        })
        .await;
        if is_reported {
            assert_eq!(next_status(&mut control).await, id);
        }
    }
    shutdown.cancel();
    session.await.unwrap();
}

async fn next_status(control: &mut ControlEnd) -> InstanceId {
    loop {
        let message = tokio::time::timeout(LIMIT, control.from_worker.recv());
        if let ToControl::Status { id, .. } = message.await.unwrap().unwrap() {
            return id;
        }
    }
}

async fn launched(script: &Script, times: usize) {
    eventually("the instance is launched", || {
        script.launched.lock().unwrap().len() == times
    })
    .await;
}

/// A worker that has launched a workload and then lost its session.
async fn partitioned(script: &Arc<Script>, dir: &Path, id: InstanceId) -> Worker {
    let mut worker = opened(script, dir, 2_000);
    let (control, end) = prism_protocol::pair();
    let workload = parse_workload_file("web.yaml", b"workload: web\ncommand: [serve]\n").unwrap();
    control
        .to_worker
        .try_send(start_order(id, workload.instance))
        .unwrap();
    tokio::select! {
        () = worker.run(end, CancellationToken::new()) => panic!("the session ended"),
        () = launched(script, 1) => {}
    }
    worker
}

#[tokio::test]
async fn a_workload_restarts_while_task_events_are_unread() {
    let (dir, script) = (tempfile::tempdir().unwrap(), Arc::new(Script::default()));
    let id = InstanceId::new(1, 7);
    let _worker = partitioned(&script, dir.path(), id).await;
    for index in 0..300 {
        let id = RunId::task(TaskRef {
            job: JobId::new(7, 7),
            index,
            attempt: 1,
        });
        script.tell(vec![RunEvent::Returned { id }]);
    }
    script.tell(vec![RunEvent::Exited {
        id: RunId::sandbox(id),
        report: RunReport::not_started(TimeMs(1), ""),
    }]);
    launched(&script, 2).await;
}

#[tokio::test]
async fn a_launch_that_the_supervisor_dropped_is_repeated() {
    let (dir, script) = (tempfile::tempdir().unwrap(), Arc::new(Script::default()));
    let _worker = partitioned(&script, dir.path(), InstanceId::new(1, 7)).await;
    script.tell(vec![RunEvent::Restarted]);
    launched(&script, 2).await;
}

#[tokio::test]
async fn a_workload_returns_before_the_first_session() {
    let (dir, script) = (tempfile::tempdir().unwrap(), Arc::new(Script::default()));
    drop(partitioned(&script, dir.path(), InstanceId::new(1, 7)).await);
    let _worker = opened(&script, dir.path(), 2_000);
    launched(&script, 2).await;
}
