//! Node resources other than CPU, memory and disk. They are advertised as labels under [`PREFIX`], which every server
//! version preserves.

use crate::{Labels, MilliGpu, Name};

/// What these labels begin with. Only a node's worker sets them.
pub const PREFIX: &str = "prism.offer/";

/// Has the number of its GPUs.
pub const GPUS: &str = "prism.offer/gpu";

/// There while sandboxes hold shares of several GPUs, or another node of the machine some, so that less can be had in one piece than is free: that piece.
pub const GPU_PIECE: &str = "prism.offer/gpu-piece";

/// Of a node with a bucket: [`ALL_SENT`], or `behind`.
pub const BUCKET: &str = "prism.offer/bucket";

/// The bucket has the outputs of all tasks that are over.
pub const ALL_SENT: &str = "all-sent";

/// Of a folder that its operator offers: `ro` or `rw`.
pub fn volume(name: &Name) -> String {
    format!("{PREFIX}volume.{name}")
}

/// What those of managed volumes begin with; they are of a namespace, and not shown with the node.
pub const MANAGED: &str = "prism.offer/managed.";

/// Of a managed volume, by its key: its size.
pub fn managed(key: &str) -> String {
    format!("{MANAGED}{key}")
}

/// Of a device that its operator offers.
pub fn device(name: &Name) -> String {
    format!("{PREFIX}device.{name}")
}

/// The GPUs of a node with these labels.
pub fn gpus(labels: &Labels) -> MilliGpu {
    labels
        .get(GPUS)
        .and_then(|text| text.parse().ok())
        .unwrap_or_default()
}
