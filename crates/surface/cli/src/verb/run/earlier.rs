//! What a run without a server takes from earlier ones, of which each has a directory of its own: the results of a sweep whose file has
//! more in it now, and the end and the best of what it runs `after`.

use std::collections::BTreeMap;

use prism_spec::{ANYHOW, BeamRow, JobSpec, Keep};
use prism_types::{JobState, Reason};
use serde_json::Value;

use super::home::Home;
use crate::exit::Failure;
use crate::output::{Out, written};

/// The words after `prismctl run` and the spec of the sweep that ran there.
const SWEEP: &str = "sweep.json";

/// So many of the last sweeps of its name a file may extend.
pub(super) const TRIED: u32 = 50;

impl Home {
    /// Keeps which sweep runs here. Without it a file with more in it is another run.
    pub fn note_sweep(&self, words: &str, spec: &JobSpec) {
        if spec.sweep().is_some()
            && let Ok(text) = serde_json::to_vec(&(words, spec))
        {
            let _ = std::fs::write(self.dir.join(SWEEP), text);
        }
    }

    /// What was kept so.
    pub fn sweep(&self) -> Option<(String, JobSpec)> {
        serde_json::from_slice(&std::fs::read(self.dir.join(SWEEP)).ok()?).ok()
    }

    /// Takes over the directory of the last sweep of its name that this one extends.
    ///
    /// # Errors
    /// When that one still runs, so that its beams would be computed twice.
    pub fn inherit(&self, spec: &JobSpec, out: &Out) -> Result<(), Failure> {
        let name = &spec.name;
        if self.data().exists() {
            return Ok(());
        }
        let earlier = Self::all_of_job(name.as_str());
        if spec.sweep().is_none() {
            let view = earlier
                .first()
                .filter(|last| !last.is_locked())
                .and_then(Self::view);
            if view.is_some_and(|v| {
                v["status"] == JobState::PartiallyCompleted.as_str()
                    && v["counts"]["total"] == spec.task_count()
            }) {
                out.note("this differs from the last run of its name, so what completed there runs again too");
            }
            return Ok(());
        }
        let mut refused = Vec::new();
        let extends = |home: &&Self| {
            let old = home
                .sweep()
                .filter(|(_, old)| old.namespace == spec.namespace);
            old.is_some_and(|(_, old)| {
                old.extended(spec, Keep::OnlyItsOwn)
                    .map_err(|why| refused.push(why))
                    .is_ok()
            })
        };
        let Some(last) = earlier.iter().take(TRIED as usize).find(extends) else {
            if let Some(why) = refused.first() {
                out.note(&format!("starting anew beside the earlier {name}: {why}"));
            }
            return Ok(());
        };
        let lock = last.try_lock()?;
        if lock.is_none() || prism_node::still_runs(&last.data()) {
            let text =
                format!("{name} still runs here with a part of these points; nothing was started");
            let next = format!(
                "add the others: prismctl sweep extend {name} FILE; or start anew with --new"
            );
            return Err(Failure::failed(prism_types::Fault::DataInUse, text).next(next));
        }
        // What is there has no data.
        let _ = std::fs::remove_dir_all(&self.dir);
        std::fs::rename(&last.dir, &self.dir).map_err(|e| self.fail("take over", &e))
    }
}

/// Settles `after` by what ran here before, and puts the best of those in.
///
/// # Errors
/// When one of them did not complete, or lacks what is wanted of it.
pub fn settle_after(spec: &mut JobSpec) -> Result<(), Failure> {
    let (wanted, mut values) = (spec.best_refs(), BTreeMap::new());
    let after = std::mem::take(&mut spec.after);
    for text in &after {
        let name = text.trim_start_matches(ANYHOW);
        let Some((view, home)) =
            Home::of_job(name).and_then(|home| Some((home.view_of(name)?, home)))
        else {
            // The node refuses it.
            spec.after.push(text.clone());
            continue;
        };
        let state = view["status"].as_str().unwrap_or_default();
        if view["finished"].is_null() || name == text && state != JobState::Completed.as_str() {
            let why = format!("it is to run after {name}, which is {state}; nothing was started");
            let next = format!(
                "run that to its end first; with `after: [{ANYHOW}{name}]` it only has to be over"
            );
            return Err(Failure::invalid(why)
                .because(Reason::DependencyFailed, "")
                .next(next));
        }
        let (best, sweep) = (row(&view["best"]), home.sweep().map(|(_, sweep)| sweep));
        let checkpoint = || {
            sweep
                .as_ref()?
                .checkpoint(view["id"].as_str()?.parse().ok()?, best.as_ref()?.index)
        };
        for of in wanted.iter().filter(|of| view["name"] == of.sweep) {
            let hint = |why| {
                sweep
                    .as_ref()
                    .and_then(|sweep| of.check(sweep).err())
                    .unwrap_or(why)
            };
            let value = of.value(best.as_ref(), checkpoint()).map_err(hint);
            values.insert(of.clone(), value.map_err(Failure::invalid)?);
        }
    }
    let mut left = wanted
        .iter()
        .filter(|of| !values.contains_key(of) && spec.after.is_empty());
    if let Some(of) = left.find(|of| !after.is_empty() || Home::of_job(&of.sweep).is_some()) {
        return Err(Failure::invalid(format!(
            "{of} needs `after: [{}]`",
            of.sweep
        )));
    }
    if !values.is_empty() {
        spec.fill_best(&values);
    }
    Ok(())
}

fn row(best: &Value) -> Option<BeamRow> {
    Some(BeamRow {
        index: best["index"].as_u64()?.try_into().ok()?,
        runner: best["runner"].as_str()?.to_owned(),
        point: written::json(&best["point"]),
        result: Some(written::json(&best["result"]).into()),
        ..BeamRow::default()
    })
}
