//! Follows a run with one line for each stage: redrawn on a terminal, and otherwise logged when it changes.

use std::collections::BTreeMap;
use std::time::Duration;

use prism_api::{PipelineView, StageView, routes};
use prism_types::{Millis, Reason, StageState, TimeMs};
use serde_json::Value;

use super::show;
use crate::exit::{Exit, Failure};
use crate::output::live::LiveProgress;
use crate::output::{CliOutput, Column, Table, columns};
use crate::server::{Server, now, typed};
use crate::verb::job::{StallExplainer, outcome_unknown};

/// Minimum interval between the logged lines of a stage that stays in its state.
const LOG_INTERVAL: Millis = Millis(5_000);
/// A display that is taller than the terminal cannot be redrawn.
const ROWS_MAX: usize = 20;

/// Waits until the run has finished, for at most `pause`. Returns its latest view.
async fn next_view(run: &PipelineView, pause: Duration, server: &Server) -> Result<Value, Failure> {
    let timer = tokio::time::sleep(pause);
    let request = routes::PipelineGet.at(run.id.to_string()).waiting(pause);
    let request = request.query("namespace", &run.namespace);
    let (run, response) = server.fetch(request).await.map_err(|e| match e.reason() {
        // With exit code 1, a script would assume that the run failed.
        Some(Reason::Unauthenticated) => e.with_exit(Exit::Unreachable).append("the run continues"),
        _ => outcome_unknown(e),
    })?;
    if !run.status.is_final() {
        timer.await;
    }
    Ok(response)
}

/// Waits until the run has finished, without any output. Returns its final view.
///
/// # Errors
/// Fails if the server stays unreachable, or the run was removed.
pub async fn until_final(mut response: Value, server: &Server) -> Result<Value, Failure> {
    loop {
        let run: PipelineView = typed(&response)?;
        if run.status.is_final() {
            return Ok(response);
        }
        response = next_view(&run, Duration::from_secs(1), server).await?;
    }
}

/// Like [`until_final`], and shows the progress of the stages.
pub async fn follow(
    mut response: Value,
    server: &Server,
    out: &CliOutput,
) -> Result<Value, Failure> {
    let pause = Duration::from_millis(if server.is_embedded { 150 } else { 500 });
    let (mut live, mut log) = (LiveProgress::new(out.live), StageLog::default());
    let mut explainers = BTreeMap::<_, StallExplainer>::new();
    loop {
        let mut run: PipelineView = typed(&response)?;
        for stage in &mut run.stages {
            if let (StageState::Running, Some(job), Some(counts)) =
                (stage.status, stage.job, &stage.counts)
            {
                let is_stalled = counts.running + counts.assigned == 0;
                let (explainer, id) = (explainers.entry(job).or_default(), job.to_string());
                let why = explainer.explain(is_stalled, &id, server).await;
                stage.message = why.or(stage.message.take());
            }
        }
        match out.live {
            true => live.show_lines(&terminal_lines(&run.stages, now(), columns())),
            false => {
                let lines = log.changed_lines(&run.stages, now());
                lines.iter().for_each(|line| out.note(line));
            }
        }
        if run.status.is_final() {
            return Ok(response);
        }
        response = next_view(&run, pause, server).await?;
    }
}

fn terminal_lines(stages: &[StageView], now: TimeMs, columns: usize) -> Vec<String> {
    let mut shown = Vec::from_iter(stages.iter().enumerate());
    shown.sort_by_key(|(_, stage)| match stage.status {
        StageState::Running => 0,
        StageState::Failed => 1,
        StageState::Waiting => 2,
        _ => 3,
    });
    shown.truncate(ROWS_MAX);
    shown.sort_by_key(|(position, _)| *position);
    let mut table = Table::new([
        ("stage", Column::Cut),
        ("status", Column::Whole),
        ("tasks", Column::IfUsed),
        ("time", Column::IfUsedRight),
        ("why", Column::Words),
    ]);
    for (_, stage) in shown {
        table.row([
            stage.name.clone(),
            stage.status.to_string(),
            show::tasks(stage),
            show::time(stage, now),
            show::why(stage),
        ]);
    }
    let text = table.render(Some(columns.saturating_sub(1)), |_| None);
    let more = (stages.len() > ROWS_MAX).then(|| format!("and {} more", stages.len() - ROWS_MAX));
    text.lines().map(str::to_owned).chain(more).collect()
}

/// The last logged line of each stage.
#[derive(Default)]
struct StageLog(BTreeMap<String, LoggedLine>);

struct LoggedLine {
    status: StageState,
    /// The line's content without its time, which always changes.
    content: (String, String),
    at: TimeMs,
}

impl StageLog {
    fn changed_lines(&mut self, stages: &[StageView], now: TimeMs) -> Vec<String> {
        let mut lines = Vec::new();
        for stage in stages {
            let (status, content) = (stage.status, (show::tasks(stage), show::why(stage)));
            let is_due = match self.0.get(&stage.name) {
                None => status != StageState::Waiting || stage.message.is_some(),
                Some(last) if last.status != status => true,
                Some(last) => last.content != content && now.since(last.at) >= LOG_INTERVAL,
            };
            if is_due {
                let (state, time) = (status.to_string(), show::time(stage, now));
                let mut line = format!("{}: {state}", stage.name);
                for part in [&content.0, &time, &content.1] {
                    if !part.is_empty() && !part.eq_ignore_ascii_case(&state) {
                        line += &format!("; {part}");
                    }
                }
                lines.push(line);
                let logged = LoggedLine {
                    status,
                    content,
                    at: now,
                };
                self.0.insert(stage.name.clone(), logged);
            }
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{NOW, counts, half_done};
    use super::*;

    #[test]
    fn the_log_has_a_line_for_each_stage_that_has_started() {
        assert_eq!(
            StageLog::default().changed_lines(&half_done().stages, NOW),
            [
                "prepare: CACHED; 1/1; unchanged",
                "train: RUNNING; 12/24, 2 running, 8 cached; 4.2s; fit.py changed"
            ]
        );
    }

    #[test]
    fn a_new_state_is_logged_at_once_and_new_counts_after_a_pause() {
        let (mut log, mut stages) = (StageLog::default(), half_done().stages);
        log.changed_lines(&stages, NOW);
        stages[1].counts = Some(counts(13, 2, 0, 24));
        assert_eq!(log.changed_lines(&stages, NOW).len(), 0);
        let later = TimeMs(NOW.0 + LOG_INTERVAL.0);
        assert_eq!(log.changed_lines(&stages, later).len(), 1);
        stages[1].status = StageState::Failed;
        assert_eq!(log.changed_lines(&stages, later).len(), 1);
    }

    #[test]
    fn a_long_pipeline_fits_the_terminal_and_shows_its_running_stage() {
        let three = half_done().stages;
        let mut stages = vec![three[0].clone(); 99];
        stages.push(three[1].clone());
        let lines = terminal_lines(&stages, NOW, 80);
        assert_eq!(lines.len(), ROWS_MAX + 2);
        assert!(lines[ROWS_MAX].starts_with("train"), "{lines:?}");
        assert!(lines.iter().all(|line| line.chars().count() < 80));
    }
}
