//! The constraints that select GPUs. They rule out nodes, and also single devices of a node.

use prism_types::{Bytes, GpuDevice};

use crate::{Constraint, PlacementRules};

impl Constraint {
    /// The prefix of the keys that describe a GPU instead of a node.
    pub const GPU_PREFIX: &str = "node.gpu.";
    /// The key for words of a GPU's product name.
    pub const GPU_MODEL: &str = "node.gpu.model";
    /// The key for the least memory of each GPU.
    pub const GPU_MIN_MEMORY: &str = "node.gpu.min_memory";

    /// Whether the constraint selects GPUs.
    pub fn is_for_gpus(&self) -> bool {
        self.key == Self::GPU_MODEL || self.key == Self::GPU_MIN_MEMORY
    }

    /// Whether a GPU meets this GPU constraint. An unknown model or size meets none, even a negated one.
    pub fn accepts_gpu(&self, device: &GpuDevice) -> bool {
        let mut values = self.values.iter();
        if self.key == Self::GPU_MODEL {
            let model = device.model.as_deref();
            return model.is_some_and(|name| values.any(|it| has_words(name, it)) != self.negated);
        }
        device
            .memory
            .is_some_and(|size| values.any(|it| it.parse().is_ok_and(|min: Bytes| size >= min)))
    }
}

impl PlacementRules {
    /// The constraints that select GPUs.
    pub fn gpu_constraints(&self) -> impl Iterator<Item = &Constraint> {
        self.constraints.iter().filter(|it| it.is_for_gpus())
    }

    /// Whether any constraint selects GPUs.
    pub fn selects_gpus(&self) -> bool {
        self.gpu_constraints().next().is_some()
    }

    /// Whether the work may use a GPU.
    pub fn accepts_gpu(&self, device: &GpuDevice) -> bool {
        self.gpu_constraints().all(|it| it.accepts_gpu(device))
    }

    /// Whether the work may use several kinds of these GPUs, so that only their node knows which it holds.
    pub fn spans_gpu_kinds<'a>(&self, devices: impl IntoIterator<Item = &'a GpuDevice>) -> bool {
        GpuDevice::are_mixed(devices.into_iter().filter(|it| self.accepts_gpu(it)))
    }
}

/// The words of a product name. Vendors separate them with spaces or hyphens.
pub(crate) fn model_words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty())
}

/// Compares whole words, because an A10 is not an A100.
fn has_words(name: &str, wanted: &str) -> bool {
    model_words(wanted).all(|word| model_words(name).any(|own| own.eq_ignore_ascii_case(word)))
}
