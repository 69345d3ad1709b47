//! Generates workload specs. A spec determines how its simulated program behaves.

use std::sync::Arc;

use prism_driver_kit::{TestProgram, test_spec};
use prism_spec::{
    ContainerSpec, HealthCheck, HealthProbe, ImageRef, InstanceSpec, KindSpec, NamedVolume,
    ProgramSpec, RestartMode, RestartPolicy, UpdateOrder, UpdatePolicy, WorkloadSpec,
};
use prism_types::{Bytes, ImageConfig, MilliCpu, Millis, Name, ResolvedImage};

use super::{LOCAL_VOLUME, NETWORK_VOLUME};
use crate::rng::Rng;

/// All instances together fit beside the largest task on the smallest node.
const MEMORY: Bytes = Bytes(8 << 20);
pub(super) const HOOK_SUCCEEDS: &str = "true";
pub(super) const HOOK_FAILS: &str = "false";
const MAX_REPLICAS: u32 = 3;

/// The placement and storage that all revisions of a workload share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WorkloadShape {
    Stateless,
    SharedVolume,
    ImageVolume,
    PerNode,
    PerNodeVolume,
    /// Reserves CPU, which it takes from tasks.
    Preempting,
}

impl WorkloadShape {
    pub(super) const ALL: [Self; 6] = [
        Self::Stateless,
        Self::SharedVolume,
        Self::ImageVolume,
        Self::PerNode,
        Self::PerNodeVolume,
        Self::Preempting,
    ];

    pub(super) fn name(self) -> Name {
        format!("{self:?}")
            .to_lowercase()
            .parse()
            .expect("letters are a name")
    }

    fn volume(self) -> Option<NamedVolume> {
        let name = match self {
            Self::SharedVolume => NETWORK_VOLUME,
            Self::PerNodeVolume => LOCAL_VOLUME,
            _ => return None,
        };
        Some(NamedVolume {
            name: name.parse().expect("letters are a name"),
            at: "/data".to_owned(),
            read_only: Some(false),
            size: None,
            keep: false,
            subpath: None,
            no_copy: false,
            file: false,
            sync: None,
            managed: None,
        })
    }
}

/// The behaviour of a revision's image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TestImage {
    Good,
    Crashing,
    Unhealthy,
    Missing,
}

impl TestImage {
    const BROKEN: [Self; 3] = [Self::Crashing, Self::Unhealthy, Self::Missing];

    fn name(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Crashing => "crashing",
            Self::Unhealthy => "unhealthy",
            Self::Missing => "missing",
        }
    }

    pub(crate) fn of(spec: &InstanceSpec) -> Self {
        Self::BROKEN
            .into_iter()
            .find(|image| spec.written_image() == Some(image.name()))
            .unwrap_or(Self::Good)
    }
}

pub(super) fn container(image: ImageRef, program: Option<ProgramSpec>) -> InstanceSpec {
    test_spec(
        KindSpec::Container(ContainerSpec {
            image,
            snapshot: None,
            pids: 8,
            program,
        }),
        MEMORY,
    )
}

/// A spec with the default update policy, which keeps the current number of replicas.
pub(super) fn workload_spec(shape: WorkloadShape, image: TestImage, version: u64) -> WorkloadSpec {
    let mut instance = container(
        ImageRef::Named(image.name().to_owned()),
        Some(ProgramSpec::default()),
    );
    instance.set_resolved_image(ResolvedImage {
        // Some versions share an image, so that their rollouts download nothing.
        reference: format!(
            "{}@sha256:{:064x}",
            image.name(),
            version / 2 * 4 + image as u64
        ),
        local: false,
        config: ImageConfig {
            cmd: vec!["serve".to_owned()],
            volumes: Vec::from_iter(
                (shape == WorkloadShape::ImageVolume).then(|| "/data".to_owned()),
            ),
            ..ImageConfig::default()
        },
    });
    instance.name = Some(shape.name());
    instance
        .env
        .insert("VERSION".to_owned(), version.to_string());
    instance.attached.volumes.extend(shape.volume());
    instance.restart = RestartPolicy::new(RestartMode::Always);
    instance.service.ports.push(prism_spec::ServicePort {
        port: TestProgram::PORT,
        ..Default::default()
    });
    instance.health = (version > 0 || image == TestImage::Unhealthy).then(|| HealthCheck {
        interval: Millis(1_000),
        retries: 2,
        ..HealthCheck::new(HealthProbe::Tcp {
            port: TestProgram::PORT,
        })
    });
    let preempts = shape == WorkloadShape::Preempting;
    if preempts {
        instance.attached.placement.preempt = true;
        // Three fill the smallest node, which leaves no capacity for a surge.
        instance.resources.cpu = MilliCpu(300);
        instance.requests = instance.resources;
    }
    let mut spec = WorkloadSpec::new(shape.name(), 1, Arc::new(instance));
    spec.replicas = None;
    spec.policy.per_node = matches!(shape, WorkloadShape::PerNode | WorkloadShape::PerNodeVolume);
    spec.policy.priority = if preempts { 5 } else { 0 };
    spec
}

pub(super) fn random_replicas(rng: &mut Rng) -> u32 {
    [0, 1, 2, 2, MAX_REPLICAS, MAX_REPLICAS, MAX_REPLICAS][rng.index(7)]
}

pub(super) fn random_spec(shape: WorkloadShape, rng: &mut Rng) -> WorkloadSpec {
    let image = TestImage::BROKEN
        .get(rng.index(10))
        .copied()
        .unwrap_or(TestImage::Good);
    // With few versions, some updates create no revision or return to the stable one.
    let mut spec = workload_spec(shape, image, rng.below(4));
    let hooks = [HOOK_SUCCEEDS, HOOK_SUCCEEDS, HOOK_FAILS];
    spec.policy.update = UpdatePolicy {
        before: hooks
            .get(rng.index(10))
            .map(|hook| vec![(*hook).to_owned()]),
        max_unavailable: [None, None, Some(0), Some(1), Some(2), Some(3)][rng.index(6)],
        max_surge: [0, 1, 1, 1, 2][rng.index(5)],
        order: rng.permille(200).then_some(UpdateOrder::StopFirst),
        min_healthy: Millis(rng.within(200, 1_500)),
        deadline: Millis(rng.within(10_000, 40_000)),
        rollback: rng.permille(750),
        drain: None,
    };
    // The policy must stay valid when the workload is scaled up.
    spec.replicas = (!spec.policy.per_node).then_some(MAX_REPLICAS);
    if spec.check_update().is_err() {
        spec.policy.update.max_unavailable = None;
    }
    spec.replicas = spec.replicas.and(Some(random_replicas(rng)));
    spec
}
