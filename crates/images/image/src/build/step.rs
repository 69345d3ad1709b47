//! Takes a step from the cache, carries it out, or waits for its sandbox.

use std::path::Path;
use std::{fs, io};

use prism_dockerfile::{FileSource, StepAction};
use prism_fs::if_found;
use prism_runtime::StepInputs;
use prism_types::image_build::{LayerBlob, StageRoot, StepOutcome};
use serde::{Deserialize, Serialize};

use super::cache::StepResult;
use super::context_tree::ContextTree;
use super::key::{SourceIdentity, step_key};
use super::layer_tree::LayerTree;
use super::tree::FileTree;
use super::workspace::BuildWorkspace;
use super::{binds, commit, copy, invalid};
use crate::manifest::LAYERS_MAX;
use crate::{OwnerMapping, layer};

const SINGLE_USER_WARNING: &str = "the node's account has no subordinate IDs, so files that RUN changes or COPY --from reads belong to root and can lose setuid bits and capabilities; see `prismctl doctor`";

/// A step that missed the cache.
#[derive(Serialize, Deserialize)]
struct PendingStep {
    root: StageRoot,
    /// The keys to store the result under. The last is by content.
    keys: Vec<String>,
}

impl BuildWorkspace<'_> {
    pub(super) fn apply(&self, inputs: &StepInputs) -> io::Result<StepOutcome> {
        let reads_layers = inputs
            .action
            .sources()
            .into_iter()
            .any(|from| *from != FileSource::Context);
        // Other steps write their owners straight into the layer's archive.
        let reads_owners = reads_layers || matches!(inputs.action, StepAction::Run(_));
        if reads_owners && layer::owners() == OwnerMapping::Caller {
            self.warn(SINGLE_USER_WARNING)?;
        }
        let identities = reads_layers.then_some(SourceIdentity::Layers).into_iter();
        let mut step = PendingStep {
            root: inputs.root.clone(),
            keys: Vec::new(),
        };
        for identity in identities.chain([SourceIdentity::Contents]) {
            let key = step_key(self, inputs, identity)?;
            if !inputs.no_cache
                && let Some(result) = self.cached(&key)?
            {
                self.remember(&step.keys, &result)?;
                return extend(step.root, result).map(StepOutcome::Cached);
            }
            step.keys.push(key);
        }
        let layer = match &inputs.action {
            StepAction::Copy(action) => copy::copy(self, inputs, action)?,
            StepAction::Workdir(action) => copy::create_workdir(self, &inputs.root, action)?,
            StepAction::Run(action) => {
                check_layer_count(&step.root)?;
                let key = step.keys.last().cloned().unwrap_or_default();
                fs::write(
                    self.dir.join("pending").join(&key),
                    serde_json::to_vec(&step)?,
                )?;
                let context = binds::store_mounted_context(self, &inputs.context, action)?;
                return Ok(StepOutcome::NeedsRun(key, context));
            }
        };
        self.complete(step, layer).map(StepOutcome::Built)
    }

    pub(super) fn commit(&self, key: &str, upper: &Path) -> io::Result<StageRoot> {
        let unknown = || invalid("the build has no such step on this node");
        hex::decode(key).map_err(|_| unknown())?;
        let bytes = if_found(fs::read(self.dir.join("pending").join(key)))?.ok_or_else(unknown)?;
        let step: PendingStep = serde_json::from_slice(&bytes)?;
        let layer = commit::pack_upper(self, &step.root, upper)?;
        self.complete(step, layer)
    }

    fn complete(&self, step: PendingStep, layer: Option<LayerBlob>) -> io::Result<StageRoot> {
        let history = step.keys.last().cloned().unwrap_or_default();
        let result = StepResult { history, layer };
        self.remember(&step.keys, &result)?;
        extend(step.root, result)
    }

    pub(super) fn source_tree<'i>(
        &self,
        inputs: &'i StepInputs,
        from: &FileSource,
    ) -> io::Result<Box<dyn FileTree + 'i>> {
        if *from == FileSource::Context {
            return Ok(Box::new(ContextTree::new(&inputs.context)));
        }
        Ok(Box::new(LayerTree::open(self, source_root(inputs, from)?)?))
    }
}

pub(super) fn source_root<'i>(
    inputs: &'i StepInputs,
    from: &FileSource,
) -> io::Result<&'i StageRoot> {
    let found = inputs.sources.iter().find(|(source, _)| source == from);
    found
        .map(|(_, root)| root)
        .ok_or_else(|| invalid(format!("the step lacks its source {from:?}")))
}

pub(super) fn extend(mut root: StageRoot, result: StepResult) -> io::Result<StageRoot> {
    root.history = result.history;
    if let Some(layer) = result.layer {
        check_layer_count(&root)?;
        // Overlayfs refuses a directory that is listed twice.
        root.unpacked.retain(|name| *name != layer.diff);
        root.unpacked.insert(0, layer.diff.clone());
        root.layers.push(layer);
    }
    Ok(root)
}

fn check_layer_count(root: &StageRoot) -> io::Result<()> {
    match root.layers.len() < LAYERS_MAX {
        true => Ok(()),
        false => Err(invalid(format!(
            "the image already has the maximum of {LAYERS_MAX} layers; combine RUN or COPY instructions"
        ))),
    }
}
