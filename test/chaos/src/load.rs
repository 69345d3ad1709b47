//! Register clients: threads that read and write a few namespaces through all servers and record requests, timings and responses.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use parking_lot::Mutex;
use prism_api::{ApiRequest, Op};
use prism_client::ClientError;
use prism_e2e::chaos::Random;
use prism_types::{Outcome, Reason};
use serde_json::{Value, json};

use crate::cluster_client::{ClusterAccess, ClusterClient};
use crate::counts::{CallOutcome, Counts};
use crate::linear::Span;
use crate::register::{Answer, Call, Operation};
use crate::soak::VERDICT_MINUTES_MIN;

/// Number of registers in use at a time.
const ACTIVE_REGISTERS: usize = 3;
/// A register is retired after this many calls, because the search time grows with them.
const CALLS_MAX: usize = 240;
/// A register is also retired after this many calls with an unknown outcome.
const UNKNOWN_CALLS_MAX: usize = 6;
/// Maximum number of registers. The cluster allows a thousand namespaces.
const REGISTERS_MAX: usize = 900;
/// Timeout for a call, including its retries.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum pause between two calls of a client, in milliseconds, in a run of up to ten minutes.
const PAUSE_MAX_MS: u64 = 60;
/// How long the clients run when resource use must level off. Each of their writes leaves an audit
/// record, which is kept for 400 days and would outweigh the rest of the state.
const SOAK_ACTIVE_TIME: Duration = Duration::from_secs(8 * 60);

/// The call history of one register.
#[derive(Debug, Default)]
pub struct Register {
    /// The name of the register's namespace.
    pub name: String,
    /// The calls, in order of completion.
    pub calls: Vec<Span<Call>>,
    calls_started: usize,
    unknown: usize,
}

#[derive(Debug, Default)]
struct Registers {
    all: Vec<Register>,
    active: Vec<usize>,
}

impl Registers {
    fn add(&mut self, seed: u64) -> usize {
        let index = self.all.len();
        self.all.push(Register {
            name: format!("r{index}-{:x}", seed & 0xffff),
            ..Register::default()
        });
        index
    }
}

/// All registers, and the clock of their histories.
#[derive(Debug)]
pub struct Histories {
    started: Instant,
    seed: u64,
    registers: Mutex<Registers>,
}

impl Histories {
    /// Creates empty histories.
    pub fn new(seed: u64) -> Self {
        let mut registers = Registers::default();
        for _ in 0..ACTIVE_REGISTERS {
            let index = registers.add(seed);
            registers.active.push(index);
        }
        Self {
            started: Instant::now(),
            seed,
            registers: Mutex::new(registers),
        }
    }

    /// Nanoseconds since the histories were created.
    pub fn now(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Picks a random register and operation.
    fn next_operation(&self, random: &mut Random) -> (usize, String, Operation) {
        let mut registers = self.registers.lock();
        let slot = random.below(ACTIVE_REGISTERS as u64) as usize;
        let mut index = registers.active[slot];
        let current = &registers.all[index];
        if (current.calls_started >= CALLS_MAX || current.unknown >= UNKNOWN_CALLS_MAX)
            && registers.all.len() < REGISTERS_MAX
        {
            index = registers.add(self.seed);
            registers.active[slot] = index;
        }
        let register = &mut registers.all[index];
        register.calls_started += 1;
        // Each value is written once.
        let v = u32::try_from(register.calls_started).unwrap_or(u32::MAX);
        let op = match random.below(20) {
            0..6 => Operation::Put(v),
            6..8 => Operation::Create(v),
            8..10 => Operation::Set(v),
            10 => Operation::Remove,
            _ => Operation::Get,
        };
        (index, register.name.clone(), op)
    }

    fn record(&self, index: usize, span: Span<Call>) {
        let mut registers = self.registers.lock();
        let register = &mut registers.all[index];
        register.unknown += usize::from(span.to.is_none());
        register.calls.push(span);
    }

    /// Reads each register a final time, rotating through the servers, to check that acknowledged writes survived.
    ///
    /// # Errors
    /// Fails if a register is unreadable although no fault is active.
    pub fn read_all(&self, access: &ClusterAccess, counts: &Mutex<Counts>) -> Result<()> {
        let api = ClusterClient::with_timeout(access, Duration::from_secs(20))?;
        let names: Vec<String> = self
            .registers
            .lock()
            .all
            .iter()
            .map(|r| r.name.clone())
            .collect();
        for (index, name) in names.iter().enumerate() {
            let outcome = self.call(
                &api,
                index % api.servers(),
                (index, name, Operation::Get),
                counts,
            );
            anyhow::ensure!(
                outcome == CallOutcome::Known,
                "{name} cannot be read in the end"
            );
        }
        Ok(())
    }

    /// Performs one call and records it.
    fn call(
        &self,
        api: &ClusterClient,
        server: usize,
        (index, name, op): (usize, &str, Operation),
        counts: &Mutex<Counts>,
    ) -> CallOutcome {
        let from = self.now();
        let response = api.request(server, request(name, op));
        let to = self.now();
        let (answer, outcome) = classify(op, &response);
        let mut counts = counts.lock();
        counts.record_call(op.kind(), outcome, response.err().map(|e| e.to_string()));
        drop(counts);
        let span = |to| Span {
            call: Call {
                operation: op,
                outcome: answer,
            },
            from,
            to,
        };
        match outcome {
            CallOutcome::Known => self.record(index, span(Some(to))),
            // A read without a response carries no information.
            CallOutcome::Unknown if op != Operation::Get => self.record(index, span(None)),
            CallOutcome::Unknown | CallOutcome::NotApplied => {}
        }
        outcome
    }

    /// Returns all recorded histories.
    pub fn all(self) -> Vec<Register> {
        let registers = self.registers.into_inner();
        registers.all
    }
}

/// Builds the API request for a register operation.
fn request(name: &str, op: Operation) -> ApiRequest {
    let put = |v: u32| {
        let quota = json!({"instances": v});
        ApiRequest::new(Op::NamespacePut).at(name).any_json(&quota)
    };
    match op {
        Operation::Put(v) => put(v),
        Operation::Create(v) => put(v).query("new", true),
        Operation::Set(v) => put(v).query("new", false),
        Operation::Remove => ApiRequest::new(Op::NamespaceRemove).at(name),
        Operation::Get => ApiRequest::new(Op::NamespaceGet).at(name),
    }
}

/// Classifies a call's response and outcome.
fn classify(op: Operation, response: &Result<Value, ClientError>) -> (Answer, CallOutcome) {
    let error = match response {
        Ok(view) if op == Operation::Get => {
            let value = view["quota"]["instances"].as_u64();
            let value = value.and_then(|v| u32::try_from(v).ok());
            // Every register holds a number. Map a missing one to a value that is never written, so
            // that the check fails.
            return (Answer::Value(value.unwrap_or(u32::MAX)), CallOutcome::Known);
        }
        Ok(_) => return (Answer::Done, CallOutcome::Known),
        Err(error) => error,
    };
    match (error.reason(), error.outcome()) {
        (Some(Reason::Conflict | Reason::NotFound), Outcome::NotApplied) => {
            (Answer::Rejected, CallOutcome::Known)
        }
        (_, Outcome::NotApplied) => (Answer::Unknown, CallOutcome::NotApplied),
        (_, Outcome::Applied) if op != Operation::Get => (Answer::Done, CallOutcome::Known),
        (_, Outcome::Applied | Outcome::Unknown) => (Answer::Unknown, CallOutcome::Unknown),
    }
}

/// Runs random operations until `stop` is set, or for [`SOAK_ACTIVE_TIME`].
///
/// # Errors
/// Fails if the API client cannot be created.
pub fn client(
    access: &ClusterAccess,
    histories: &Histories,
    counts: &Mutex<Counts>,
    mut random: Random,
    minutes: u64,
    stop: &AtomicBool,
) -> Result<()> {
    let api = ClusterClient::with_timeout(access, CALL_TIMEOUT)?;
    // Longer runs spread the same number of calls, or they would use up the registers.
    let pause_max_ms = PAUSE_MAX_MS * minutes.max(10) / 10;
    let is_over =
        || minutes >= VERDICT_MINUTES_MIN && histories.started.elapsed() > SOAK_ACTIVE_TIME;
    while !stop.load(Ordering::Relaxed) && !is_over() {
        let (index, name, op) = histories.next_operation(&mut random);
        let server = random.below(api.servers() as u64) as usize;
        histories.call(&api, server, (index, &name, op), counts);
        std::thread::sleep(random.duration_below(pause_max_ms));
    }
    Ok(())
}
