//! The cache of images, uploads and persistent volumes that local runs share.

use std::path::PathBuf;

use prism_content::Registries;

use crate::LocalError;
use crate::dirs;

/// The cache directory, if there is a state directory.
pub fn cache_dir() -> Option<PathBuf> {
    Some(dirs::state()?.join("cache"))
}

/// Builds an embedded node's image and egress settings from the environment variables that `prismd` reads.
///
/// # Errors
/// Fails if a registry, mirror, proxy or size is invalid.
pub(crate) fn offer_config() -> Result<prism_daemon::OfferConfig, LocalError> {
    let list = |name| {
        Vec::from_iter(
            std::env::var(name)
                .unwrap_or_default()
                .split_terminator(',')
                .map(str::to_owned),
        )
    };
    let (defaults, registries) = (
        prism_daemon::OfferConfig::default()
            .with_egress_proxy(&std::env::var("PRISM_EGRESS_PROXY").unwrap_or_default())
            .map_err(|why| LocalError::usage(format!("PRISM_EGRESS_PROXY: {why}")))?,
        Registries::new(&list("PRISM_REGISTRIES"), &list("PRISM_REGISTRY_MIRROR"))
            .map_err(LocalError::usage)?,
    );
    let size = |name| {
        list(name)
            .first()
            .map(|size| size.parse::<prism_types::Bytes>())
            .transpose()
            .map_err(|e| LocalError::usage(format!("{name}: {e}")))
    };
    Ok(prism_daemon::OfferConfig {
        registries,
        image_cache: size("PRISM_IMAGE_CACHE")?.unwrap_or(defaults.image_cache),
        max_image_size: size("PRISM_MAX_IMAGE_SIZE")?.unwrap_or(defaults.max_image_size),
        ..defaults
    })
}
