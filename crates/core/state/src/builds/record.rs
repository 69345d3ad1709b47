//! The record of a build, and queries on builds.

use prism_types::{Id, InstanceId, Name, NodeId, Reason, Rejection, TimeMs, built_image_name};
use serde::{Deserialize, Serialize};

use crate::{OwnerRecord, State, Visibility};

/// Facts that a build collects while it runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildSummary {
    /// The number of steps started.
    pub steps: u32,
    /// The number of steps that the cache answered.
    pub cached_steps: u32,
    /// The image's exposed ports, such as `80/tcp`.
    pub ports: Vec<String>,
}

/// A build, stored under `builds/ID`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BuildRecord {
    /// The build's ID.
    pub id: Id,
    /// Owning namespace.
    pub namespace: Name,
    /// The image's name with its tag.
    pub name: String,
    /// Rises with each accepted build. The highest completed one has the name.
    pub sequence: u64,
    /// The token whose rights and allowance the steps use.
    pub owner: Option<OwnerRecord>,
    /// The node that runs every step.
    pub node: NodeId,
    /// The instance of the current `RUN` step.
    pub instance: Option<InstanceId>,
    /// Empty until the build has finished.
    pub summary: BuildSummary,
    /// The pinned reference of the result.
    pub image: Option<String>,
    /// The size of the result.
    pub bytes: Option<u64>,
    /// Whether a newer image kept the name.
    pub superseded: bool,
    /// Why the build did not complete.
    pub error: Option<Rejection>,
    /// Time of the request.
    pub created: TimeMs,
    /// Time at which the build completed, failed or was cancelled.
    pub finished: Option<TimeMs>,
}

impl BuildRecord {
    /// Whether the build has not finished.
    pub fn is_active(&self) -> bool {
        self.finished.is_none()
    }

    /// The image's name without the default tag.
    pub fn short_name(&self) -> &str {
        self.name.strip_suffix(":latest").unwrap_or(&self.name)
    }
}

impl State {
    /// A build by ID.
    pub fn build(&self, id: Id) -> Option<&BuildRecord> {
        self.builds.get(&id)
    }

    /// Every retained build, oldest first.
    pub fn builds(&self) -> impl DoubleEndedIterator<Item = &BuildRecord> {
        self.builds.values()
    }

    /// Finds a build by ID, or the latest build of an image in the caller's namespace. A
    /// workload's name also finds the builds of its image.
    ///
    /// # Errors
    /// `not_found` if the caller can see no such build.
    pub fn find_build(
        &self,
        text: &str,
        visibility: &Visibility,
    ) -> Result<&BuildRecord, Rejection> {
        let by_id = text.parse::<Id>().ok().and_then(|id| self.build(id));
        let by_name = |text: &str| {
            let (name, namespace) = (built_image_name(text).ok()?, visibility.namespace());
            self.builds()
                .filter(|it| it.name == name && it.namespace == namespace)
                .max_by_key(|it| it.sequence)
        };
        by_id
            .or_else(|| by_name(text))
            .or_else(|| by_name(&format!("{text}:workload")))
            .filter(|it| visibility.can_access(&it.namespace))
            .ok_or_else(|| {
                let message = format!("there is no build {text:?}; see `prismctl build ls`");
                Rejection::new(Reason::NotFound, message)
            })
    }
}
