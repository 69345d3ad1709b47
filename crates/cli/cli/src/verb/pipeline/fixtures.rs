//! Runs for the tests of this module.

use prism_api::{Described, PipelineView, StageView, TaskCounts};
use prism_types::{JobState, StageState, TimeMs};

pub(super) const NOW: TimeMs = TimeMs(5_200);

pub(super) fn counts(completed: u64, running: u64, failed: u64, total: u64) -> TaskCounts {
    TaskCounts {
        total,
        queued: total - completed - running - failed,
        assigned: 0,
        running,
        completed,
        failed,
        retrying: 0,
        cancelled: 0,
    }
}

fn stage(name: &str, status: StageState, reason: Option<&str>) -> StageView {
    StageView {
        name: name.to_owned(),
        needs: Vec::new(),
        status,
        job: None,
        reason: reason.map(str::to_owned),
        message: None,
        counts: None,
        cached_tasks: 0,
        started: None,
        finished: None,
        ..StageView::sample()
    }
}

/// A run with a cached, a running and a waiting stage.
pub(super) fn half_done() -> PipelineView {
    let stages = vec![
        StageView {
            counts: Some(counts(1, 0, 0, 1)),
            cached_tasks: 1,
            ..stage("prepare", StageState::Cached, Some("unchanged"))
        },
        StageView {
            needs: vec!["prepare".to_owned()],
            counts: Some(counts(12, 2, 0, 24)),
            cached_tasks: 8,
            started: Some(TimeMs(1_000)),
            ..stage("train", StageState::Running, Some("fit.py changed"))
        },
        StageView {
            needs: vec!["train".to_owned()],
            ..stage("evaluate", StageState::Waiting, None)
        },
    ];
    PipelineView {
        status: JobState::Running,
        stages,
        ..PipelineView::sample()
    }
}
