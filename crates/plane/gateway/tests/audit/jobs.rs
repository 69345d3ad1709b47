//! Audit scenarios for jobs, sweeps and schedules.

use prism_api::Op;

use super::auditor::Auditor;
use crate::harness::config;

pub async fn jobs_and_sweeps() -> Vec<Op> {
    let a = Auditor::without_node(config()).await;
    let job = r#"{"job": "j", "command": ["x"]}"#;
    a.audited(Op::JobSubmit, "", job).await;
    assert_eq!(a.events().await[0]["namespace"], "default");
    a.audited(Op::JobPause, "j", "").await;
    a.audited(Op::JobResume, "j", "").await;
    a.audited(Op::JobCancel, "j", "").await;
    a.audited(Op::JobRetry, "j", "").await;
    a.audited(Op::JobCancel, "j", "").await;
    a.audited(Op::JobRemove, "j", "").await;
    let sweep = r#"{"sweep": "s", "command": ["x"], "space": {"x": [1]}}"#;
    a.audited(Op::SweepSubmit, "", sweep).await;
    a.audited(Op::SweepPause, "s", "").await;
    a.audited(Op::SweepResume, "s", "").await;
    a.audited(Op::SweepCancel, "s", "").await;
    a.audited(Op::SweepRemove, "s", "").await;
    a.audited(Op::SweepSubmit, "", sweep).await;
    a.audited(Op::SweepExtend, "s", &sweep.replace("[1]", "[1, 2]"))
        .await;
    a.audited(Op::SweepFinish, "s", "").await;
    a.finish().await
}

pub async fn schedules() -> Vec<Op> {
    let a = Auditor::start().await;
    let job = r#"{"job": "j", "command": ["x"], "schedule": {"cron": "0 0 29 2 *"}}"#;
    a.audited(Op::ScheduleApply, "j", job).await;
    a.audited(Op::SchedulePause, "j", "").await;
    a.audited(Op::ScheduleResume, "j", "").await;
    a.audited(Op::ScheduleRun, "j", "").await;
    a.audited(Op::ScheduleRemove, "j", "").await;
    a.finish().await
}
