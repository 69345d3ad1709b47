//! Admission checks for jobs, sandboxes and workloads: resolves the image digest, finds or creates
//! volumes, and rejects work that no node could ever run.

use std::collections::BTreeMap;

use prism_spec::{Attachments, ImageRef, InstanceSpec, IsolationSpec, NamedVolume};
use prism_state::{
    NodeMismatch, NodeRecord, State, instance_mismatch, lacks_attached, lacks_gpus,
    lacks_isolation_or_image, lacks_shared_volumes, unmet_constraint,
};
use prism_types::{Bytes, FailureCause, Id, Name, NodeId, Rejection, Resources};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::routes::images::pulls;
use crate::routes::{secrets, volumes};

/// The parts of a job, sandbox or workload that admission checks.
pub(crate) struct AdmissionRequest<'a> {
    /// `job`, `sandbox` or `workload`, for messages.
    pub kind_name: &'static str,
    pub id: Id,
    pub namespace: &'a Name,
    pub image: &'a mut ImageRef,
    pub attached: &'a mut Attachments,
    pub paths: &'a [prism_spec::VolumeSpec],
    pub isolation: IsolationSpec,
    /// A workload's spec, whose kind a node must offer.
    pub instance: Option<&'a InstanceSpec>,
    /// The node for new volumes. Default: the eligible node with the most free disk.
    pub volume_node: Option<NodeId>,
    pub resources: Resources,
    pub rights: prism_types::Rights,
    /// The token whose image names apply.
    pub caller: Option<prism_types::TokenId>,
}

/// Whether admission creates and grows volumes, or only checks that it could.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdmissionMode {
    /// Creates and grows the volumes.
    Apply,
    /// Changes nothing.
    DryRun,
    /// A dry run that treats lost volumes as new. The caller must get the user's consent before applying.
    DryRunReplacingLost,
}

/// A managed volume that admission creates or grows.
#[derive(Debug)]
pub struct VolumeChange {
    /// The name in the namespace.
    pub name: Name,
    /// The node that has it, or will.
    pub node: NodeId,
    /// The size after the change.
    pub size: Bytes,
    /// Whether it is created.
    pub is_new: bool,
}

/// Attributes a node's rejection to a spec field.
pub(crate) fn field_error(field: &str, e: Rejection) -> ApiError {
    ApiError::from(Rejection {
        message: format!("{field}: {}", e.message),
        ..e
    })
    .detail("field", field)
}

/// Removes the volumes created for a submission, if it was definitely rejected.
pub async fn roll_back_volumes(app: &App, attached: &Attachments, rejection: &Rejection) {
    let is_certain = rejection.outcome == prism_types::Outcome::NotApplied;
    let owned = attached
        .volumes
        .iter()
        .filter(|volume| is_certain && volume.size.is_some() && !volume.keep);
    for key in Vec::from_iter(owned.filter_map(|volume| volume.managed.as_deref())) {
        if let Some((node, _)) = app.control.read(|s| volumes::find(s, key)).await {
            // On failure, the volume is cleaned up later as an orphan.
            let _ = volumes::change(app, node, key, None).await;
        }
    }
}

impl AdmissionRequest<'_> {
    /// Admits the work. `fit` is the API parameter that controls whether some node must be able to run it.
    pub(crate) async fn admit(self, app: &App, fit: Option<bool>) -> ApiResult<()> {
        self.run(app, fit, AdmissionMode::Apply).await.map(drop)
    }

    pub(crate) async fn run(
        mut self,
        app: &App,
        fit: Option<bool>,
        mode: AdmissionMode,
    ) -> ApiResult<Vec<VolumeChange>> {
        // The state machine repeats this check, but by then the volumes would exist.
        let needs = prism_state::AccessNeeds::of_parts(
            self.namespace,
            self.isolation,
            self.paths,
            self.attached,
        );
        let held = self.rights;
        app.control.read(|s| needs.check(s, held)).await?;
        // A workload's secrets are checked separately, because its stack may be about to store some of them.
        if self.instance.is_none() && !self.attached.secrets.is_empty() {
            app.control
                .read(|s| secrets::versions(s, self.namespace, self.attached))
                .await?;
        }
        self.pin_image(app, fit).await?;
        let fit = fit.unwrap_or(
            !self.resources.gpu.is_none()
                || self.isolation.is_guest()
                || !self.attached.volumes.is_empty()
                || !self.attached.devices.is_empty()
                || !self.attached.inputs.is_empty()
                || !self.attached.placement.constraints.is_empty(),
        );
        self.check_verified_volumes()?;
        let mut changes = Vec::new();
        if !self.attached.volumes.is_empty() {
            changes = self.find_volumes(app, mode).await.map_err(|mut error| {
                if self.instance.is_some() {
                    error.details.entry("field").or_insert("volumes".into());
                }
                error
            })?;
        }
        if fit {
            app.control.read(|s| self.check_fit(s)).await?;
        }
        Ok(changes)
    }

    /// A built image overrides a loaded one, which overrides a registry's.
    async fn pin_image(&mut self, app: &App, fit: Option<bool>) -> ApiResult<()> {
        let (namespace, ImageRef::Named(name)) = (self.namespace, self.image.clone()) else {
            return Ok(());
        };
        let caller = self.caller;
        let find = |s: &State| {
            let is_loaded = s
                .nodes()
                .any(|node| prism_state::has_image(&node.record().facts.images, &name));
            (
                s.resolve_built_image_for(namespace, &name, caller),
                is_loaded,
            )
        };
        let (built, is_loaded) = app.control.read(find).await;
        if let Some(built) = built.map_err(|e| field_error("image", e))? {
            *self.image = ImageRef::Named(built.reference);
        } else if !is_loaded {
            match pulls::resolve(app, &name, false).await {
                Ok(pinned) => *self.image = ImageRef::Named(pinned),
                Err(e) if fit == Some(true) || self.image.digest().is_some() => {
                    return Err(field_error("image", e));
                }
                // The image may be loaded later.
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Rejects work that no node could run. A job with `verify: 2` needs two such nodes.
    fn check_fit(&self, state: &State) -> ApiResult<()> {
        let nodes = self.nodes(state, 1 + usize::from(self.attached.verify))?;
        let only = match nodes[..] {
            [only] if self.attached.verify => state.node(only),
            _ => None,
        };
        only.map_or(Ok(()), |node| {
            let message = format!(
                "`verify: 2` needs two nodes, and only {} can run this job; add a worker or use a pool; nothing was submitted",
                node.record().name
            );
            Err(ApiError::invalid(message).with_cause(FailureCause::NoSuitableNode))
        })
    }

    /// Rejects a job that combines `verify: 2` with a managed volume, before that volume is created.
    fn check_verified_volumes(&self) -> ApiResult<()> {
        let mut volumes = self.attached.volumes.iter();
        match volumes.find(|volume| self.attached.verify && volume.size.is_some()) {
            Some(volume) => Err(ApiError::invalid(format!(
                "`verify: 2` needs two nodes, but the managed volume {} would exist on only one; remove `verify` or the volume",
                volume.name
            ))),
            None => Ok(()),
        }
    }

    /// The key of a managed volume, unless its name is taken by another type of volume.
    async fn volume_key(
        app: &App,
        (namespace, owner): (&Name, Id),
        volume: &NamedVolume,
    ) -> ApiResult<String> {
        let key = NamedVolume::key(
            namespace,
            &volume.name,
            (volume.size.is_some() && !volume.keep).then_some(owner),
        );
        volumes::reject_shadowing(app, &key)
            .await
            .or_else(|e| volume.size.map_or(Ok(()), |_| Err(e)))?;
        let persistent_key = NamedVolume::key(namespace, &volume.name, None);
        if persistent_key != key
            && app
                .control
                .read(|s| volumes::find(s, &persistent_key))
                .await
                .is_some()
        {
            return Err(ApiError::invalid(format!(
                "volumes: a persistent volume named {} already exists; set `keep: true` to use it, or choose another name",
                volume.name
            )));
        }
        Ok(key)
    }

    async fn find_volumes(
        &mut self,
        app: &App,
        mode: AdmissionMode,
    ) -> ApiResult<Vec<VolumeChange>> {
        let _guard = app.lock_volumes().await;
        let (mut new, mut changes) = (BTreeMap::new(), Vec::new());
        for volume in &mut self.attached.volumes {
            let key = Self::volume_key(app, (self.namespace, self.id), volume).await?;
            if mode != AdmissionMode::DryRunReplacingLost || volume.size.is_none() {
                app.control.read(|s| volumes::reject_lost(s, &key)).await?;
            }
            let known = app.control.read(|s| volumes::find(s, &key)).await;
            if let Some(((node, current), wanted)) = known
                .zip(volume.size)
                .filter(|((_, current), wanted)| wanted > current)
            {
                app.control
                    .read(|s| volumes::place(s, &[node], self.namespace, wanted.0 - current.0))
                    .await?;
                if mode == AdmissionMode::Apply {
                    volumes::change(app, node, &key, Some(wanted)).await?;
                }
                changes.push(VolumeChange {
                    name: volume.name.clone(),
                    node,
                    size: wanted,
                    is_new: false,
                });
            }
            let is_known = known.is_some();
            volume.managed = is_known.then(|| key.clone());
            // A volume can be mounted several times.
            new.extend(
                volume
                    .size
                    .filter(|_| !is_known)
                    .map(|size| (key, (volume.name.clone(), size))),
            );
        }
        if new.is_empty() {
            return Ok(changes);
        }
        let node = app
            .control
            .read(|s| self.node_for_new_volumes(s, &new))
            .await?;
        for (key, (name, size)) in new {
            if mode == AdmissionMode::Apply {
                volumes::change(app, node, &key, Some(size)).await?;
                for volume in &mut self.attached.volumes {
                    if volume.name == name && volume.size.is_some() {
                        volume.managed = Some(key.clone());
                    }
                }
            }
            changes.push(VolumeChange {
                name,
                node,
                size,
                is_new: true,
            });
        }
        Ok(changes)
    }

    fn node_for_new_volumes(
        &self,
        state: &State,
        new: &BTreeMap<String, (Name, Bytes)>,
    ) -> ApiResult<NodeId> {
        let mut nodes = self.nodes(state, usize::MAX)?;
        nodes.retain(|node| self.volume_node.is_none_or(|only| only == *node));
        let mut bytes = 0_u64;
        for (key, (_, size)) in new {
            volumes::prefer_users_node(state, key, &mut nodes);
            bytes = bytes.saturating_add(size.0);
        }
        volumes::place(state, &nodes, self.namespace, bytes)
    }

    /// Returns up to `limit` nodes that could run the work, including offline ones.
    pub(crate) fn nodes(&self, state: &State, limit: usize) -> ApiResult<Vec<NodeId>> {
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
            // Disk space can be freed, and a node that offers no capacity now may offer some later.
            let capacity = Resources {
                disk: node.facts.disk.max(node.capacity.disk),
                ..node.capacity
            };
            let size = (capacity.cpu.0 > 0 && !self.resources.fits(&capacity)).then(|| {
                let message = format!(
                    "has only {} in total, but the {} requests {} (`resources`)",
                    prism_scheduler::lacking(&self.resources, &capacity),
                    self.kind_name,
                    prism_scheduler::exceeding(&self.resources, &capacity)
                );
                NodeMismatch::new(FailureCause::NodeTooSmall, message)
            });
            let mismatch = match &instance {
                Some(spec) => instance_mismatch(node, spec),
                None => lacks_isolation_or_image(node, self.image, self.isolation)
                    .or_else(|| lacks_gpus(node, &attached.placement, self.resources.gpu))
                    .or_else(|| lacks_attached(node, &attached)),
            };
            mismatch
                .or_else(|| self.mount_mismatch(state, node))
                .or(size)
        };
        // A pool's nodes are temporary, so `pool_admission::reconsider` checks the pool instead.
        let all = || {
            state
                .nodes()
                .map(|node| node.record())
                .filter(|node| node.pool.is_none())
        };
        let fitting: Vec<NodeId> = all()
            .filter(|node| infeasible_reason(node).is_none())
            .take(limit)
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
            self.kind_name,
            reasons.join("; ")
        );
        let field = match all().find(|node| unmet_constraint(node, &attached).is_none()) {
            Some(node) => infeasible_reason(node).and_then(|mismatch| self.field_of(&mismatch)),
            None => Some("constraints"),
        };
        let mut error = ApiError::invalid(message).with_cause(cause);
        error
            .details
            .extend(field.map(|field| ("field".to_owned(), field.into())));
        Err(error)
    }

    /// Why `node` cannot mount the volumes, if it cannot. Includes volumes that do not exist yet,
    /// because they would pin the work to their node.
    fn mount_mismatch(&self, state: &State, node: &NodeRecord) -> Option<NodeMismatch> {
        for volume in self.attached.volumes.iter().filter(|it| it.keep) {
            let key = NamedVolume::key(self.namespace, &volume.name, None);
            if let Some(mismatch) = volumes::replacement_conflict(state, &key, node.id) {
                return Some(mismatch);
            }
        }
        let kind = match self.instance {
            Some(spec) => spec.kind.name(),
            None => self.isolation.guest_kind()?,
        };
        lacks_shared_volumes(node, kind, self.paths, self.attached)
    }

    /// The field of a workload that rules out a node.
    fn field_of(&self, mismatch: &NodeMismatch) -> Option<&'static str> {
        let spec = self.instance?;
        Some(match mismatch.cause {
            Some(FailureCause::NodeTooSmall) => "resources",
            Some(FailureCause::ImageMissing) => "image",
            Some(FailureCause::DeviceMissing) => "devices",
            Some(FailureCause::NodePolicy) if spec.is_privileged() => "privileged",
            Some(FailureCause::NodePolicy) if spec.vm().is_some() => {
                spec.vm()?.host_access_field().unwrap_or("volumes")
            }
            Some(FailureCause::NodePolicy | FailureCause::VolumeMissing) => "volumes",
            _ => "kind",
        })
    }
}
