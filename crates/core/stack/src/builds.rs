//! The build rules that the CLI and the server share. The cluster builds a service if it can, and
//! Docker otherwise. If neither can, the service runs its `image`.

use prism_types::{FailureCause, Reason};

use crate::service::default_egress;
use crate::{BuildInput, stack_name};

/// Whether a cluster build failed for a reason that Docker may not share: an older server, a
/// token's scope, a base image, or a feature that the nodes lack. A command that failed or exceeded
/// a limit must not run again in Docker.
pub fn is_builder_limitation(reason: Reason, has_cause: impl Fn(FailureCause) -> bool) -> bool {
    has_cause(FailureCause::NoSuitableNode)
        || matches!(
            reason,
            Reason::Unsupported
                | Reason::NotFound
                | Reason::WrongState
                | Reason::Forbidden
                | Reason::StartFailed
        )
}

/// The network rules of `RUN` steps, which are those of a service.
pub fn build_network(may_reach_private: bool) -> Vec<String> {
    default_egress(may_reach_private)
        .map(str::to_owned)
        .collect()
}

impl BuildInput {
    /// The image's name without a tag.
    pub fn repository(&self, stack: &str) -> String {
        stack_name(&format!("{stack}-{}", self.service)).to_string()
    }

    /// The name of a cluster build. With `latest`, it would hide a loaded image of the same name.
    pub fn built_name(&self, stack: &str) -> String {
        format!("{}:stack", self.repository(stack))
    }

    /// The architecture in `platform`.
    pub fn architecture(&self) -> Option<String> {
        self.platform
            .as_deref()?
            .split('/')
            .nth(1)
            .map(str::to_owned)
    }

    /// Returns the warning for a service that runs its `image` because nothing can build it.
    ///
    /// # Errors
    /// The service has no `image`, or the cluster has built it before, so `image` may be older code.
    pub fn fall_back_to_image(
        &self,
        stack: &str,
        obstacles: &str,
        was_built: bool,
    ) -> Result<String, String> {
        let problem = format!(
            "{}: cannot build service {}: {obstacles}",
            self.location, self.service
        );
        match &self.image {
            None => Err(problem),
            Some(image) if was_built => Err(format!(
                "{problem}; to replace the built image {} with {image}, remove `build`",
                self.built_name(stack)
            )),
            Some(image) => Ok(format!("{problem}; using the image {image}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_service_that_was_never_built_falls_back_to_its_image() {
        let mut input = BuildInput::default();
        assert!(input.fall_back_to_image("a", "no base", false).is_err());
        input.image = Some("app:1".into());
        assert!(
            input
                .fall_back_to_image("a", "no base", false)
                .unwrap()
                .contains("app:1")
        );
        assert!(input.fall_back_to_image("a", "no base", true).is_err());
    }

    #[test]
    fn a_command_that_ran_is_not_repeated_in_docker() {
        for reason in [
            Reason::ExitCode,
            Reason::OutOfMemory,
            Reason::Timeout,
            Reason::Cancelled,
            Reason::Lost,
        ] {
            assert!(!is_builder_limitation(reason, |_| false), "{reason}");
        }
    }

    #[test]
    fn private_networks_need_their_right() {
        assert_eq!(build_network(false), ["internet"]);
        assert!(build_network(true).contains(&"10.0.0.0/8".to_owned()));
    }
}
