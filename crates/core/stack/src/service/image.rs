//! `image`, `build`, `pull_policy` and `platform`.

use super::ServiceReader;
use super::draft::equals;
use crate::PullPolicy;
use crate::field::{KeyField, KeyResult};
use crate::inputs::{BUILD_KEYS, IGNORED_BUILD_KEYS};

impl ServiceReader<'_> {
    pub(super) fn image(&mut self) -> KeyResult {
        let (built, named) = (self.built_image(), self.service.get("image"));
        if let Some(build) = self.service.get("build") {
            let must_build =
                named.is_none() || self.service.node.str_of("pull_policy") == Some("build");
            if built.is_some() || must_build {
                self.check_build(&build);
            } else {
                self.report.warn(
                    &build,
                    "was not built; the service runs its `image` instead",
                );
            }
            if built.is_none() && must_build {
                let context = build.node.str_of("context").unwrap_or(".");
                return Err(build.note(format!("was not built; deploy with `prismctl stack up` or from Git, or run `prismctl build {context} -t NAME` and set `image`")));
            }
        }
        let image = match built {
            Some(image) => {
                self.draft.pull_policy = PullPolicy::default();
                image
            }
            None => {
                let field = self.service.need("image")?;
                let image = field.text()?;
                if image == "host" {
                    return Err(field.note("a service cannot run `host` directly; use `build` with a Dockerfile that starts with `FROM host`"));
                }
                image
            }
        };
        self.set_value(named.as_ref().unwrap_or(self.service), image, |d| {
            &mut d.docker.image
        })
    }

    /// A service can also name an image that another service builds.
    fn built_image(&self) -> Option<String> {
        let built = &self.stack.options.built_images;
        let of_other = || {
            let image = self.service.node.str_of("image")?;
            let services = self.stack.project.services();
            services
                .filter(|(_, other)| other.str_of("image") == Some(image))
                .find_map(|(name, _)| built.get(name))
        };
        built.get(self.service.key).or_else(of_other).cloned()
    }

    fn check_build(&mut self, build: &KeyField<'_>) {
        for field in build.settings() {
            match field.key {
                key if BUILD_KEYS.contains(&key) => {}
                key if IGNORED_BUILD_KEYS.contains(&key) => self.report.no_effect(&field, "the image is built for this stack only"),
                "x-prism" => self.check_builder(&field),
                _ => self.report.refuse(&field, "a stack's build does not support this option; build the image yourself and name it in `image`"),
            }
        }
    }

    fn check_builder(&mut self, settings: &KeyField<'_>) {
        self.report.only(settings, &["builder"]);
        if settings.node.str_of("builder") != Some("docker") {
            self.report.refuse(settings, "expected `builder: docker`");
        }
    }

    pub(super) fn pull_policy(&mut self, field: &KeyField<'_>) -> KeyResult {
        match field.text()?.as_str() {
            "always" | "build" => {}
            "missing" | "if_not_present" => self.draft.pull_policy = PullPolicy::Missing,
            "never" => self.draft.pull_policy = PullPolicy::Never,
            _ => self
                .report
                .no_effect(field, "the tag is resolved at every `stack up`"),
        }
        Ok(())
    }

    pub(super) fn platform(&mut self, field: &KeyField<'_>) -> KeyResult {
        let platform = field.text()?;
        let parts: Vec<&str> = platform.split('/').collect();
        match parts[..] {
            ["linux"] => {}
            ["linux", arch @ ("amd64" | "x86_64" | "arm64" | "aarch64")]
            | ["linux", arch @ "arm64", "v8"] => {
                self.draft.architecture = Some(equals("node.arch", arch))
            }
            ["linux", _] | ["linux", _, _] => self.report.need_docker(field),
            _ => {
                return Err(
                    field.note("Prism runs only Linux images; use a platform such as linux/amd64")
                );
            }
        }
        self.draft.docker.host.platform = Some(platform);
        Ok(())
    }
}
