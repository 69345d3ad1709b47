//! Tests compatibility with versions 3 and 9.

use std::sync::Arc;

use prism_protocol::{ToControl, ToWorker};
use prism_transport::{PROTOCOL_VERSIONS, SessionMessage};
use prism_types::{MilliGpu, Millis, RunNote, RunNotes, TimeMs};

use super::golden::{self, assert_layout};
use super::samples::*;

#[test]
fn version_9_keeps_its_released_bytes() {
    for (message, bytes) in golden::to_control() {
        assert_layout(9, message, &bytes);
    }
    for (message, bytes) in golden::to_worker() {
        assert_layout(9, message, &bytes);
    }
}

#[test]
fn version_3_keeps_its_released_bytes() {
    for (message, bytes) in golden::to_control().into_iter().take(10) {
        assert_layout(3, message, &bytes);
    }
    let bytes = [&[1, 7][..], JOB_SPEC_BYTES, b"\x01\x01h\x01z"].concat();
    assert_layout(3, job_message(job_spec()), &bytes);
    let start = ToWorker::SandboxStart(vec![(SANDBOX, Arc::new(sandbox_spec()))]);
    assert_layout(3, start, &[&[7, 1, 8][..], SANDBOX_SPEC_BYTES].concat());
}

#[test]
fn version_3_neither_sends_nor_accepts_later_messages() {
    for (message, bytes) in golden::to_control().split_off(10) {
        assert_eq!(message.encode(3), None);
        assert_eq!(ToControl::decode(3, &bytes), None);
    }
    for (message, bytes) in golden::to_worker().split_off(13) {
        assert_eq!(message.encode(3), None);
        assert_eq!(ToWorker::decode(3, &bytes), None);
    }
}

#[test]
fn version_3_removes_a_halted_sandbox() {
    let halt = ToWorker::SandboxHalt(vec![SANDBOX]);
    assert_eq!(halt.encode(3), Some(vec![8, 1, 8]));
}

#[test]
fn version_3_omits_optional_job_fields() {
    let mut spec = job_spec();
    spec.grace = Some(Millis(30_000));
    spec.file_times = vec![TimeMs(1)];
    let bytes = job_message(spec).encode(3).unwrap();
    assert_eq!(ToWorker::decode(3, &bytes), Some(job_message(job_spec())));
}

#[test]
fn version_3_cannot_send_a_job_that_needs_staging() {
    let mut spec = job_spec();
    spec.resources.gpu = MilliGpu::ONE;
    assert_eq!(job_message(spec).encode(3), None);
}

#[test]
fn offers_arrive_in_every_version() {
    let mut hello = hello();
    hello.offers.gpus = MilliGpu::ONE;
    let message = ToControl::Hello(Box::new(hello));
    for version in PROTOCOL_VERSIONS {
        let bytes = message.clone().encode(version).unwrap();
        assert_eq!(ToControl::decode(version, &bytes).as_ref(), Some(&message));
    }
}

#[test]
fn notes_are_inferred_only_before_version_10() {
    for (version, notes) in [
        (9, RunNotes::from(RunNote::ProcessLimit)),
        (10, RunNotes::NONE),
    ] {
        let mut report = report();
        report.detail = "the limit of 8 processes and threads was hit".into();
        let sent = ToControl::Finished(vec![outcome(report.clone())]);
        let received = ToControl::decode(version, &sent.encode(version).unwrap());
        report.notes = notes;
        assert_eq!(received, Some(ToControl::Finished(vec![outcome(report)])));
    }
}
