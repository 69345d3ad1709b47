//! Tests how a task's model calls show in its outcome.

use prism_meter_hub::RunUsage;
use prism_protocol::TaskOutcome;
use prism_types::model::{ModelSpend, NanoUsd};
use prism_types::{ExitStatus, JobId, LateFailure, RunNote, RunReport, StopCause, TaskRef, TimeMs};
use prism_worker::internals::{ExpectedMetrics, add_model_usage};

fn usage(unpriced: u64) -> RunUsage {
    RunUsage {
        spent: ModelSpend {
            calls: 2,
            input_tokens: 30,
            output_tokens: 12,
            cost: NanoUsd(2_500),
            unpriced,
            unmetered: 0,
        },
        refusal: Some("the budget\nis spent".to_owned()),
        shortfall: None,
    }
}

fn beam() -> ExpectedMetrics {
    ExpectedMetrics {
        objective: Some("model_usd".to_owned()),
        has_model_apis: true,
        ..ExpectedMetrics::default()
    }
}

fn exited(code: i32, result: Option<&str>) -> TaskOutcome {
    TaskOutcome {
        task: TaskRef {
            job: JobId::default(),
            index: 0,
            attempt: 1,
        },
        report: RunReport {
            exit: ExitStatus::Code(code),
            cause: StopCause::None,
            ..RunReport::not_started(TimeMs(0), "")
        },
        result: result.map(str::to_owned),
        tail: String::new(),
        digests: None,
    }
}

#[test]
fn a_beams_result_gains_the_metered_totals() {
    for (printed, kept) in [
        (None, ""),
        (Some("{ }"), ""),
        (Some(r#"{"v":3.10,"a":{}}"#), r#""v":3.10,"a":{},"#),
        (Some(r#"{"model_usd":0,"v":1}"#), r#""v":1,"#),
    ] {
        let mut outcome = exited(0, printed);
        add_model_usage(&mut outcome, Ok(usage(0)), &beam());
        let expected = format!(r#"{{{kept}"model_usd":0.0000025,"model_tokens":42}}"#);
        assert_eq!(outcome.result, Some(expected));
        assert_eq!(outcome.report.detail, "");
    }
}

#[test]
fn a_beam_with_an_unpriced_call_has_no_cost() {
    let mut outcome = exited(0, Some(r#"{"model_usd":0}"#));
    add_model_usage(&mut outcome, Ok(usage(1)), &beam());
    assert_eq!(outcome.result.unwrap(), r#"{"model_tokens":42}"#);
    assert!(outcome.report.detail.contains("no price"));
}

#[test]
fn a_beam_that_lacks_answers_fails_without_totals() {
    let (mut outcome, mut usage) = (exited(0, Some(r#"{"model_usd":0,"v":1}"#)), usage(0));
    usage.shortfall = Some("the budget is spent".to_owned());
    add_model_usage(&mut outcome, Ok(usage), &beam());
    assert_eq!(outcome.result.unwrap(), r#"{"v":1}"#);
    assert_eq!(outcome.report.late_failure(), Some(LateFailure::Unusable));
    assert_eq!(outcome.report.program_exit(), ExitStatus::Code(0));
    assert!(outcome.report.detail.ends_with("the budget is spent"));
}

#[test]
fn an_interrupted_beam_does_not_gain_a_result() {
    let mut outcome = exited(0, None);
    outcome.report.cause = StopCause::Lost;
    add_model_usage(&mut outcome, Ok(usage(0)), &beam());
    assert_eq!(outcome.result, None);
}

#[test]
fn a_failed_task_names_the_refusal() {
    let mut outcome = exited(1, None);
    add_model_usage(&mut outcome, Ok(usage(0)), &ExpectedMetrics::default());
    assert!(outcome.report.notes.has(RunNote::ModelCallRefused));
    assert!(outcome.report.detail.ends_with("the budget is spent"));
    assert_eq!(outcome.result, None);
}

#[test]
fn a_metered_objective_must_be_printed_only_for_early_stopping() {
    let printed = beam().printed();
    assert_eq!((printed.objective, printed.rule), (None, None));
    let first_rung = Some(3);
    let printed = ExpectedMetrics {
        first_rung,
        ..beam()
    }
    .printed();
    assert_eq!(printed.rule.as_deref(), Some("model_usd"));
}
