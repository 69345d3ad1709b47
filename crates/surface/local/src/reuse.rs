//! Lets a local run reuse an earlier run's directory when its file only adds points or changes limits.

use prism_spec::{ExtendPolicy, JobSpec, SpecChange, Submission};
use prism_types::JobState;

use crate::LocalError;
use crate::RunObserver;
use crate::directory::RunDir;

/// The words after `prismctl run` and the spec of the sweep that ran there.
const SWEEP: &str = "sweep.json";

/// So many of the last sweeps of its name a file may extend.
pub const TRIED: u32 = 50;

impl RunDir {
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

    /// Takes over the directory of the last sweep of its name that this one extends, or of a job with other limits. Answers where to run.
    ///
    /// # Errors
    /// When that one still runs, so that its beams would be computed twice.
    pub fn inherit(self, file: &Submission, out: &impl RunObserver) -> Result<Self, LocalError> {
        let spec = &file.spec;
        let name = &spec.name;
        let has_completed = || {
            let view = self
                .view()
                .filter(|_| !self.is_unfinished() && !self.is_running());
            view.is_some_and(|view| view["status"] == JobState::Completed.as_str())
        };
        let is_new = !self.data().exists();
        if !is_new && (spec.sweep().is_some() || !has_completed()) {
            return Ok(self);
        }
        let earlier = Self::all_of_job(name.as_str());
        if spec.sweep().is_none() {
            let view = earlier
                .first()
                .filter(|last| !last.is_locked())
                .and_then(Self::view);
            let work = crate::limits::work_digest(file);
            let same = earlier.iter().take(TRIED as usize).find_map(|home| {
                let run: prism_api::JobView = crate::directory::typed(&home.view()?).ok()?;
                (run.labels.get(crate::labels::WORK_LABEL)? == work.as_ref()?)
                    .then_some((home, run))
            });
            if let Some((last, run)) = same
                && crate::limits::is_partial(&run)
                && let Some(_lock) = last.try_lock()?
                && !prism_daemon::still_runs(&last.data())
            {
                return self.take_over(last);
            }
            // A list from which the bad lines were taken, or that has grown.
            let is_alike = |total: u64| total.abs_diff(u64::from(spec.task_count())) <= total / 2;
            if is_new
                && view.is_some_and(|v| {
                    v["status"] != JobState::Completed.as_str()
                        && v["counts"]["completed"].as_u64() > Some(0)
                        && v["counts"]["total"].as_u64().is_some_and(is_alike)
                })
            {
                out.note("this job differs from the last run with its name, so previously completed tasks run again too");
            }
            return Ok(self);
        }
        self.inherit_sweep(file, &earlier, out)
    }

    fn inherit_sweep(
        self,
        file: &Submission,
        earlier: &[Self],
        out: &impl RunObserver,
    ) -> Result<Self, LocalError> {
        let (spec, name) = (&file.spec, &file.spec.name);
        let mut refused = Vec::new();
        let extends = |home: &&Self| {
            let old = home
                .sweep()
                .filter(|(_, old)| old.namespace == spec.namespace);
            old.is_some_and(|(_, mut old)| {
                // The file's environments are no volumes yet.
                old.volumes
                    .retain(|volume| !file.local.environments.contains(&volume.at));
                old.extended(spec, ExtendPolicy::OnlyItsOwn)
                    .map_err(|why| refused.push(why))
                    .is_ok()
            })
        };
        let Some(last) = earlier.iter().take(TRIED as usize).find(extends) else {
            if let Some(why) = refused.first() {
                out.note(&format!(
                    "starting a new run, separate from the earlier {name}: {why}"
                ));
                out.sweep_not_reused(file, why.change == SpecChange::Project);
            }
            return Ok(self);
        };
        let lock = last.try_lock()?;
        if lock.is_none() || prism_daemon::still_runs(&last.data()) {
            let text = format!(
                "{name} is still running locally with some of these points; nothing was started"
            );
            let next = format!(
                "add the others: prismctl sweep extend {name} FILE; or start a new run with --new"
            );
            return Err(LocalError::failed(prism_types::Fault::DataInUse, text).next(next));
        }
        self.take_over(last)
    }

    fn take_over(self, last: &Self) -> Result<Self, LocalError> {
        let own = match self.data().exists() {
            true => self.spare(),
            false => self,
        };
        // What is there has no data.
        let _ = std::fs::remove_dir_all(&own.dir);
        std::fs::rename(&last.dir, &own.dir).map_err(|e| own.fail("take over", &e))?;
        Ok(own)
    }
}
