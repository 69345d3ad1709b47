//! Opens the images that a build starts from or copies from.

use std::io;
use std::path::Path;

use prism_fs::if_found;
use prism_objects::{pin, sha256_of};
use prism_types::image_build::{BuildBase, LayerBlob, StageRoot};

use super::cache::StepResult;
use super::workspace::BuildWorkspace;
use super::{commit, invalid, step};
use crate::source::Source;
use crate::{StartConfig, layer, manifest};

/// An estimate, for the bound on the step cache.
const SKELETON_BYTES: u64 = 4 << 20;

impl BuildWorkspace<'_> {
    pub(super) fn open_host(&self) -> io::Result<BuildBase> {
        let root = StageRoot {
            host_skeleton: Some(self.host_skeleton()?),
            ..StageRoot::default()
        };
        Ok(BuildBase { root, config: None })
    }

    pub(super) fn open_loaded(&self, name: &str) -> io::Result<BuildBase> {
        let lock = self.lock()?;
        let (unpacked, blobs) = self.store.resolve_blobs(name).map_err(invalid)?;
        // Without these settings the result could be wrong. A stack falls back to Docker.
        let blobs = blobs.ok_or_else(|| {
            let problem = format!(
                "image {name} was loaded without its ONBUILD, SHELL and EXPOSE settings, as older versions of Prism did; load it again with `prismctl image load`"
            );
            io::Error::new(io::ErrorKind::Unsupported, problem)
        })?;
        for name in &unpacked {
            self.pin_unpacked(name, &lock)?;
        }
        let mut has_blobs = blobs.layers.is_some();
        let layers = blobs.layers.unwrap_or_default();
        for layer in &layers {
            has_blobs &= if_found(self.pin_layer(layer, &lock))?.is_some();
        }
        drop(lock);
        let mut base = self.base(layers, unpacked, blobs.config.into_bytes())?;
        if !has_blobs {
            base.root = self.repack(&base.root)?;
        }
        Ok(base)
    }

    /// Creates new blobs from unpacked layers, such as those restored from a backup.
    fn repack(&self, original: &StageRoot) -> io::Result<StageRoot> {
        let mut root = StageRoot {
            host_skeleton: original.host_skeleton.clone(),
            ..StageRoot::default()
        };
        for name in original.unpacked.iter().rev() {
            let identity = serde_json::to_vec(&("repack", &root, name))?;
            let (key, _) = sha256_of(&identity[..])?;
            let result = match self.cached(&key)? {
                Some(result) => result,
                None => {
                    let files = layer::directory(&self.store.dir, name);
                    let result = StepResult {
                        history: key.clone(),
                        layer: commit::pack_upper(self, &root, &files)?,
                    };
                    self.remember(&[key], &result)?;
                    result
                }
            };
            root = step::extend(root, result)?;
        }
        Ok(root)
    }

    pub(super) fn open_layout(&self, dir: &Path) -> io::Result<BuildBase> {
        let lock = self.lock()?;
        let source =
            Source::open(dir, self.store.limits, || self.store.spool()).map_err(invalid)?;
        let image = manifest::find(&source, None).map_err(invalid)?;
        let unpacked = self
            .store
            .unpack(&source, &image, None, &lock)
            .map_err(invalid)?;
        for name in &unpacked {
            self.pin_unpacked(name, &lock)?;
        }
        drop(lock);
        let mut layers = Vec::new();
        for layer in image.layers {
            let (digest, size) = layer
                .stored
                .ok_or_else(|| invalid("the base image is not an OCI layout"))?;
            pin(&dir.join(&layer.blob), &self.blob(&digest))?;
            layers.push(LayerBlob {
                diff: layer.diff,
                digest,
                size,
            });
        }
        self.base(layers, unpacked, image.config)
    }

    fn base(
        &self,
        layers: Vec<LayerBlob>,
        unpacked: Vec<String>,
        config: Vec<u8>,
    ) -> io::Result<BuildBase> {
        let parsed = StartConfig::parse(&config)
            .map_err(|error| invalid(format!("the image's configuration is invalid: {error}")))?;
        let root = StageRoot {
            history: String::new(),
            host_skeleton: parsed
                .has_host_base()
                .then(|| self.host_skeleton())
                .transpose()?,
            layers,
            unpacked,
        };
        Ok(BuildBase {
            root,
            config: Some(String::from_utf8(config).map_err(invalid)?),
        })
    }

    /// Stores the host image's files as a layer, in which steps look up accounts, links and modes.
    fn host_skeleton(&self) -> io::Result<String> {
        let (name, _) = sha256_of(format!("host {}", self.host.version).as_bytes())?;
        let lock = self.lock()?;
        layer::put(&self.store.dir, &name, |dir| {
            (self.host.populate)(&dir.join("fs"))
        })
        .map_err(io::Error::other)?;
        self.pin_unpacked(&name, &lock)?;
        drop(lock);
        // A cache entry keeps the layer for the next build.
        let layer = LayerBlob {
            diff: name.clone(),
            digest: name.clone(),
            size: SKELETON_BYTES,
        };
        let result = StepResult {
            history: String::new(),
            layer: Some(layer),
        };
        self.remember(std::slice::from_ref(&name), &result)?;
        Ok(name)
    }
}
