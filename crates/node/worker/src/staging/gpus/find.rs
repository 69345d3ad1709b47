//! Discovers this node's GPUs from their device files.

use std::fs;
use std::path::{Path, PathBuf};

use prism_fs::entries;
use prism_types::{Bytes, GpuDevice};

use super::describe::model_name;

const AMD_VENDOR: &str = "0x1002";

#[derive(Clone, Debug)]
pub(crate) struct Gpu {
    pub file: PathBuf,
    pub is_nvidia: bool,
    /// Identifies the GPU on this host: a UUID, or its index.
    pub id: String,
    /// The index among all of the host's GPUs, as in `nvidia-smi`.
    pub number: usize,
    pub device: GpuDevice,
}

/// A device file, the GPU's UUID, and what the driver's files say about it.
type FoundGpu = (PathBuf, Option<String>, GpuDevice);

fn numbered_devices(dir: &str, prefix: &str) -> Vec<(u32, PathBuf)> {
    let mut all: Vec<_> = entries(Path::new(dir))
        .filter_map(|(name, path)| Some((name.strip_prefix(prefix)?.parse().ok()?, path)))
        .collect();
    all.sort();
    all
}

/// Lists NVIDIA device files and UUIDs in PCI bus order, like `nvidia-smi`. The minor numbers may
/// be in a different order.
fn nvidia() -> Vec<FoundGpu> {
    let gpu_info: Vec<(String, String)> = entries(Path::new("/proc/driver/nvidia/gpus"))
        .filter_map(|(bus, dir)| Some((bus, fs::read_to_string(dir.join("information")).ok()?)))
        .collect();
    if !gpu_info.is_empty() && !Path::new("/dev/nvidia-uvm").exists() {
        // After a boot, the first CUDA program creates the device files, but it cannot do so in a sandbox.
        let minors = (0..gpu_info.len())
            .map(|minor| format!("-c={minor}"))
            .chain(["-c=255".to_owned()]);
        for arguments in [minors.collect(), vec!["-u".to_owned(), "-c=0".to_owned()]] {
            // On failure, CUDA reports the missing devices.
            let _ = std::process::Command::new("nvidia-modprobe")
                .args(arguments)
                .output();
        }
    }
    let field = |text: &str, name: &str| {
        Some(
            text.lines()
                .find_map(|line| line.strip_prefix(name))?
                .trim()
                .to_owned(),
        )
    };
    let info_for = |minor: u32| {
        gpu_info
            .iter()
            .find(|(_, text)| field(text, "Device Minor:") == Some(minor.to_string()))
    };
    let mut files = numbered_devices("/dev", "nvidia");
    files.retain(|(minor, _)| gpu_info.is_empty() || info_for(*minor).is_some());
    files.sort_by_key(|(minor, _)| info_for(*minor));
    files
        .into_iter()
        .map(|(minor, file)| {
            let read = |name| info_for(minor).and_then(|(_, text)| field(text, name));
            let device = GpuDevice {
                model: read("Model:").and_then(|name| model_name(&name)),
                ..GpuDevice::default()
            };
            let id = read("GPU UUID:").filter(|id| !id.contains('?'));
            (file, id, device)
        })
        .collect()
}

fn amd() -> Vec<FoundGpu> {
    let read = |minor: u32, name: &str| {
        fs::read_to_string(format!("/sys/class/drm/renderD{minor}/device/{name}")).ok()
    };
    let is_amd = |minor: &u32| read(*minor, "vendor").is_some_and(|it| it.trim() == AMD_VENDOR);
    let describe = |minor: u32| GpuDevice {
        // Only server cards have a product name.
        model: read(minor, "product_name").and_then(|name| model_name(&name)),
        memory: read(minor, "mem_info_vram_total")
            .and_then(|bytes| bytes.trim().parse().ok())
            .map(Bytes),
        ..GpuDevice::default()
    };
    numbered_devices("/dev/dri", "renderD")
        .into_iter()
        .filter(|(minor, _)| Path::new("/dev/kfd").exists() && is_amd(minor))
        .map(|(minor, file)| (file, None, describe(minor)))
        .collect()
}

/// Returns the GPUs that this process may use. AMD GPUs are ignored next to NVIDIA ones, where they
/// are usually integrated graphics.
pub(crate) fn find() -> Vec<Gpu> {
    let (all, is_nvidia) = Some(nvidia())
        .filter(|all| !all.is_empty())
        .map_or_else(|| (amd(), false), |all| (all, true));
    let variables: &[&str] = if is_nvidia {
        &["CUDA_VISIBLE_DEVICES"]
    } else {
        &["ROCR_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES"]
    };
    let visible = variables.iter().find_map(|name| std::env::var(name).ok());
    let gpu = |(number, (file, id, device)): (usize, FoundGpu)| {
        let id = id.unwrap_or_else(|| number.to_string());
        let selects = |word: &str| {
            word.parse() == Ok(number) || word.starts_with("GPU-") && id.starts_with(word)
        };
        visible
            .as_ref()
            .is_none_or(|list| list.split(',').map(str::trim).any(selects))
            .then_some(Gpu {
                file,
                is_nvidia,
                id,
                number,
                device,
            })
    };
    all.into_iter().enumerate().filter_map(gpu).collect()
}
