//! Completes the model and memory of each GPU. NVIDIA's driver has no file with the memory size, so
//! `nvidia-smi` is asked once, when the node starts.

use std::process::Command;
use std::time::{Duration, Instant};

use prism_fs::process::{BoundedRun, RunError};
use prism_types::{Bytes, GpuDevice};

use super::Gpu;
use crate::OfferConfig;

/// `nvidia-smi` initialises each idle GPU first, and hangs on a broken one.
const QUERY_TIMEOUT: Duration = Duration::from_secs(20);
const MODEL_CHARS_MAX: usize = 100;

/// One line of the output of `nvidia-smi`.
#[derive(Debug, PartialEq, Eq)]
pub struct ListedGpu {
    /// The GPU's index on the host.
    pub number: usize,
    /// The GPU's UUID.
    pub uuid: String,
    /// Its model and memory.
    pub device: GpuDevice,
}

/// Adds the values of `nvidia-smi` to those of the driver's files. The operator's settings override both.
pub(super) fn complete(gpus: &mut [Gpu], config: &OfferConfig) {
    let memory_of = |gpu: &Gpu| {
        let own = config.gpu_memory.get(&Some(gpu.number));
        own.or(config.gpu_memory.get(&None)).copied()
    };
    let is_open = |gpu: &Gpu| gpu.device.model.is_none() || memory_of(gpu).is_none();
    let listed = match gpus.iter().any(|gpu| gpu.is_nvidia && is_open(gpu)) {
        true => query(),
        false => Vec::new(),
    };
    for gpu in gpus.iter_mut() {
        let is_same = |it: &&ListedGpu| match gpu.id.starts_with("GPU-") {
            true => it.uuid == gpu.id,
            false => it.number == gpu.number,
        };
        let reported = listed.iter().find(is_same).map(|it| it.device.clone());
        let reported = reported.unwrap_or_default();
        let own = config.gpu_models.get(&Some(gpu.number));
        let model = own.or(config.gpu_models.get(&None)).cloned();
        gpu.device = GpuDevice {
            model: model.or(reported.model).or(gpu.device.model.take()),
            memory: memory_of(gpu).or(reported.memory).or(gpu.device.memory),
            ..GpuDevice::default()
        };
    }
    let named = config.gpu_models.keys().chain(config.gpu_memory.keys());
    for number in named.flatten() {
        if gpus.iter().all(|gpu| gpu.number != *number) {
            tracing::warn!(
                index = number,
                "--gpu-model or --gpu-memory names a GPU that this node does not offer"
            );
        }
    }
}

fn query() -> Vec<ListedGpu> {
    let run = BoundedRun {
        input: &[],
        deadline: Instant::now() + QUERY_TIMEOUT,
        output_max: 1 << 20,
        captures_stderr: true,
    };
    let mut command = Command::new("nvidia-smi");
    command.args([
        "--query-gpu=index,uuid,memory.total,name",
        "--format=csv,noheader,nounits",
    ]);
    match run.output(&mut command) {
        // With one broken GPU, the program fails but still lists the others.
        Ok(output) => parse_gpu_list(&String::from_utf8_lossy(&output.stdout)),
        Err(RunError::Spawn(_)) => Vec::new(),
        Err(error) => {
            tracing::warn!(%error, "nvidia-smi did not report the GPUs' memory; set it with --gpu-memory");
            Vec::new()
        }
    }
}

/// Parses lines such as `0, GPU-5fd4, 15360, Tesla T4`, and skips all others.
pub fn parse_gpu_list(text: &str) -> Vec<ListedGpu> {
    let parse = |line: &str| {
        let mut fields = line.splitn(4, ',').map(str::trim);
        let (number, uuid) = (fields.next()?.parse().ok()?, fields.next()?.to_owned());
        // A GPU that shares the host's memory reports `[N/A]`.
        let mebibytes = fields.next()?.parse::<u32>().ok();
        let device = GpuDevice {
            model: model_name(fields.next()?),
            memory: mebibytes.map(|size| Bytes::mib(size.into())),
            ..GpuDevice::default()
        };
        Some(ListedGpu {
            number,
            uuid,
            device,
        })
    };
    text.lines().filter_map(parse).collect()
}

/// Returns a printable product name, or `None` for the placeholders that drivers use.
pub(super) fn model_name(text: &str) -> Option<String> {
    let printable = text.trim().chars().filter(|c| !c.is_control());
    let name: String = printable.take(MODEL_CHARS_MAX).collect();
    let is_placeholder = name.is_empty() || name == "Unknown" || name.starts_with(['[', '?']);
    (!is_placeholder).then_some(name)
}
