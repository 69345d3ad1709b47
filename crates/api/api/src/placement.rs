//! API types for a node's GPUs and the terms of its score.

use prism_types::{Bytes, GpuDevice};

wire! {
    /// One GPU of a node.
    pub struct GpuView {
        /// Product name; `null` if unknown.
        pub model: Option<String>,
        /// Total memory; `null` if unknown.
        pub memory_bytes: Option<u64>,
    }

    /// One term of a node's score.
    pub struct ScoreTermView {
        /// Name of the term's weight in `--score-weights`, such as `load` or `strand`.
        pub name: String,
        /// The term's part of the score.
        pub value: f64,
    }
}

impl From<&GpuDevice> for GpuView {
    fn from(device: &GpuDevice) -> Self {
        Self {
            model: device.model.clone(),
            memory_bytes: device.memory.map(|size| size.0),
        }
    }
}

impl crate::NodeView {
    /// Lists the node's GPUs by kind, such as `2 x Tesla T4 15Gi`. Empty if it reports none.
    pub fn gpu_summary(&self) -> String {
        let devices = self.gpus.iter().flatten().map(|gpu| GpuDevice {
            model: gpu.model.clone(),
            memory: gpu.memory_bytes.map(Bytes),
            ..GpuDevice::default()
        });
        GpuDevice::summary(&devices.collect::<Vec<_>>())
    }
}
