//! An agent's limits cover everything that it starts, and pause it when they are spent.

use std::sync::Arc;

use prism_agents::{
    AgentCommand, AgentReason, AgentRecord, AgentState, BeginStep, Caller, FinishStep, NewChild,
    NewMessage, OnCrash, Payload, ProgramCall, StepAction, StepError, StepState, Upgrade,
};
use prism_spec::{AgentProgram, SecretUse};
use prism_types::model::RefusalCause::BudgetSpent;

use super::*;

fn table(command: AgentCommand) -> AgentStateCommand {
    AgentStateCommand::Table(command)
}

fn agent(w: &World, id: AgentId) -> &AgentRecord {
    w.state.agents().agent(id).unwrap()
}

/// Starts an agent's process, and returns its ID and meter.
fn start(w: &mut World, agent_name: &str) -> (AgentId, Meter) {
    let (namespace, agent_name) = (name("default"), agent_name.parse().unwrap());
    let id = w.state.agents().named(&namespace, &agent_name).unwrap().id;
    w.ok(AgentStateCommand::StartRun(id));
    let instance = agent(w, id).instance().unwrap();
    w.ok(JobCommand::Assign(Plan {
        instances: vec![(instance, node_id(0))],
        ..Plan::default()
    }));
    let (generation, since) = (w.instance(instance).generation, w.now);
    w.report_phase(instance, generation, InstancePhase::Running { since });
    (id, Meter::new(instance.0.0, 0, instance.0))
}

fn secret_as(variable: &str) -> SecretUse {
    SecretUse {
        name: "model-key".to_owned(),
        env: Some(variable.to_owned()),
        ..SecretUse::default()
    }
}

fn deploy(w: &mut World, budget: ModelBudget) {
    let draft = prism_spec::parse_agent_draft("a.yaml", b"agent: chat\ncommand: [x]\n");
    let mut spec = draft.unwrap().spec;
    let attached = &mut Arc::make_mut(&mut spec.program.instance).attached;
    add_api(attached, budget);
    attached.secrets.push(secret_as("OPENAI_API_KEY"));
    let version = Box::new(new_version(&spec, name("chat"), AgentId(Id(1 << 64))));
    w.ok(AgentStateCommand::Deploy(version, Arc::new(spec.program)));
}

/// With the running agent `chat/a` of the type `chat`.
fn with_agent(budget: ModelBudget) -> (Leader, AgentId, Meter) {
    let mut leader = Leader::new();
    let w = &mut leader.w;
    deploy(w, budget);
    let message = NewMessage {
        to: "chat/a".parse().unwrap(),
        subject: None,
        body: Payload::null(),
    };
    w.ok(table(AgentCommand::Send(name("default"), message)));
    let (id, meter) = start(w, "chat/a");
    (leader, id, meter)
}

fn step(w: &World, id: AgentId, action: StepAction) -> (Caller, BeginStep) {
    let caller = Caller {
        agent: id,
        fence: agent(w, id).fence,
        instance: None,
    };
    let step = BeginStep {
        name: "step".into(),
        input: Default::default(),
        preview: None,
        token: None,
        stash: None,
        replay: Default::default(),
        on_crash: OnCrash::Retry,
        max_attempts: 1,
        cleanup: false,
        writes: None,
        options: Default::default(),
        action,
    };
    (caller, step)
}

fn begin(w: &mut World, id: AgentId, action: StepAction) {
    let (caller, step) = step(w, id, action);
    let call = ProgramCall::Begin(Box::new(step));
    w.ok(table(AgentCommand::Program(caller, call)));
}

fn start_child(w: &mut World, parent: AgentId) -> (AgentId, Meter) {
    let child = NewChild {
        name: name("child"),
        entry: Default::default(),
        input: None,
        budget: Default::default(),
        methods: None,
    };
    begin(w, parent, StepAction::Spawn(Box::new(child)));
    start(w, "chat/a/child")
}

fn start_job(w: &mut World, id: AgentId, budget: ModelBudget) -> Meter {
    let ((caller, step), mut spec) = (step(w, id, StepAction::Job(job_id(1))), array(1));
    add_api(&mut spec.attached.0, budget);
    let Command::Job(JobCommand::Submit(job)) = submission(1, spec) else {
        unreachable!()
    };
    w.ok(AgentStateCommand::BeginJobStep(Box::new(JobStep {
        caller,
        step,
        job,
        token: None,
    })));
    assert_eq!(w.place(job_id(1), 1, [0]), 1);
    Meter::new(1, 1, job_id(1).0)
}

fn continue_agents(w: &mut World) {
    for id in Vec::from_iter(w.state.agents_to_continue()) {
        w.ok(ModelCommand::ContinueAgent(id));
    }
    w.check();
}

#[test]
fn the_job_of_a_sub_agent_spends_the_budget_of_the_top_level_agent() {
    let (mut leader, root, _) = with_agent(tokens(10));
    let (child, mut of_child) = start_child(&mut leader.w, root);
    let mut of_job = start_job(&mut leader.w, child, ModelBudget::default());
    of_child.spend(4);
    leader.read(&of_child);
    of_job.spend(6);
    let message = waits(leader.call(&mut of_job, 1), BudgetSpent);
    let fix = "prismctl agent resume chat/a --max-model-tokens N";
    assert!(message.contains(fix), "{message}");
    let cause = agent(&leader.w, root).cause().unwrap();
    assert_eq!(cause.reason, AgentReason::BudgetReached);
    assert_eq!(*cause.message, message);
    assert_eq!(agent(&leader.w, child).state(), AgentState::Paused);

    let (work, budget) = (root.0, tokens(20));
    leader.w.ok(ModelCommand::SetBudget { work, budget });
    let resume = AgentCommand::Resume(root, Box::default());
    leader.w.ok(table(resume));
    assert_eq!(leader.ask(&mut of_job, 2), Admission::Granted);
    assert!(!agent(&leader.w, child).is_paused());
    leader.w.check();
}

/// Lets the agent finish a turn, and starts its fork `chat/b`.
fn start_fork(w: &mut World, original: AgentId) -> (AgentId, Meter) {
    let (subject, timeout) = (None, None);
    let (caller, mut receive) = step(w, original, StepAction::Receive { subject, timeout });
    receive.options.turn = true;
    let stash = prism_agents::NewStash {
        fiber: "".into(),
        number: 1,
        state: Payload::null(),
        changes: Vec::new(),
        request: 0,
        keep: Vec::new(),
        changed_state: false,
        turn: Some(Ok(Payload::null())),
        directory: None,
    };
    let (receive, stash) = (Box::new(receive), Box::new(stash));
    for call in [ProgramCall::Begin(receive), ProgramCall::Stash(stash)] {
        w.ok(table(AgentCommand::Program(caller, call)));
    }
    add_fork(w, original, "chat/b")
}

fn add_fork(w: &mut World, original: AgentId, fork_name: &str) -> (AgentId, Meter) {
    let point = w.state.agents().recent_fork_points(original).next();
    let new = prism_agents::NewFork {
        id: AgentId(Id((1 << 65) + w.state.agents().agent_count() as u128)),
        name: fork_name.parse().unwrap(),
        request: Default::default(),
        original,
        point: point.unwrap().clone(),
        program: None,
        messages: vec![prism_agents::ForkMessage {
            subject: None,
            body: Payload::null(),
        }],
        keeps_triggers: false,
    };
    w.ok(AgentStateCommand::Fork(Box::new(new), None));
    start(w, fork_name)
}

/// Deletes a running agent.
fn remove(leader: &mut Leader, id: AgentId) {
    let (instance, grace) = (agent(&leader.w, id).instance(), agent(&leader.w, id).grace);
    leader.run(table(AgentCommand::Delete(id)));
    leader.run(AgentStateCommand::StopRun(id));
    let (w, instance) = (&mut leader.w, instance.unwrap());
    let generation = w.instance(instance).generation;
    w.report_phase(instance, generation, InstancePhase::Gone);
    leader.run(AgentStateCommand::EndRun(id));
    leader.w.now = leader.w.now.after(grace);
    leader.run(table(AgentCommand::Tick));
    assert!(leader.w.state.agents().agent(id).is_none());
}

#[test]
fn a_fork_is_paused_by_the_limit_that_it_shares_with_its_original() {
    let (mut leader, root, mut of_root) = with_agent(tokens(10));
    let (fork, mut of_fork) = start_fork(&mut leader.w, root);
    of_root.spend(4);
    leader.read(&of_root);
    of_fork.spend(6);
    waits(leader.call(&mut of_fork, 1), BudgetSpent);
    assert!(agent(&leader.w, fork).is_paused());
    let (work, budget) = (root.0, tokens(20));
    assert_eq!(leader.w.state.model_budget_holder(fork.0), Some(work));
    assert_eq!(leader.w.state.model_budget(fork.0), ModelBudget::default());
    leader.w.ok(ModelCommand::SetBudget { work, budget });
    continue_agents(&mut leader.w);
    assert!(!agent(&leader.w, fork).is_paused());
}

#[test]
fn a_fork_takes_over_the_model_calls_and_limit_of_a_deleted_original() {
    let (mut leader, root, mut of_root) = with_agent(tokens(10));
    let (fork, _) = start_fork(&mut leader.w, root);
    let (w, work, budget) = (&mut leader.w, root.0, tokens(20));
    of_root.spend(4);
    w.ok(of_root.record());
    w.ok(ModelCommand::SetBudget { work, budget });
    remove(&mut leader, root);
    assert_eq!(leader.w.state.model_spend(fork.0).tokens(), 4);
    assert_eq!(leader.w.state.model_budget(fork.0), budget);
}

#[test]
fn a_running_fork_stays_under_the_shared_limit_when_its_original_is_deleted() {
    let (mut leader, root, _) = with_agent(tokens(10));
    let (heir, _) = start_fork(&mut leader.w, root);
    let (_, mut meter) = add_fork(&mut leader.w, root, "chat/c");
    meter.spend(4);
    leader.read(&meter);
    leader.commit();
    meter.spend(3);
    leader.read(&meter);
    remove(&mut leader, root);
    meter.spend(3);
    waits(leader.call(&mut meter, 1), BudgetSpent);
    assert_eq!(leader.w.state.model_spend(heir.0).tokens(), 10);
}

#[test]
fn a_fork_without_committed_calls_stays_under_the_limit_of_its_deleted_original() {
    let (mut leader, root, _) = with_agent(tokens(10));
    start_fork(&mut leader.w, root);
    let (_, mut meter) = add_fork(&mut leader.w, root, "chat/c");
    leader.read(&meter);
    remove(&mut leader, root);
    meter.spend(10);
    waits(leader.call(&mut meter, 1), BudgetSpent);
}

#[test]
fn the_spent_budget_of_a_steps_job_does_not_pause_the_agent() {
    let (mut leader, root, _) = with_agent(tokens(10));
    let mut meter = start_job(&mut leader.w, root, tokens(2));
    meter.spend(2);
    refused(leader.call(&mut meter, 1), BudgetSpent);
    assert!(!agent(&leader.w, root).is_paused());
}

#[test]
fn a_resumed_agent_pauses_again_while_its_limit_is_spent() {
    let (mut leader, id, mut meter) = with_agent(tokens(0));
    for _ in 0..2 {
        waits(leader.call(&mut meter, 1), BudgetSpent);
        continue_agents(&mut leader.w);
        assert!(agent(&leader.w, id).is_paused());
        leader.w.ok(table(AgentCommand::Resume(id, Box::default())));
        assert!(!agent(&leader.w, id).is_paused());
    }
}

#[test]
fn an_agent_continues_when_its_types_allowance_is_raised() {
    let (mut leader, id, mut meter) = with_agent(ModelBudget::default());
    let holder = AllowanceHolder::AgentType(name("default"), name("chat"));
    leader.w.ok(allowance(holder.clone(), tokens(5)));
    meter.spend(5);
    let message = waits(leader.call(&mut meter, 1), BudgetSpent);
    assert!(message.contains("allowance set type:chat"), "{message}");
    assert!(agent(&leader.w, id).is_paused());
    leader.w.ok(allowance(holder, tokens(6)));
    continue_agents(&mut leader.w);
    assert!(!agent(&leader.w, id).is_paused());
}

#[test]
fn an_agent_continues_when_its_type_is_deployed_with_a_higher_budget() {
    let (mut leader, id, mut meter) = with_agent(tokens(0));
    begin(&mut leader.w, id, StepAction::Local);
    waits(leader.call(&mut meter, 1), BudgetSpent);
    deploy(&mut leader.w, tokens(20));
    continue_agents(&mut leader.w);
    assert!(!agent(&leader.w, id).is_paused());
}

#[test]
fn a_step_that_would_park_keeps_its_process_until_a_pause_by_request() {
    let (mut leader, id, mut meter) = with_agent(tokens(0));
    let (caller, mut step) = step(&leader.w, id, StepAction::Local);
    step.on_crash = OnCrash::Park;
    let call = ProgramCall::Begin(Box::new(step));
    leader.w.ok(table(AgentCommand::Program(caller, call)));
    waits(leader.call(&mut meter, 1), BudgetSpent);
    let w = &mut leader.w;
    let left = |w: &World| {
        let run = agent(w, id).run.as_ref().unwrap();
        run.stop_by.unwrap().since(w.now)
    };
    assert!(left(w).0 > 23 * 3_600_000);
    w.ok(table(AgentCommand::Pause(id)));
    assert!(left(w) <= agent(w, id).grace);
}

#[test]
fn an_override_outlasts_a_change_of_another_limit() {
    let (mut leader, id, _) = with_agent(tokens(100));
    let (work, budget) = (id.0, tokens(5));
    leader.w.ok(ModelCommand::SetBudget { work, budget });
    let with_rate = |budget| ModelBudget {
        calls_per_minute: Some(9),
        ..budget
    };
    deploy(&mut leader.w, with_rate(tokens(100)));
    assert_eq!(leader.w.state.model_budget(work), with_rate(tokens(5)));
}

#[test]
fn a_step_that_would_park_is_not_repeated_after_it_fails_in_the_pause() {
    let (mut leader, id, mut meter) = with_agent(tokens(0));
    let (caller, mut step) = step(&leader.w, id, StepAction::Local);
    (step.on_crash, step.max_attempts) = (OnCrash::Park, 3);
    let call = ProgramCall::Begin(Box::new(step));
    leader.w.ok(table(AgentCommand::Program(caller, call)));
    waits(leader.call(&mut meter, 1), BudgetSpent);
    let finish = FinishStep {
        name: "step".into(),
        attempt: None,
        effect_key: None,
        outcome: Err(StepError::new(prism_types::Reason::StepFailed, "timed out")),
        retry: true,
        retry_after: prism_types::Millis(0),
        usage: Default::default(),
        set: Vec::new(),
        send: Vec::new(),
        outside_work: Vec::new(),
        directory: None,
    };
    let call = ProgramCall::Finish(Box::new(finish));
    leader.w.ok(table(AgentCommand::Program(caller, call)));
    let step = leader.w.state.agents().step(id, "step").unwrap();
    assert_eq!(step.state, StepState::Failed);
    assert_eq!(agent(&leader.w, id).state(), AgentState::Parked);
}

#[test]
fn a_higher_limit_does_not_end_a_pause_by_request() {
    let (mut leader, id, mut meter) = with_agent(tokens(0));
    waits(leader.call(&mut meter, 1), BudgetSpent);
    leader.w.ok(table(AgentCommand::Pause(id)));
    let (work, budget) = (id.0, tokens(20));
    leader.w.ok(ModelCommand::SetBudget { work, budget });
    continue_agents(&mut leader.w);
    let cause = agent(&leader.w, id).cause().unwrap();
    assert_eq!(cause.reason, AgentReason::Requested);
}

#[test]
fn a_step_that_the_pause_stops_keeps_its_attempt() {
    let (mut leader, id, mut meter) = with_agent(tokens(0));
    begin(&mut leader.w, id, StepAction::Local);
    waits(leader.call(&mut meter, 1), BudgetSpent);
    let (w, instance) = (&mut leader.w, InstanceId(meter.snapshot.owner));
    w.advance(DAY);
    w.ok(AgentStateCommand::StopRun(id));
    w.report_phase(
        instance,
        w.instance(instance).generation,
        InstancePhase::Gone,
    );
    w.ok(AgentStateCommand::EndRun(id));
    let step = w.state.agents().step(id, "step").unwrap();
    assert_eq!(step.state, StepState::Retrying);
    assert_eq!(agent(w, id).state(), AgentState::Paused);
}

#[test]
fn a_sub_agents_job_cannot_read_the_model_key_of_an_ancestor() {
    let (Leader { mut w, .. }, parent, _) = with_agent(ModelBudget::default());
    let (child, _) = start_child(&mut w, parent);
    let check = |w: &World, secret: SecretUse| {
        let mut job = array(1);
        add_api(&mut job.attached.0, ModelBudget::default());
        job.attached.0.secrets.push(secret);
        let checked = w.state.check_agent_job(agent(w, child), &job);
        checked.map_err(|it| it.reason)
    };
    assert_eq!(check(&w, secret_as("OPENAI_API_KEY")), Ok(()));
    assert_eq!(check(&w, secret_as("COPY")), Err(Reason::Forbidden));
    // Only the parent's program has the key after this upgrade.
    let mut program = AgentProgram::clone(w.state.agent_program(agent(&w, child)).unwrap());
    let attached = &mut Arc::make_mut(&mut program.instance).attached;
    attached.set_model_apis(Vec::new()).unwrap();
    let upgrade = Upgrade {
        request: program.digest(),
        program: program.digest(),
        grace: Millis(1_000),
        methods: None,
        interrupts_turn: false,
    };
    w.ok(AgentStateCommand::Upgrade(
        child,
        Box::new(upgrade),
        Arc::new(program),
    ));
    let own = w.state.agent_program(agent(&w, child)).unwrap();
    assert!(own.instance.attached.secrets.is_empty());
    for variable in ["COPY", "OPENAI_API_KEY"] {
        assert_eq!(check(&w, secret_as(variable)), Err(Reason::Forbidden));
    }
    let other = SecretUse {
        name: "other".to_owned(),
        ..secret_as("COPY")
    };
    assert_eq!(check(&w, other), Ok(()));
}
