//! Compares an image with a spec's `platform`. The engine only warns about a mismatch.

use bollard::models::ImageInspect;
use prism_driver::{DriverError, DriverResult};

/// Returns the image if it matches `wanted`, given as `OS[/ARCHITECTURE[/VARIANT]]`.
pub(super) fn check(image: ImageInspect, wanted: Option<&str>) -> DriverResult<ImageInspect> {
    let Some(wanted) = wanted else {
        return Ok(image);
    };
    let actual = [&image.os, &image.architecture, &image.variant]
        .map(|part| part.as_deref().unwrap_or_default());
    let parts = wanted.split('/').map(|part| match part {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        "i386" => "386",
        other => other,
    });
    if parts
        .zip(actual)
        .all(|(part, found)| found.is_empty() || part == found)
    {
        return Ok(image);
    }
    Err(DriverError::Unsupported(format!(
        "the image is for {}, but `platform` is {wanted}; use an image for that platform",
        actual.join("/").trim_end_matches('/')
    )))
}
