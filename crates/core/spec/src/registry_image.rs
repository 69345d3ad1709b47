//! Parses the names of registry images with Docker's rules.

/// `[REGISTRY/]REPOSITORY[:TAG][@sha256:DIGEST]`, with the defaults filled in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryImage {
    /// The registry's host, with its port if it has one.
    pub registry: String,
    /// The path within the registry.
    pub repository: String,
    /// The tag, `latest` by default.
    pub tag: String,
    /// The SHA-256 digest in hex, without its prefix.
    pub digest: Option<String>,
}

impl RegistryImage {
    /// The default registry.
    pub const HUB: &'static str = "docker.io";

    /// Parses an image reference.
    ///
    /// # Errors
    /// Fails if the reference is malformed.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let (name, digest) = text
            .split_once("@sha256:")
            .map_or((text, None), |(name, digest)| (name, Some(digest)));
        let (name, tag) = name
            .rsplit_once(':')
            .filter(|(_, tag)| !tag.contains('/'))
            .unwrap_or((name, "latest"));
        let (registry, repository) = match name.split_once('/') {
            Some(("index.docker.io" | "registry-1.docker.io", rest)) => (Self::HUB, rest),
            Some((host, rest)) if host.contains(['.', ':']) || host == "localhost" => (host, rest),
            _ => (Self::HUB, name),
        };
        let is_word = |part: &str| {
            !part.is_empty()
                && !part.starts_with('.')
                && part
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
        };
        if !(registry
            .split(':')
            .chain(repository.split('/'))
            .chain([tag])
            .all(is_word)
            && digest.is_none_or(crate::is_digest))
        {
            return Err(
                "expected a name such as python:3.12-slim or registry.example.com/team/app@sha256:…",
            );
        }
        let library = if registry == Self::HUB && !repository.contains('/') {
            "library/"
        } else {
            ""
        };
        Ok(Self {
            registry: registry.to_ascii_lowercase(),
            repository: format!("{library}{repository}"),
            tag: tag.to_owned(),
            digest: digest.map(str::to_owned),
        })
    }

    /// Returns the conventional short name, with the tag and without a digest.
    pub fn name(&self) -> String {
        match self.registry == Self::HUB
            && !self
                .repository
                .split('/')
                .next()
                .is_some_and(|first| first.contains('.') || first == "localhost")
        {
            true => format!(
                "{}:{}",
                self.repository
                    .strip_prefix("library/")
                    .filter(|rest| !rest.contains('/'))
                    .unwrap_or(&self.repository),
                self.tag
            ),
            false => format!("{}/{}:{}", self.registry, self.repository, self.tag),
        }
    }
}
