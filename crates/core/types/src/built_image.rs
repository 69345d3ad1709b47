//! Images that the cluster built, and their names.

use serde::{Deserialize, Serialize};

use crate::{Bytes, ImageConfig};

/// Leaves space for the architecture and digest in a spec's `image`.
const NAME_MAX: usize = 160;

/// The contents of a built image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuiltImage {
    /// The manifest's SHA-256 digest, in hexadecimal.
    pub digest: String,
    /// The architecture as nodes report it, such as `x86_64`.
    pub arch: String,
    /// Whether the layers need the `host` image below them.
    pub has_host_base: bool,
    /// Digests and sizes: the manifest, the configuration, then the layers from the bottom.
    pub blobs: Vec<(String, u64)>,
    /// The settings of the main program.
    pub config: ImageConfig,
}

impl BuiltImage {
    /// The pinned reference for specs; see [`BuiltReference`].
    pub fn reference(&self, name: &str) -> String {
        let name = name.strip_suffix(":latest").unwrap_or(name);
        format!("{name}+{}@sha256:{}", self.arch, self.digest)
    }

    /// The layers' digests and sizes, from the bottom.
    pub fn layers(&self) -> &[(String, u64)] {
        self.blobs.get(2..).unwrap_or_default()
    }

    /// The compressed size.
    pub fn size(&self) -> Bytes {
        Bytes(self.blobs.iter().map(|(_, size)| size).sum())
    }
}

/// `NAME+ARCH@sha256:HEX`. No registry accepts a `+`, so the reference alone shows that only nodes
/// have the image, and which nodes can run it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BuiltReference<'a> {
    /// The name, with an optional tag.
    pub name: &'a str,
    /// The architecture as nodes report it.
    pub arch: &'a str,
    /// The manifest's digest, in hexadecimal.
    pub digest: &'a str,
}

impl<'a> BuiltReference<'a> {
    /// Returns `None` for any other form of reference.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (name, digest) = text.split_once("@sha256:")?;
        let (name, arch) = name.split_once('+')?;
        Some(Self { name, arch, digest })
    }
}

/// Validates the name of a built image, and returns it with a tag and without Docker Hub's prefix.
///
/// # Errors
/// Returns a message with the rule that the name breaks.
pub fn built_image_name(text: &str) -> Result<String, String> {
    let short = text.strip_prefix("docker.io/").unwrap_or(text);
    let short = short.strip_prefix("library/").unwrap_or(short);
    let tagged = short.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    let (name, tag) = tagged.unwrap_or((short, "latest"));
    if name.len() + 1 + tag.len() > NAME_MAX {
        return Err(format!(
            "an image name has at most {NAME_MAX} characters, including its tag"
        ));
    }
    if matches!(name, "host" | "scratch") {
        return Err(format!("{name} is a built-in image; choose another name"));
    }
    let (first, path) = name.split_once('/').unwrap_or(("", name));
    let host = first
        .split_once(':')
        .filter(|(_, port)| port.parse::<u16>().is_ok());
    let host = name
        .contains('/')
        .then_some(host.map_or(first, |(host, _)| host));
    let is_word = |part: &str| {
        part.starts_with(|c: char| c.is_ascii_alphanumeric())
            && !part.contains("..")
            && part
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
    };
    if !path.split('/').chain(host).chain([tag]).all(is_word) || name.contains(char::is_uppercase) {
        return Err(format!(
            "{text:?} is not an image name: expected lower-case NAME[:TAG], such as web or shop/web:2"
        ));
    }
    Ok(format!("{name}:{tag}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_normalised() {
        for (text, name) in [
            ("web", "web:latest"),
            ("docker.io/library/web:V2", "web:V2"),
            ("localhost:5000/a/b", "localhost:5000/a/b:latest"),
        ] {
            assert_eq!(built_image_name(text).as_deref(), Ok(name));
        }
    }

    #[test]
    fn malformed_and_reserved_names_are_refused() {
        for text in [
            "",
            "host",
            "Web",
            "/a",
            "a/",
            "a:",
            "a:b:c",
            "a+b",
            "a@sha256:0",
            "a..b",
            &"a".repeat(160),
        ] {
            assert!(built_image_name(text).is_err(), "{text}");
        }
    }

    #[test]
    fn only_a_built_images_reference_has_an_architecture() {
        let image = BuiltImage {
            digest: "ab".into(),
            arch: "x86_64".into(),
            ..BuiltImage::default()
        };
        let expected = BuiltReference {
            name: "web",
            arch: "x86_64",
            digest: "ab",
        };
        assert_eq!(
            BuiltReference::parse(&image.reference("web:latest")),
            Some(expected)
        );
        assert_eq!(BuiltReference::parse("web@sha256:ab"), None);
    }
}
