//! Admission checks for jobs, sandboxes and workloads: resolves the image digest, finds or creates
//! volumes, and rejects work that no node could ever run.

use prism_spec::{Attachments, ImageRef, InstanceSpec, IsolationSpec, NamedVolume};
use prism_state::{NodeMisfit, NodeRecord, State, instance_misfit, lacks, lacks_attached};
use prism_types::{FailureCause, Id, Name, NodeId, Rejection, Resources};

use crate::api_error::{ApiError, ApiResult};
use crate::app::App;
use crate::{pulls, volumes};

/// A job, sandbox or workload.
pub(crate) struct AdmissionRequest<'a> {
    /// `job`, `sandbox` or `workload`, for messages.
    pub noun: &'static str,
    pub id: Id,
    pub namespace: &'a Name,
    pub image: &'a mut ImageRef,
    pub attached: &'a mut Attachments,
    pub paths: &'a [prism_spec::VolumeSpec],
    pub isolation: IsolationSpec,
    /// A workload's spec, whose kind a node must offer.
    pub instance: Option<&'a InstanceSpec>,
    pub resources: Resources,
    pub may_run_plain: bool,
}

/// A node's refusal as one of a field.
pub(crate) fn about(field: &str, e: Rejection) -> ApiError {
    ApiError::from(Rejection {
        message: format!("{field}: {}", e.message),
        ..e
    })
    .detail("field", field)
}

/// Removes the volumes that were made for work that the state has refused for certain.
pub(crate) async fn undo(app: &App, attached: &Attachments, refusal: &Rejection) {
    let is_certain = refusal.outcome == prism_types::Outcome::NotApplied;
    let own = attached
        .volumes
        .iter()
        .filter(|volume| is_certain && volume.size.is_some() && !volume.keep);
    for key in Vec::from_iter(own.filter_map(|volume| volume.managed.as_deref())) {
        if let Some((node, _)) = app.control.read(|s| volumes::find(s, key)).await {
            let _else_as_of_unknown_work = volumes::change(app, node, key, None).await;
        }
    }
}

impl AdmissionRequest<'_> {
    /// `fit` is the parameter of that name.
    pub(crate) async fn admit(mut self, app: &App, fit: Option<bool>) -> ApiResult<()> {
        // The state refuses it, and nothing is to be made for it first.
        if !self.may_run_plain
            && prism_state::reaches_node(self.isolation, self.paths, self.attached).is_some()
        {
            return Ok(());
        }
        let is_there = |s: &State| {
            self.attached
                .secrets
                .iter()
                .map(|secret| secret.name.clone())
                .find(|name| s.secret(self.namespace, name).is_none())
        };
        if !self.attached.secrets.is_empty()
            && let Some(name) = app.control.read(is_there).await
        {
            return Err(ApiError::invalid(format!(
                "secrets: namespace {} has no secret {name}; create it with: prismctl secret set {name} (local runs have separate secrets)",
                self.namespace
            ))
            .detail("field", "secrets"));
        }
        if let ImageRef::Named(name) = &*self.image
            && !app
                .control
                .read(|s| {
                    s.nodes()
                        .any(|node| prism_state::has_image(&node.record().facts.images, name))
                })
                .await
        {
            match pulls::resolve(app, name, false).await {
                Ok(pinned) => *self.image = ImageRef::Named(pinned),
                Err(e) if fit == Some(true) || self.image.digest().is_some() => {
                    return Err(about("image", e));
                }
                // It may be loaded later.
                Err(_) => {}
            }
        }
        let fit = fit.unwrap_or(
            !self.resources.gpu.is_none()
                || !self.attached.volumes.is_empty()
                || !self.attached.devices.is_empty(),
        );
        if !self.attached.volumes.is_empty() {
            self.find_volumes(app).await?;
        }
        if fit {
            app.control.read(|s| self.nodes(s, 1)).await?;
        }
        Ok(())
    }

    async fn find_volumes(&mut self, app: &App) -> ApiResult<()> {
        let _turn = app.volumes.lock().await;
        let mut new = Vec::new();
        for volume in &mut self.attached.volumes {
            let key = NamedVolume::key(
                self.namespace,
                &volume.name,
                (volume.size.is_some() && !volume.keep).then_some(self.id),
            );
            volumes::refuse_offered(app, &key)
                .await
                .or_else(|e| volume.size.map_or(Ok(()), |_| Err(e)))?;
            let kept = NamedVolume::key(self.namespace, &volume.name, None);
            if kept != key
                && app
                    .control
                    .read(|s| volumes::find(s, &kept))
                    .await
                    .is_some()
            {
                return Err(ApiError::invalid(format!(
                    "volumes: a persistent volume named {} already exists; set `keep: true` to use it, or choose another name",
                    volume.name
                )));
            }
            let known = app.control.read(|s| volumes::find(s, &key)).await;
            if let Some(((node, has), wanted)) = known
                .zip(volume.size)
                .filter(|((_, has), wanted)| wanted > has)
            {
                app.control
                    .read(|s| volumes::place(s, &[node], self.namespace, wanted.0 - has.0))
                    .await?;
                volumes::change(app, node, &key, Some(wanted)).await?;
            }
            let is_known = known.is_some();
            volume.managed = is_known.then(|| key.clone());
            new.push(volume.size.filter(|_| !is_known).map(|size| (key, size)));
        }
        let bytes = new
            .iter()
            .flatten()
            .fold(0_u64, |sum, (_, size)| sum.saturating_add(size.0));
        if bytes > 0 {
            let node = app
                .control
                .read(|s| volumes::place(s, &self.nodes(s, usize::MAX)?, self.namespace, bytes))
                .await?;
            for (volume, new) in self.attached.volumes.iter_mut().zip(new) {
                if let Some((key, size)) = new {
                    volumes::change(app, node, &key, Some(size)).await?;
                    volume.managed = Some(key);
                }
            }
        }
        Ok(())
    }

    /// So many of the nodes that could run it, whether or not they are there now.
    fn nodes(&self, state: &State, most: usize) -> ApiResult<Vec<NodeId>> {
        let mut attached = self.attached.clone();
        attached.paths.extend_from_slice(self.paths);
        attached
            .volumes
            .retain(|volume| volume.size.is_none() || volume.managed.is_some());
        let instance = self.instance.map(|spec| InstanceSpec {
            attached: attached.clone(),
            ..spec.clone()
        });
        let infeasible_reason = |node: &NodeRecord| {
            // Room can be made on a disk, and a node that offers nothing now may later.
            let has = Resources {
                disk: node.facts.disk.max(node.capacity.disk),
                ..node.capacity
            };
            let size = (has.cpu.0 > 0 && !self.resources.fits(&has)).then(|| {
                let message = format!(
                    "has only {} in total, but the {} requests {} (`resources`)",
                    prism_scheduler::lacking(&self.resources, &has),
                    self.noun,
                    prism_scheduler::exceeding(&self.resources, &has)
                );
                NodeMisfit::new(FailureCause::NodeTooSmall, message)
            });
            let misfit = match &instance {
                Some(spec) => instance_misfit(node, spec),
                None => lacks(node, self.image, self.isolation)
                    .or_else(|| lacks_attached(node, &attached)),
            };
            misfit.or(size)
        };
        let all = || state.nodes().map(|node| node.record());
        let fitting: Vec<NodeId> = all()
            .filter(|node| infeasible_reason(node).is_none())
            .take(most)
            .map(|node| node.id)
            .collect();
        if !fitting.is_empty() || all().next().is_none() {
            return Ok(fitting);
        }
        let reasons: Vec<String> = all()
            .take(3)
            .filter_map(|node| Some(format!("{} {}", node.name, infeasible_reason(node)?)))
            .collect();
        let cause = all()
            .take(3)
            .filter_map(|node| infeasible_reason(node)?.cause)
            .find(|cause| *cause == FailureCause::NodeTooSmall)
            .unwrap_or(FailureCause::NoSuitableNode);
        let message = format!(
            "no node can run this {}: {}; nothing was submitted",
            self.noun,
            reasons.join("; ")
        );
        Err(ApiError::invalid(message).with_cause(cause))
    }
}
