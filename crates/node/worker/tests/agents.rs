//! Leases, exits and logs of agents, with a scripted runtime and leader.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use prism_protocol::{
    AgentResponder, ControlEnd, HostCall, HostReply, LogOf, RunStatus, Stream, ToControl, ToWorker,
    rpc,
};
use prism_runtime::{RunEvent, RunObservation};
use prism_runtime_kit::Script;
use prism_spec::{AgentIdentity, InstanceSpec, RestartMode, parse_workload_file};
use prism_types::{AgentId, BootMs, Id, InstanceId, LEASE_KILL, RunId, TimeMs};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::session::{eventually, open_worker, report, start_order};

const AGENT: AgentId = AgentId(Id(2));
const RUN: InstanceId = InstanceId(Id(1));
const NO_HEARTBEAT: u64 = 3_600_000;

fn agent() -> Arc<InstanceSpec> {
    let file = parse_workload_file("a.yaml", b"workload: a\ncommand: [run]\n").unwrap();
    let mut spec = InstanceSpec::clone(&file.instance);
    spec.name = None;
    spec.restart.policy = RestartMode::Never;
    spec.agent = Some(Box::new(AgentIdentity {
        id: AGENT,
        name: "research".parse().unwrap(),
        fence: 1,
        entry: None,
        idle_after: None,
    }));
    Arc::new(spec)
}

struct TestLeader {
    control: ControlEnd,
    responder: AgentResponder,
    worker: JoinHandle<()>,
}

impl TestLeader {
    fn connect(script: &Arc<Script>, dir: &Path) -> Self {
        let mut worker = open_worker(script, dir, NO_HEARTBEAT);
        let (control, end) = prism_protocol::pair();
        let desired = ToWorker::Desired {
            tasks: Vec::new(),
            instances: vec![RUN],
        };
        control.to_worker.try_send(desired).unwrap();
        Self {
            responder: AgentResponder::new(control.to_worker.clone()),
            worker: tokio::spawn(async move { worker.run(end, CancellationToken::new()).await }),
            control,
        }
    }

    /// Answers the host's calls until `pick` accepts a message.
    async fn next<T>(&mut self, pick: impl Fn(&ToControl) -> Option<T>) -> T {
        loop {
            let next =
                tokio::time::timeout(Duration::from_secs(20), self.control.from_worker.recv());
            let message = next.await.unwrap().unwrap();
            if let Some(found) = pick(&message) {
                return found;
            }
            if let ToControl::Agent(frame) = message {
                let received = self.responder.receive(frame, |request| async move {
                    Ok(match request.call {
                        HostCall::Status => HostReply::Status(RunStatus::default()),
                        _ => HostReply::Done,
                    })
                });
                received.unwrap();
            }
        }
    }

    async fn grant_lease(&mut self) -> BootMs {
        let renewal = |message: &ToControl| match message {
            ToControl::Renew { sent } => Some(*sent),
            _ => None,
        };
        let sent = self.next(renewal).await;
        self.control
            .to_worker
            .try_send(ToWorker::Renewed { sent })
            .unwrap();
        BootMs(sent).after(LEASE_KILL)
    }

    /// Starts the agent after the only heartbeat, and returns its lease.
    async fn start(&mut self, script: &Script) -> BootMs {
        self.next(|it| matches!(it, ToControl::Heartbeat { .. }).then_some(()))
            .await;
        self.control
            .to_worker
            .try_send(start_order(RUN, agent()))
            .unwrap();
        let lease = self.grant_lease().await;
        eventually("a launch", || !script.launched.lock().unwrap().is_empty()).await;
        lease
    }
}

#[tokio::test]
async fn a_start_requests_its_lease_without_a_heartbeat() {
    let (dir, script) = (tempfile::tempdir().unwrap(), Arc::new(Script::default()));
    let lease = TestLeader::connect(&script, dir.path())
        .start(&script)
        .await;
    assert_eq!(*script.leases.lock().unwrap(), [Some(lease)]);
}

#[tokio::test]
async fn an_adopted_run_is_renewed() {
    let (dir, script) = (tempfile::tempdir().unwrap(), Arc::new(Script::default()));
    let mut leader = TestLeader::connect(&script, dir.path());
    leader.start(&script).await;
    leader.worker.abort();
    leader.worker.await.unwrap_err();
    let script = Arc::new(Script::default());
    script.observed.lock().unwrap().push(RunObservation {
        id: RunId::sandbox(RUN),
        started: TimeMs(1),
        pid: 2,
        logs: dir.path().into(),
        exited: None,
    });
    let mut leader = TestLeader::connect(&script, dir.path());
    let renewal = (RunId::sandbox(RUN), leader.grant_lease().await);
    eventually("a renewal", || {
        script.renewed.lock().unwrap().contains(&renewal)
    })
    .await;
    assert!(script.launched.lock().unwrap().is_empty());
}

#[tokio::test]
async fn the_final_save_begins_before_the_exit_is_reported() {
    let (dir, script) = (tempfile::tempdir().unwrap(), Arc::new(Script::default()));
    let mut leader = TestLeader::connect(&script, dir.path());
    leader.start(&script).await;
    script.emit(vec![RunEvent::Exited {
        id: RunId::sandbox(RUN),
        report: report(),
    }]);
    let is_save = |message: &ToControl| match message {
        ToControl::Agent(_) | ToControl::Want(..) => Some(true),
        ToControl::Status { .. } => Some(false),
        _ => None,
    };
    assert!(leader.next(is_save).await);
    assert!(script.forgotten.lock().unwrap().is_empty());
}

#[tokio::test]
async fn logs_are_served_without_an_instance() {
    let dir = tempfile::tempdir().unwrap();
    let logs = dir.path().join(format!("logs/{}/_main", AGENT.0));
    std::fs::create_dir_all(&logs).unwrap();
    std::fs::write(logs.join(format!("stdout.{:020}", 0)), "hello").unwrap();
    let service = open_worker(&Arc::default(), dir.path(), NO_HEARTBEAT).service();
    let chunk = service
        .call(rpc::Output {
            of: LogOf::Agent(AGENT),
            stream: Stream::Stdout,
            offset: 0,
            max: 64,
            wait: None,
        })
        .await
        .unwrap();
    assert_eq!((&chunk.data[..], chunk.end), (&b"hello"[..], true));
}

#[test]
fn the_hash_seed_of_a_fork_yields_to_that_of_its_image() {
    let (mut spec, mut staged) = (
        InstanceSpec::clone(&agent()),
        prism_driver::StagedEnv::default(),
    );
    let variable = AgentIdentity::HASH_SEED_VARIABLE.to_owned();
    spec.env.insert(variable, "7".to_owned());
    prism_worker::internals::add_agent_variables(&spec, &mut staged);
    for (of_image, expected) in [(None, "7"), (Some("0"), "0")] {
        let mut env = prism_types::Env::default();
        if let Some(seed) = of_image {
            env.set("PYTHONHASHSEED", seed);
        }
        staged.apply_to(&mut env);
        assert_eq!(env.get("PYTHONHASHSEED"), Some(expected));
    }
}
