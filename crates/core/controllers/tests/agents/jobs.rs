//! The jobs of steps.

use prism_agents::{AgentState, Payload};
use prism_state::{
    Actor, AgentStateCommand, JobCommand, JobStep, Origin, Placement, Plan, Proposal, Submission,
    TaskResult, propose,
};

use super::*;
use crate::cluster::node;

const JOB: JobId = JobId(Id(500));

fn job_step(c: &TestCluster, id: JobId, fields: &str) -> Command {
    let text = format!("job: j\ncommand: [x]\narray: 2\n{fields}");
    let document = prism_spec::parse_file("j.yaml", text.as_bytes()).unwrap();
    let spec = Arc::new(document.resolve([].into()).unwrap().spec);
    Command::Agent(AgentStateCommand::BeginJobStep(Box::new(JobStep {
        caller: c.caller(),
        step: step(StepAction::Job(id)),
        job: Submission {
            id,
            spec,
            blobs: Vec::new(),
            seed: 0,
        },
        token: None,
    })))
}

fn with_placed_job(agent: &str, job: &str) -> TestCluster {
    let mut c = TestCluster::with_agent(agent);
    c.run(job_step(&c, JOB, job));
    let placement = Placement {
        job: JOB,
        node: node(1),
        slots: 2,
        tasks: vec![0, 1],
    };
    c.run(Command::Job(JobCommand::Assign(Plan {
        placements: vec![placement],
        ..Plan::default()
    })));
    c
}

fn finish(c: &mut TestCluster, index: u32, report: RunReport) {
    let result = TaskResult {
        task: TaskRef {
            job: JOB,
            index,
            attempt: 1,
        },
        report: RunReport {
            cpu_us: 2_000_000,
            ..report
        },
        result: None,
        stderr_tail: "".into(),
        error_summary: String::new(),
        output: None,
        digests: None,
    };
    c.run(Command::Job(JobCommand::Finished {
        node: node(1),
        results: vec![result],
    }));
    c.advance(2);
}

#[test]
fn a_repeated_step_submits_one_job() {
    let mut c = with_placed_job("", "");
    c.run(job_step(&c, JobId(Id(501)), ""));
    assert_eq!(c.state.jobs().count(), 1);
}

#[test]
fn a_job_has_the_rights_of_the_agents_owner() {
    let mut c = TestCluster::new(&[4]);
    let actor = Actor::Token {
        id: TokenId(Id(9)),
        name: "ci".into(),
    };
    let origin = Origin {
        actor,
        op: "agent.put".into(),
        from: "127.0.0.1".into(),
        request_id: "1".into(),
    };
    let proposal = Proposal {
        origin: Some(origin),
        ..create(1, "").into()
    };
    c.state
        .apply(&propose(&c.state, &proposal, c.now).unwrap().changes);
    c.queue.visit_all(&c.state);
    c.advance(2);
    for fields in ["isolation: none", "namespace: other"] {
        assert_eq!(c.refusal(&job_step(&c, JOB, fields)), Reason::Forbidden);
    }
    c.run(job_step(&c, JOB, ""));
    assert!(c.state.owner(JOB.0).unwrap().matches("ci"));
}

#[test]
fn a_failed_attempt_counts_once_toward_the_budget() {
    let mut c = with_placed_job("budget: {cpu_time: 1s}", "retries: 3");
    for _ in 0..2 {
        finish(&mut c, 0, exit(1, StopCause::None));
    }
    assert_eq!(
        (c.agent().state(), c.agent().usage.cpu_time),
        (AgentState::Paused, Millis(2_000))
    );
    assert!(c.state.job(JOB).unwrap().record().paused);
}

#[test]
fn a_pause_requeues_tasks_until_the_agent_resumes() {
    let mut c = with_placed_job("", "retries: 0");
    c.run(Command::Agent(AgentStateCommand::Table(
        AgentCommand::Pause(AGENT),
    )));
    c.advance(1);
    finish(&mut c, 0, exit(143, StopCause::Requested));
    assert_eq!(c.state.task(JOB, 0).unwrap().state, TaskState::Queued);
    assert_eq!(
        c.refusal(&Command::Job(JobCommand::Resume { id: JOB })),
        Reason::WrongState
    );
    assert_eq!(c.state.queue().count(), 0);
    c.run(Command::Agent(AgentStateCommand::Table(
        AgentCommand::Resume(AGENT, Box::default()),
    )));
    c.advance(1);
    assert_eq!(c.state.queue().count(), 1);
}

#[test]
fn cancelling_an_agent_cancels_its_job() {
    let mut c = with_placed_job("", "");
    c.run(Command::Agent(AgentStateCommand::Table(
        AgentCommand::Cancel(AGENT),
    )));
    c.advance(1);
    assert_eq!(
        c.state.job(JOB).unwrap().record().cancel,
        Some(Reason::Cancelled)
    );
}

#[test]
fn a_job_is_retained_until_its_step_has_the_result() {
    let mut c = with_placed_job("", "");
    (0..2).for_each(|index| finish(&mut c, index, exit(0, StopCause::None)));
    c.expire_after(1_000);
    assert_eq!(
        c.refusal(&Command::Job(JobCommand::Remove { id: JOB })),
        Reason::WrongState
    );
    let used = c.state.agent_job_usage(JOB);
    c.run(Command::Agent(AgentStateCommand::Table(
        AgentCommand::JobFinished(JOB, used, Ok(Payload::null())),
    )));
    c.expire_after(1);
    assert!(c.state.job(JOB).is_none());
}

#[test]
fn a_restored_job_is_paused_until_its_agent_is_released() {
    let mut c = super::records::restored(&with_placed_job("", ""));
    assert!(c.state.job(JOB).unwrap().record().paused);
    c.run(Command::Agent(AgentStateCommand::Table(
        AgentCommand::ReleaseRestored(c.agent().id),
    )));
    c.advance(1);
    assert!(!c.state.job(JOB).unwrap().record().paused);
}

#[test]
fn the_job_of_a_cancelled_step_is_cancelled_and_charged() {
    let mut c = with_placed_job("", "");
    let cancel = prism_agents::CancelSteps {
        steps: vec!["step".into()],
        ..Default::default()
    };
    c.run(c.call(ProgramCall::CancelSteps(Box::new(cancel))));
    c.advance(1);
    assert!(c.state.job(JOB).unwrap().record().cancel.is_some());
    finish(&mut c, 0, exit(143, StopCause::Requested));
    assert_eq!(c.agent().usage.cpu_time, Millis(2_000));
}
