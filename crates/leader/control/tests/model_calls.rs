//! Tests a running leader's answers to a node's requests about model calls.

use std::sync::Arc;

use prism_control::Control;
use prism_protocol::{DataAnswer, DataRequest};
use prism_store_kit::FakeStore;
use prism_telemetry::{catalog, global};
use prism_types::Id;
use prism_types::model::*;
use tokio_util::sync::CancellationToken;

use crate::fake_worker::{FakeWorker, hello};
use crate::workloads::{WEB, apply, lead, spec, until};

async fn connect(control: &Control) -> FakeWorker {
    let mut hello = hello(1);
    hello.facts.data_format = 5;
    FakeWorker::connect(control, hello).await
}

/// Starts a workload that may use 100 tokens, and returns its meter after a call of `tokens`.
async fn start(control: &Control, tokens: u64) -> (FakeWorker, MeterSnapshot) {
    let mut worker = connect(control).await;
    let mut spec = spec("web", "kind: process");
    let attached = &mut Arc::make_mut(&mut spec.instance).attached;
    attached.model_apis.push(ModelApi {
        provider: ModelProvider::OpenAi,
        url: Some("https://models.test/v1".to_owned()),
        keep_bodies: false,
    });
    attached.model_budget.tokens = Some(100);
    apply(control, WEB, spec).await;
    let meter = MeterSnapshot {
        meter: Id(7),
        owner: worker.next_order().await.id.0,
        spent: ModelSpend {
            calls: 1,
            input_tokens: tokens,
            cost: NanoUsd(1_500_000),
            ..ModelSpend::default()
        },
        last_call: 1,
        open: Vec::new(),
        is_final: false,
    };
    (worker, meter)
}

async fn report(worker: &mut FakeWorker, meter: &MeterSnapshot) -> UsageReceipt {
    let request = DataRequest::ModelUsage(vec![meter.clone()]);
    match worker.request(request).await {
        Ok(DataAnswer::ModelUsage(receipt)) => *receipt,
        other => panic!("{other:?}"),
    }
}

async fn ask(worker: &mut FakeWorker, meter: &MeterSnapshot) -> Admission {
    let mut snapshot = meter.clone();
    snapshot.last_call = 2;
    snapshot.open.push(OpenCall {
        number: 2,
        reserved: Reservation::default(),
        is_admitted: false,
    });
    let request = DataRequest::ModelCall(Box::new(AdmissionRequest {
        snapshot,
        number: 2,
        model: "m".to_owned(),
        is_meterable: true,
    }));
    match worker.request(request).await {
        Ok(DataAnswer::ModelCall(admission)) => admission,
        other => panic!("{other:?}"),
    }
}

async fn committed_tokens(control: &Control) -> u64 {
    control.read(|s| s.model_spend(WEB.0).tokens()).await
}

#[tokio::test]
async fn a_final_meter_is_committed_before_its_receipt() {
    let control = lead(Arc::default(), CancellationToken::new()).await;
    let (mut worker, mut meter) = start(&control, 60).await;
    meter.is_final = true;
    for _ in 0..2 {
        let receipt = report(&mut worker, &meter).await;
        assert_eq!(receipt.recorded, [meter.meter]);
        assert!(receipt.terms[&meter.owner].is_limited);
        assert_eq!(committed_tokens(&control).await, 60);
    }
    let metrics = global().render(catalog::SERVER_GROUPS);
    assert!(metrics.contains("prism_model_cost_usd_total{namespace=\"default\"} 0.00"));
}

#[tokio::test]
async fn committed_growth_counts_once_against_a_limit() {
    let control = lead(Arc::default(), CancellationToken::new()).await;
    let (mut worker, meter) = start(&control, 60).await;
    report(&mut worker, &meter).await;
    control.commit_model_usage().await;
    assert_eq!(committed_tokens(&control).await, 60);
    assert_eq!(ask(&mut worker, &meter).await, Admission::Granted);
}

#[tokio::test]
async fn a_leader_that_stops_commits_what_it_has_heard() {
    let (store, shutdown) = (Arc::<FakeStore>::default(), CancellationToken::new());
    let control = lead(store.clone(), shutdown.clone()).await;
    let (mut worker, meter) = start(&control, 100).await;
    report(&mut worker, &meter).await;
    shutdown.cancel();
    until(&control, |s| s.model_spend(WEB.0).tokens() == 100).await;

    let next = lead(store, CancellationToken::new()).await;
    let mut worker = connect(&next).await;
    let mut answer = ask(&mut worker, &meter).await;
    while let Admission::Later(delay, refusal) = answer {
        assert_eq!(refusal.cause, RefusalCause::Unavailable);
        tokio::time::sleep(std::time::Duration::from_millis(delay.0)).await;
        answer = ask(&mut worker, &meter).await;
    }
    assert!(matches!(answer, Admission::Refused(it) if it.cause == RefusalCause::BudgetSpent));
}
