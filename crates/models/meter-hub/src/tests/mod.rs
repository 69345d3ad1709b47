//! Fixtures for the hub's tests.

mod admission;
mod journals;
mod records;
mod reports;
mod simulation;
mod socket;

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use prism_meter::{CallRequest, JournalEntry, MeterIdentity};
use prism_types::model::{
    CallBounds, CallContext, CallId, CallMetering, ModelCall, ModelOperation, ModelProvider,
    ModelSpend, NanoUsd, Reservation, TokenCounts,
};
use prism_types::{Id, JobId, RunId, TaskRef, TimeMs};

use crate::journal_dir;

const JOB: Id = Id(100);
const RESERVED: Reservation = Reservation {
    cost: Some(NanoUsd(7)),
    tokens: 100,
};

fn task(index: u32) -> TaskRef {
    TaskRef {
        job: JobId(JOB),
        index,
        attempt: 1,
    }
}

/// The meter of the job's task with this index.
fn identity(index: u32) -> MeterIdentity {
    MeterIdentity {
        meter: Id(index.into()),
        owner: JOB,
        work: JOB,
        namespace: "default".parse().unwrap(),
        run: RunId::task(task(index)),
    }
}

/// A call that reserves 100 tokens.
fn request(number: u64) -> CallRequest {
    CallRequest {
        number,
        provider: ModelProvider::Anthropic,
        model: "private-model".to_owned(),
        bounds: CallBounds {
            input: Some(40),
            output: Some(60),
            answers: 1,
        },
        is_meterable: true,
    }
}

/// The totals of calls that each used 10 tokens.
fn spend(calls: u64) -> ModelSpend {
    ModelSpend {
        calls,
        input_tokens: calls * 10,
        ..ModelSpend::default()
    }
}

fn record(identity: &MeterIdentity, number: u64, started: u64) -> ModelCall {
    ModelCall {
        id: CallId {
            meter: identity.meter,
            number,
        },
        namespace: identity.namespace.clone(),
        work: identity.work,
        run: identity.run.clone(),
        started: TimeMs(started),
        provider: ModelProvider::Gemini,
        server: "llm:80".to_owned(),
        operation: ModelOperation::Chat,
        model: "private-model".to_owned(),
        response_model: None,
        status: Some(200),
        is_stream: false,
        metering: CallMetering::Reported,
        tokens: TokenCounts::default(),
        cost: None,
        latency_us: 1,
        first_token_us: None,
        message: None,
        context: CallContext::default(),
        bodies: None,
    }
}

fn finished(call: ModelCall) -> JournalEntry {
    let spent = spend(call.id.number);
    JournalEntry::Finished(Box::new(call), spent)
}

fn segment_path(data: &Path, identity: &MeterIdentity, number: u64) -> PathBuf {
    let dir = journal_dir(data, &identity.namespace, identity.work);
    dir.join(format!("{}.{number}.jsonl", identity.meter))
}

/// Writes a segment whose last write was at `written`, in Unix milliseconds.
fn write_segment(
    data: &Path,
    (identity, number): (&MeterIdentity, u64),
    written: u64,
    entries: &[JournalEntry],
) -> File {
    let path = segment_path(data, identity, number);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    let mut file = File::create(path).unwrap();
    let header = JournalEntry::Header {
        identity: identity.clone(),
        spent: ModelSpend::default(),
        sent: Vec::new(),
    };
    for entry in [&header].into_iter().chain(entries) {
        writeln!(file, "{}", serde_json::to_string(entry).unwrap()).unwrap();
    }
    let written = SystemTime::UNIX_EPOCH + Duration::from_millis(written);
    file.set_modified(written).unwrap();
    file
}
