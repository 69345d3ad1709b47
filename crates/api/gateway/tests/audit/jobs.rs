//! Audit scenarios for jobs, sweeps, schedules and model limits.

use prism_api::Op;
use prism_gateway_kit::config;

use super::auditor::{Auditor, id_of};

pub async fn jobs_and_sweeps() -> Vec<Op> {
    let a = Auditor::without_node(config()).await;
    let job = r#"{"job": "j", "command": ["x"]}"#;
    a.check(Op::JobSubmit, "", job).await;
    assert_eq!(a.events().await[0]["namespace"], "default");
    a.check(Op::JobUpdate, "j?priority=1", "").await;
    a.check(Op::JobPause, "j", "").await;
    a.check(Op::JobResume, "j", "").await;
    a.check(Op::JobCancel, "j", "").await;
    a.check(Op::JobRetry, "j", "").await;
    a.check(Op::JobCancel, "j", "").await;
    a.check(Op::JobRemove, "j", "").await;
    let sweep = r#"{"sweep": "s", "command": ["x"], "space": {"x": [1]}}"#;
    a.check(Op::SweepSubmit, "", sweep).await;
    a.check(Op::SweepUpdate, "s?concurrency=1", "").await;
    a.check(Op::SweepPause, "s", "").await;
    a.check(Op::SweepResume, "s", "").await;
    a.check(Op::SweepCancel, "s", "").await;
    a.check(Op::SweepRemove, "s", "").await;
    a.check(Op::SweepSubmit, "", sweep).await;
    a.check(Op::SweepExtend, "s", &sweep.replace("[1]", "[1, 2]"))
        .await;
    a.check(Op::SweepFinish, "s", "").await;
    a.finish().await
}

pub async fn model_limits() -> Vec<Op> {
    let a = Auditor::without_node(config()).await;
    let job = r#"{"job": "j", "command": ["x"]}"#;
    let id = id_of(a.check(Op::JobSubmit, "", job).await);
    a.check(Op::ModelBudgetSet, &id, r#"{"usd": 1}"#).await;
    let price = r#"{"model": "m", "input": 1, "output": 2}"#;
    a.check(Op::ModelPriceSet, "", price).await;
    a.check(Op::ModelPriceRemove, "?model=m", "").await;
    a.finish().await
}

pub async fn pipelines() -> Vec<Op> {
    let a = Auditor::without_node(config()).await;
    let pipeline = r#"{"pipeline": "p", "stages": [{"job": "j", "command": ["x"]}]}"#;
    a.check(Op::PipelineSubmit, "", pipeline).await;
    a.check(Op::PipelineCancel, "p", "").await;
    a.get("pipelines/p?wait=60s").await;
    a.check(Op::PipelineRemove, "p", "").await;
    a.finish().await
}

pub async fn schedules() -> Vec<Op> {
    let a = Auditor::start().await;
    let job = r#"{"job": "j", "command": ["x"], "schedule": {"cron": "0 0 29 2 *"}}"#;
    a.check(Op::ScheduleApply, "j", job).await;
    a.check(Op::SchedulePause, "j", "").await;
    a.check(Op::ScheduleResume, "j", "").await;
    a.check(Op::ScheduleRun, "j", "").await;
    a.check(Op::ScheduleRemove, "j", "").await;
    a.finish().await
}
