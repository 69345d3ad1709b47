//! The specs of the instances that prepare a rollout.

use prism_types::Resources;

use super::{
    ContainerOptions, ContentMount, ContentSource, DockerHostOptions, InstanceSpec, KindSpec,
    RestartPolicy, ServiceSpec,
};
use crate::Attachments;

impl InstanceSpec {
    /// A spec that runs exactly `argv`, once, without the entrypoint or health check. It reaches
    /// the same services as a replica.
    #[must_use]
    pub fn for_hook(&self, argv: &[String]) -> Self {
        let mut spec = self.run_once();
        spec.attached.publish.clear();
        if let Some(program) = spec.program_mut() {
            program.entrypoint = Some(Vec::new());
            program.command = Some(argv.to_vec());
            program.args = None;
            // These were chosen for the main program.
            program.init = None;
            program.stop_signal = None;
        }
        spec.resolved.image_config.stop_signal = None;
        spec
    }

    /// A spec that only fetches the image and uploaded files, and reserves nothing.
    #[must_use]
    pub fn for_prefetch(&self) -> Self {
        let mut spec = self.run_once();
        spec.fetch_only = true;
        spec.resources = Resources::default();
        spec.requests = Resources::default();
        spec.attached = Attachments::default();
        // A pool's machine accepts only work that names the pool.
        spec.attached.offload.clone_from(&self.attached.offload);
        spec.service = ServiceSpec {
            isolated: true,
            ..ServiceSpec::default()
        };
        spec.options = ContainerOptions::default();
        // The volumes are gone, but their trees must still be fetched.
        let synced = self.attached.volumes.iter().filter_map(|volume| {
            let (digest, path) = (volume.sync.clone()?, String::new());
            Some(ContentMount {
                at: volume.at.clone(),
                source: ContentSource::Tree { digest, path },
                mode: None,
                uid: None,
                gid: None,
            })
        });
        spec.mounts.extend(synced);
        if let KindSpec::Docker(docker) = &mut spec.kind {
            docker.host = DockerHostOptions {
                platform: docker.host.platform.take(),
                ..DockerHostOptions::default()
            };
        }
        spec.env.clear();
        spec.resolved.secret_versions.clear();
        if let Some(program) = spec.program_mut() {
            program.ignore_image_volumes = true;
        }
        spec
    }

    fn run_once(&self) -> Self {
        let mut spec = self.clone();
        spec.restart = RestartPolicy::default();
        spec.health = None;
        if let Some(program) = spec.program_mut() {
            program.ignore_image_health = true;
        }
        spec
    }
}
