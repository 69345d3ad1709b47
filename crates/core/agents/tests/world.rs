//! A table with a store and a clock, and builders for commands.

use std::collections::BTreeMap;
use std::sync::Arc;

pub use prism_agents::limits::*;
pub use prism_agents::{AgentCommand as C, ProgramCall as P, StepAction as A, *};
pub use prism_types::{Id, InstanceId, JobId, Millis, Name, Reason, Rejection, TimeMs};
use prism_types::{NodeNo, named};

use crate::twin::ColdTwin;

pub const GRACE: Millis = Millis(30_000);

#[derive(Default)]
pub struct World {
    pub table: AgentTable,
    pub twin: ColdTwin,
    /// Set by a test that is too large to run twice.
    pub skips_twin: bool,
    pub store: BTreeMap<String, Vec<u8>>,
    pub blobs: BTreeMap<BlobRef, Vec<u8>>,
    pub now: TimeMs,
    pub changes: Vec<AgentChange>,
    pub largest_commit: usize,
}

pub fn namespace() -> Name {
    "default".parse().expect("a name")
}

pub fn name(text: &str) -> AgentName {
    text.parse().expect("an agent name")
}

pub fn new_agent(text: &str) -> Box<NewAgent> {
    let request = Digest::of(text.as_bytes());
    Box::new(NewAgent {
        id: AgentId::new(1, request.short().into()),
        namespace: namespace(),
        name: name(text),
        request,
        program: Digest::of(b"v1"),
        external: false,
        grace: GRACE,
        input: None,
        methods: None,
        budget: Budget::default(),
    })
}

pub fn upgrade(id: AgentId) -> C {
    let program = Digest::of(b"v2");
    C::Upgrade(
        id,
        Box::new(Upgrade {
            interrupts_turn: false,
            request: program,
            program,
            grace: GRACE,
            methods: None,
        }),
    )
}

pub fn resume(id: AgentId, resolution: Option<Resolution>) -> C {
    C::Resume(
        id,
        Box::new(Resume {
            resolution,
            ..Resume::default()
        }),
    )
}

pub fn set_budget(id: AgentId, edit: impl FnOnce(&mut Budget)) -> C {
    let mut resume = Box::<Resume>::default();
    edit(&mut resume.budget);
    C::Resume(id, resume)
}

pub fn begin_with(name: &str, action: A, edit: impl FnOnce(&mut BeginStep)) -> P {
    let mut begin = BeginStep {
        preview: None,
        name: name.into(),
        input: Digest::of(b"input"),
        token: Some("token".into()),
        stash: None,
        replay: ReplayOptions::default(),
        on_crash: OnCrash::Park,
        max_attempts: 3,
        cleanup: false,
        writes: None,
        options: StepOptions {
            may_set_aside: true,
            ..StepOptions::default()
        },
        action,
    };
    edit(&mut begin);
    P::Begin(Box::new(begin))
}

pub fn begin(name: &str, action: A) -> P {
    begin_with(name, action, |_| {})
}

/// Starts an action without waiting for it.
pub fn detached(name: &str, action: A) -> P {
    begin_with(name, action, |begin| begin.options.detached = true)
}

pub fn first_of(names: &[&str]) -> P {
    P::Wait(names.iter().copied().map(Text::from).collect())
}

pub fn cancel_with(edit: impl FnOnce(&mut CancelSteps)) -> P {
    let mut cancel = CancelSteps::default();
    edit(&mut cancel);
    P::CancelSteps(Box::new(cancel))
}

pub fn cancel_step(name: &str) -> P {
    cancel_with(|cancel| cancel.steps = vec![name.into()])
}

pub fn cancel_fiber(fiber: &str) -> P {
    cancel_with(|cancel| cancel.fiber = Some(fiber.into()))
}

pub fn finish_with(name: &str, edit: impl FnOnce(&mut FinishStep)) -> P {
    let mut finish = FinishStep {
        retry_after: Millis(0),
        name: name.into(),
        attempt: None,
        effect_key: None,
        outcome: Ok(Payload::of(&format!("{name:?}"))),
        retry: true,
        usage: Usage::default(),
        set: Vec::new(),
        send: Vec::new(),
        outside_work: Vec::new(),
        directory: None,
    };
    edit(&mut finish);
    P::Finish(Box::new(finish))
}

pub fn finish(name: &str) -> P {
    finish_with(name, |_| {})
}

pub fn failure() -> Result<Payload, StepError> {
    Err(StepError::new(Reason::StepFailed, "refused"))
}

pub fn new_stash(fiber: &str, number: u64) -> Box<NewStash> {
    Box::new(NewStash {
        changes: Vec::new(),
        request: 0,
        turn: None,
        fiber: fiber.into(),
        number,
        state: Payload::null(),
        keep: Vec::new(),
        changed_state: false,
        directory: None,
    })
}

pub fn stash(fiber: &str, number: u64) -> P {
    P::Stash(new_stash(fiber, number))
}

pub fn suspend(step: &str) -> P {
    P::Suspend {
        awaited: vec![step.into()],
        directory: None,
    }
}

pub fn complete() -> P {
    P::Complete {
        result: Some(Payload::of("42")),
        directory: None,
    }
}

pub fn fail() -> P {
    P::Fail {
        message: "gave up".into(),
        step: None,
    }
}

pub fn crash() -> RunEnd {
    RunEnd::Crashed("exit code 1".into())
}

pub fn message(to: &str, body: &str) -> NewMessage {
    NewMessage {
        to: name(to),
        subject: None,
        body: Payload::of(body),
    }
}

pub fn send(to: &str, body: &str) -> C {
    C::Send(namespace(), message(to, body))
}

pub fn publish() -> C {
    C::Publish {
        namespace: namespace(),
        topic: "news".into(),
        body: Payload::null(),
    }
}

pub fn receive(subject: Option<&str>) -> A {
    A::Receive {
        subject: subject.map(Text::from),
        timeout: None,
    }
}

pub fn call(to: &str) -> A {
    A::Call {
        to: name(to),
        method: "add".into(),
        schemas: None,
        body: Payload::null(),
        timeout: GRACE,
    }
}

pub fn outside_call(agent: AgentId, id: Id) -> C {
    C::Call {
        agent,
        id,
        method: "add".into(),
        schemas: None,
        body: Payload::null(),
        timeout: GRACE,
    }
}

pub fn reply(call: Id) -> A {
    A::Reply {
        call,
        outcome: Ok(Payload::of("3")),
    }
}

pub fn approval() -> A {
    A::Approval {
        prompt: "Deploy?".into(),
        details: None,
        timeout: Some(GRACE),
    }
}

pub fn answer(agent: AgentId, id: Id, outcome: ApprovalOutcome) -> C {
    C::Answer(
        agent,
        ApprovalAnswer {
            id,
            outcome,
            by: Some("admin".into()),
            comment: None,
        },
    )
}

pub fn timer() -> A {
    A::Timer {
        name: "poll".into(),
        every: Some(GRACE),
    }
}

pub fn write(value: Option<&str>, if_version: Option<u64>) -> KeyWrite {
    KeyWrite {
        key: "key".into(),
        value: value.map(Payload::of),
        if_version,
    }
}

pub fn watch(after_version: u64) -> A {
    A::Watch {
        key: "key".into(),
        after_version,
        timeout: None,
    }
}

pub fn spawn(name: &str) -> A {
    A::Spawn(Box::new(NewChild {
        name: name.parse().expect("a name"),
        entry: ChildEntry::default(),
        input: None,
        budget: Budget::default(),
        methods: None,
    }))
}

pub fn json(step: &StepRecord) -> serde_json::Value {
    let result = step.result.as_ref().expect("a result");
    let text = result.to_json(result.payload().and_then(Payload::inline).unwrap_or("null"));
    serde_json::from_str(&text).expect("valid JSON")
}

pub fn code(step: &StepRecord) -> Reason {
    step.error.as_ref().expect("an error").code
}

/// A world with the running agent `a`.
pub fn running() -> (World, AgentId) {
    let mut world = World::default();
    world.now = TimeMs(1_800_000_000_000);
    let id = world.launch("a");
    (world, id)
}

impl World {
    pub fn propose(&mut self, command: &C) -> Result<CommandReply, Rejection> {
        let decision = decide(&self.table, command, self.now);
        if !self.skips_twin {
            let of_twin = decide(&self.twin.table, command, self.now);
            assert!(decision == of_twin, "cold agents change {command:?}");
        }
        let decision = decision?;
        self.apply(&decision.changes);
        self.largest_commit = self
            .largest_commit
            .max(decision.changes.iter().filter_map(AgentChange::key).count());
        self.changes = decision.changes;
        Ok(decision.reply)
    }

    pub fn apply(&mut self, changes: &[AgentChange]) {
        for change in changes {
            self.table.apply(change);
            match change {
                AgentChange::Put(record) => self.store.insert(
                    record.key().to_string(),
                    named::append(record, Vec::new()).expect("encodes"),
                ),
                AgentChange::Remove(key) => self.store.remove(&key.to_string()),
                _ => None,
            };
        }
        if !self.skips_twin {
            self.twin.apply(changes);
            assert_eq!(self.table.next_timer(), self.twin.table.next_timer());
        }
    }

    #[track_caller]
    pub fn run(&mut self, command: C) -> CommandReply {
        self.propose(&command).expect("accepted")
    }

    #[track_caller]
    pub fn rejects(&mut self, command: C) -> Rejection {
        self.propose(&command).expect_err("rejected")
    }

    pub fn agent(&self, id: AgentId) -> &AgentRecord {
        self.table.agent(id).expect("an agent")
    }

    pub fn state(&self, id: AgentId) -> AgentState {
        self.agent(id).state()
    }

    pub fn reason(&self, id: AgentId) -> AgentReason {
        self.agent(id).cause().expect("a cause").reason
    }

    pub fn want(&self, id: AgentId) -> ProcessWant {
        self.agent(id).process_want(self.now)
    }

    pub fn must_stop(&self, id: AgentId) -> bool {
        matches!(self.want(id), ProcessWant::Stop(_))
    }

    pub fn program(&self, agent: AgentId, call: P) -> C {
        let (fence, instance) = (self.agent(agent).fence, self.agent(agent).instance());
        C::Program(
            Caller {
                agent,
                fence,
                instance,
            },
            call,
        )
    }

    #[track_caller]
    pub fn call(&mut self, id: AgentId, call: P) -> CommandReply {
        self.run(self.program(id, call))
    }

    #[track_caller]
    pub fn refuses(&mut self, id: AgentId, call: P) -> Reason {
        self.rejects(self.program(id, call)).reason
    }

    #[track_caller]
    pub fn step(&mut self, id: AgentId, call: P) -> Arc<StepRecord> {
        match self.call(id, call) {
            CommandReply::Step(step) => step,
            other => panic!("expected a step: {other:?}"),
        }
    }

    #[track_caller]
    pub fn act(&mut self, id: AgentId, name: &str, action: A) -> Arc<StepRecord> {
        self.step(id, begin(name, action))
    }

    pub fn local(&mut self, id: AgentId, name: &str) -> Arc<StepRecord> {
        self.act(id, name, A::Local);
        self.step(id, finish(name))
    }

    pub fn launch(&mut self, name: &str) -> AgentId {
        let id = new_agent(name).id;
        self.run(C::Create(new_agent(name)));
        self.start(id);
        id
    }

    pub fn child(&mut self, parent: AgentId, segment: &str) -> AgentId {
        self.act(parent, segment, spawn(segment));
        let full = name(&format!("{}/{segment}", self.agent(parent).name));
        let id = self.table.named(&namespace(), &full).expect("spawned").id;
        self.start(id);
        id
    }

    pub fn start(&mut self, id: AgentId) {
        self.unarchive(id);
        let instance = InstanceId::new(self.agent(id).fence, id.0.0);
        self.run(C::StartRun(id, instance));
        self.run(C::RunReady(id, instance, NodeNo(1)));
    }

    pub fn end(&mut self, id: AgentId, end: RunEnd) {
        self.run(C::EndRun(
            id,
            self.agent(id).instance().expect("a run"),
            end,
        ));
    }

    pub fn restart(&mut self, id: AgentId) {
        self.end(id, crash());
        self.start(id);
    }

    pub fn sleep_on(&mut self, id: AgentId, step: &str) {
        assert_eq!(self.call(id, suspend(step)), CommandReply::Suspended(true));
        assert!(self.must_stop(id));
        self.end(id, crash());
    }

    pub fn archive(&mut self, id: AgentId) {
        while let Some(archive) = self.table.next_archive(id) {
            let blob = BlobRef::of(&archive.encode());
            self.blobs.insert(blob, archive.encode());
            self.run(C::Archive(blob, Arc::new(archive)));
        }
    }

    pub fn unarchive(&mut self, id: AgentId) {
        while let ProcessWant::Unarchive(blob) = self.want(id) {
            let archive = JournalArchive::decode(&self.blobs[&blob]).expect("decodes");
            self.run(C::Unarchive(blob, Arc::new(archive)));
        }
    }

    pub fn advance(&mut self, by: Millis) {
        self.now = self.now.after(by);
        for _ in 0..1_000 {
            if self.table.next_timer().is_none_or(|at| at > self.now) {
                return;
            }
            self.run(C::Tick);
        }
        panic!("ticks do not finish the due work");
    }

    pub fn verify(&self) {
        assert_eq!(self.table.check(), Ok(()));
        let records = self
            .store
            .values()
            .rev()
            .map(|bytes| named::decode(bytes).expect("decodes"));
        assert!(AgentTable::load(records) == self.table, "the store differs");
        if !self.skips_twin {
            self.twin.verify(&self.table);
        }
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.verify();
        }
    }
}
