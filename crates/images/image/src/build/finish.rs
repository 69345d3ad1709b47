//! Writes a built image's configuration and manifest.

use std::fs::File;
use std::io::{self, Read};

use prism_dockerfile::ImageConfig;
use prism_objects::{ObjectDir, UseTime, sha256_of};
use prism_runtime::BuildReport;
use prism_types::image_build::{BuildOutput, LayerBlob, StageRoot};
use serde_json::{Value, json};

use super::archive::LayerArchive;
use super::invalid;
use super::workspace::BuildWorkspace;
use crate::StartConfig;
use crate::source::DOCUMENT_MAX;
use crate::stream::Compression;

impl BuildWorkspace<'_> {
    pub(super) fn finish(&self, root: &StageRoot, config: &ImageConfig) -> io::Result<BuildReport> {
        let mut layers = root.layers.clone();
        if layers.is_empty() {
            // Runtimes refuse an image without layers.
            layers.push(LayerArchive::create(self, root)?.store()?);
        }
        let diffs = Vec::from_iter(layers.iter().map(|layer| format!("sha256:{}", layer.diff)));
        // Without a creation time, an unchanged build has the same digest and causes no rollout.
        let config = config.to_json(&diffs, None);
        let (config_digest, config_size) = sha256_of(&config[..])?;
        if config_size > DOCUMENT_MAX {
            return Err(invalid(format!(
                "the image's configuration exceeds {DOCUMENT_MAX} bytes"
            )));
        }
        StartConfig::parse(&config).map_err(invalid)?;
        let descriptors = layers
            .iter()
            .map(|layer| self.describe_layer(layer))
            .collect::<io::Result<Vec<_>>>()?;
        let manifest = serde_json::to_vec(&json!({
            "schemaVersion": 2,
            "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": descriptor("config.v1+json", &config_digest, config_size),
            "layers": descriptors,
        }))?;
        let (manifest_digest, _) = sha256_of(&manifest[..])?;
        let documents = [
            (config_digest, &config[..]),
            (manifest_digest.clone(), &manifest[..]),
        ];
        ObjectDir::new(self.dir.join("blobs"), UseTime::Changed).put(&documents)?;
        // The steps synced the layers' contents, but not their names.
        prism_fs::sync(self.store.dir.join("layers"))?;
        let digests = layers
            .iter()
            .map(|layer| &layer.digest)
            .chain(documents.iter().map(|it| &it.0));
        let blobs = digests
            .map(|digest| (digest.clone(), self.blob(digest)))
            .collect();
        let output = BuildOutput {
            manifest: manifest_digest,
            warnings: self.warnings()?,
        };
        Ok(BuildReport::Finished(output, blobs))
    }

    fn describe_layer(&self, layer: &LayerBlob) -> io::Result<Value> {
        let mut start = Vec::new();
        File::open(self.blob(&layer.digest))?
            .take(8)
            .read_to_end(&mut start)?;
        let kind = match Compression::detect(&start) {
            Compression::Gzip => "layer.v1.tar+gzip",
            Compression::Zstd => "layer.v1.tar+zstd",
            Compression::None | Compression::Unsupported(_) => "layer.v1.tar",
        };
        Ok(descriptor(kind, &layer.digest, layer.size))
    }
}

fn descriptor(kind: &str, digest: &str, size: u64) -> Value {
    json!({
        "mediaType": format!("application/vnd.oci.image.{kind}"),
        "digest": format!("sha256:{digest}"),
        "size": size,
    })
}
