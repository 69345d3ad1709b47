//! Finds the work that needs built images.

use std::collections::BTreeSet;

use prism_spec::{ImageRef, InstanceSpec};
use prism_types::{Name, TimeMs};

use crate::{ImageRecord, State};

type ImageKey<'a> = (&'a Name, &'a str);

fn key<'a>(namespace: &'a Name, image: &'a ImageRef) -> Option<ImageKey<'a>> {
    Some((namespace, image.digest()?))
}

fn instance_key(spec: &InstanceSpec) -> Option<ImageKey<'_>> {
    key(
        &spec.namespace,
        spec.resolved.image.as_ref().unwrap_or(spec.image()),
    )
}

impl State {
    /// The images without a name that no record needs. Snapshots may still need them. Finished
    /// jobs count, because they can be retried or extended.
    pub fn expired_images(&self, now: TimeMs) -> Vec<&ImageRecord> {
        let mut expired = Vec::from_iter(
            self.built_images()
                .filter(|it| it.names.is_empty() && it.kept_until <= now),
        );
        if expired.is_empty() {
            return expired;
        }
        let jobs = self
            .resident_jobs()
            .map(|job| &**job.spec())
            .chain(self.deferred_specs().map(|(_, _, spec)| spec));
        let mut used = BTreeSet::from_iter(jobs.filter_map(|it| key(&it.namespace, &it.image)));
        used.extend(
            self.retained_revisions()
                .filter_map(|(_, it)| instance_key(&it.spec)),
        );
        used.extend(self.agent_specs().filter_map(instance_key));
        let instances = self
            .instances()
            .filter(|it| !it.state.is_final() || it.is_kept());
        used.extend(instances.filter_map(|it| instance_key(&it.spec)));
        expired.retain(|it| !used.contains(&(&it.namespace, it.image.digest.as_str())));
        expired.retain(|it| !self.has_cold_job_with_image(&it.namespace, it.image.digest.as_str()));
        expired
    }

    /// Names some work that uses the image and has not finished.
    pub fn image_user(&self, record: &ImageRecord) -> Option<String> {
        let own = Some((&record.namespace, record.image.digest.as_str()));
        let uses = |spec: &InstanceSpec| instance_key(spec) == own;
        if let Some((workload, revision)) = self.retained_revisions().find(|(_, it)| uses(&it.spec))
        {
            return Some(format!(
                "revision {} of workload {}",
                revision.number, workload.name
            ));
        }
        if let Some(agent) = self.agent_using(uses) {
            return Some(format!("agent {}", agent.name));
        }
        if let Some(version) = self.agent_type_using(false, uses) {
            return Some(version);
        }
        if let Some((kind, name, _)) = self
            .deferred_specs()
            .find(|(_, _, it)| key(&it.namespace, &it.image) == own)
        {
            return Some(format!("{kind} {name}"));
        }
        let mut jobs = self.active_jobs().map(|job| &**job.spec());
        if let Some(spec) = jobs.find(|it| key(&it.namespace, &it.image) == own) {
            return Some(format!("job {}", spec.name));
        }
        self.sandboxes()
            .find(|it| !it.is_deleted() && (!it.state.is_final() || it.is_kept()) && uses(&it.spec))
            .map(|it| format!("sandbox {}", it.id))
    }
}
