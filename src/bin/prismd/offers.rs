//! Settings for the node's volumes, devices, GPUs, image registries and output bucket.

use std::collections::BTreeMap;
use std::os::unix::fs::FileTypeExt;
use std::path::PathBuf;

use prism_daemon::OfferConfig;
use prism_downloads::{Bucket, BucketConfig, BucketOptions, Registries};
use prism_types::{Bytes, Name};

use crate::help;

pub(crate) const FILE_KEYS: [&str; 13] = [
    "volume",
    "device",
    "gpu_model",
    "gpu_memory",
    "egress_proxy",
    "registries",
    "registry_mirror",
    "image_cache",
    "max_image_size",
    "bucket",
    "bucket_addressing",
    "bucket_profile",
    "bucket_credentials_url",
];

// Each field is both a flag and a key in the configuration file.
#[derive(Debug, Default, clap::Args, serde::Deserialize)]
#[serde(default)]
pub(crate) struct OfferArgs {
    /// Offer a directory to all jobs and sandboxes as a named volume; can be repeated
    #[arg(
        long,
        global = true,
        env = "PRISM_VOLUME",
        value_delimiter = ',',
        value_name = "NAME=DIR[:ro]"
    )]
    #[arg(help_heading = help::TASKS)]
    volume: Vec<String>,
    /// Offer a device file to all jobs and sandboxes by name; can be repeated, including with the same name
    #[arg(
        long,
        global = true,
        env = "PRISM_DEVICE",
        value_delimiter = ',',
        value_name = "NAME=FILE"
    )]
    #[arg(help_heading = help::TASKS)]
    device: Vec<String>,
    /// Report this model for all GPUs, or for the one with this index; can be repeated [default: detected]
    #[arg(long, global = true, env = "PRISM_GPU_MODEL", value_delimiter = ',')]
    #[arg(value_name = "[INDEX=]NAME", help_heading = help::TASKS)]
    gpu_model: Vec<String>,
    /// Report this memory size for all GPUs, or for the one with this index; can be repeated [default: detected]
    #[arg(long, global = true, env = "PRISM_GPU_MEMORY", value_delimiter = ',')]
    #[arg(value_name = "[INDEX=]SIZE", help_heading = help::TASKS)]
    gpu_memory: Vec<String>,
    /// Send the internet traffic of sandboxed work through this HTTP proxy; `env` uses HTTPS_PROXY and HTTP_PROXY [default: none]
    #[arg(long, global = true, env = "PRISM_EGRESS_PROXY", value_name = "URL")]
    #[arg(hide_env_values = true, help_heading = help::TASKS)]
    egress_proxy: Option<String>,
    /// Keep task outputs, snapshots and job inputs in s3://BUCKET/PREFIX or https://HOST/BUCKET/PREFIX, using the standard AWS_* environment variables
    #[arg(long, global = true, env = "PRISM_BUCKET", value_name = "URL")]
    #[arg(help_heading = help::TASKS)]
    bucket: Option<String>,
    /// Address buckets as HOST/BUCKET (path) or BUCKET.HOST (virtual) [default: path]
    #[arg(
        long,
        global = true,
        env = "PRISM_BUCKET_ADDRESSING",
        value_name = "STYLE"
    )]
    #[arg(help_heading = help::TASKS)]
    bucket_addressing: Option<String>,
    /// Read the credentials, region and endpoint for --bucket, and for repositories without keys, from this AWS profile
    #[arg(long, global = true, env = "PRISM_BUCKET_PROFILE", value_name = "NAME")]
    #[arg(help_heading = help::TASKS)]
    bucket_profile: Option<String>,
    /// Get and renew the credentials for --bucket, and for repositories without keys, at this endpoint; without it, no metadata service is contacted
    #[arg(
        long,
        global = true,
        env = "PRISM_BUCKET_CREDENTIALS_URL",
        value_name = "URL"
    )]
    #[arg(help_heading = help::TASKS)]
    bucket_credentials_url: Option<String>,
    /// Pull images only from these comma-separated registries and from mirrors [default: any registry]
    #[arg(
        long,
        global = true,
        env = "PRISM_REGISTRIES",
        value_delimiter = ',',
        value_name = "HOSTS"
    )]
    #[arg(help_heading = help::IMAGES)]
    registries: Vec<String>,
    /// Try this mirror before the registry HOST (Docker Hub by default); can be repeated
    #[arg(
        long,
        global = true,
        env = "PRISM_REGISTRY_MIRROR",
        value_delimiter = ',',
        value_name = "[HOST=]URL"
    )]
    #[arg(help_heading = help::IMAGES)]
    registry_mirror: Vec<String>,
    /// Limit on the compressed size of pulled images; the least recently used are deleted first [default: 10Gi]
    #[arg(long, global = true, env = "PRISM_IMAGE_CACHE", value_name = "SIZE")]
    #[arg(help_heading = help::IMAGES)]
    image_cache: Option<Bytes>,
    /// Refuse to pull or load an image that unpacks to more than this size [default: 128Gi]
    #[arg(long, global = true, env = "PRISM_MAX_IMAGE_SIZE", value_name = "SIZE")]
    #[arg(help_heading = help::IMAGES)]
    max_image_size: Option<Bytes>,
}

pub(crate) fn parse_named_path(
    flag: &str,
    text: &str,
) -> Result<(Name, PathBuf, Option<std::fs::FileType>), String> {
    let invalid = |why: &dyn std::fmt::Display| format!("{flag} {text}: {why}");
    let (name, path) = text
        .split_once('=')
        .ok_or_else(|| invalid(&"expected NAME=PATH"))?;
    let path = std::path::absolute(path).map_err(|e| invalid(&e))?;
    // A missing path is not fatal: after boot, a disk may mount late or a device may be unplugged.
    let file_type = path
        .metadata()
        .inspect_err(|e| {
            eprintln!(
                "prismd: {}; it will be offered once the path exists",
                invalid(e)
            )
        })
        .ok()
        .map(|meta| meta.file_type());
    Ok((name.parse().map_err(|e| invalid(&e))?, path, file_type))
}

/// An invalid value of `--gpu-model` or `--gpu-memory`.
#[derive(Debug, thiserror::Error)]
#[error("{flag} {text}: expected {expected}, once for each GPU")]
struct GpuSettingError {
    flag: &'static str,
    text: String,
    expected: &'static str,
}

/// Parses `[INDEX=]VALUE` entries.
fn by_gpu<T>(
    (flag, expected): (&'static str, &'static str),
    entries: Vec<String>,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<BTreeMap<Option<usize>, T>, GpuSettingError> {
    let mut values = BTreeMap::new();
    for text in entries {
        let (index, value) = match text.split_once('=') {
            Some((index, value)) => (index.trim().parse().ok().map(Some), value),
            None => (Some(None), text.as_str()),
        };
        let entry = index.zip(parse(value.trim()));
        if entry.is_none_or(|(index, value)| values.insert(index, value).is_some()) {
            return Err(GpuSettingError {
                flag,
                text,
                expected,
            });
        }
    }
    Ok(values)
}

fn set_gpus(
    offers: &mut OfferConfig,
    models: Vec<String>,
    memory: Vec<String>,
) -> Result<(), GpuSettingError> {
    let flag = ("--gpu-model", "a name such as A100 or 0=A100");
    offers.gpu_models = by_gpu(flag, models, |name| {
        let is_valid = (1..=100).contains(&name.len()) && !name.contains(char::is_control);
        is_valid.then(|| name.to_owned())
    })?;
    let flag = ("--gpu-memory", "a size such as 80Gi or 0=80Gi");
    offers.gpu_memory = by_gpu(flag, memory, |size| {
        size.parse().ok().filter(|it: &Bytes| *it >= Bytes::mib(1))
    })?;
    Ok(())
}

pub(crate) fn read(args: OfferArgs, file: OfferArgs) -> Result<OfferConfig, String> {
    let or_file = |from_flags: Vec<String>, from_file| {
        if from_flags.is_empty() {
            from_file
        } else {
            from_flags
        }
    };
    let mut offers = OfferConfig::default()
        .with_egress_proxy(&args.egress_proxy.or(file.egress_proxy).unwrap_or_default())
        .map_err(|why| format!("--egress-proxy: {why}"))?;
    for text in or_file(args.volume, file.volume) {
        let (name, path, _) = parse_named_path(
            "--volume",
            text.trim_end_matches(":ro").trim_end_matches(":rw"),
        )?;
        if offers
            .volumes
            .insert(name, (path, text.ends_with(":ro")))
            .is_some()
        {
            return Err(format!("--volume {text}: duplicate volume name"));
        }
    }
    for text in or_file(args.device, file.device) {
        let (name, path, file_type) = parse_named_path("--device", &text)?;
        if !path.starts_with("/dev")
            || file_type.is_some_and(|kind| !kind.is_char_device() && !kind.is_block_device())
        {
            return Err(format!(
                "--device {text}: expected a device file under /dev"
            ));
        }
        offers.devices.entry(name).or_default().push(path);
    }
    let models = or_file(args.gpu_model, file.gpu_model);
    let memory = or_file(args.gpu_memory, file.gpu_memory);
    set_gpus(&mut offers, models, memory).map_err(|why| why.to_string())?;
    offers.registries = Registries::new(
        &or_file(args.registries, file.registries),
        &or_file(args.registry_mirror, file.registry_mirror),
    )
    .map_err(|why| format!("--registry-mirror: {why}"))?;
    offers.image_cache = args
        .image_cache
        .or(file.image_cache)
        .unwrap_or(offers.image_cache);
    offers.max_image_size = args
        .max_image_size
        .or(file.max_image_size)
        .unwrap_or(offers.max_image_size);
    offers.bucket_config = BucketConfig::of_node(BucketOptions {
        addressing: args.bucket_addressing.or(file.bucket_addressing),
        profile: args.bucket_profile.or(file.bucket_profile),
        credentials_url: args.bucket_credentials_url.or(file.bucket_credentials_url),
    });
    offers.bucket = args
        .bucket
        .or(file.bucket)
        .map(|url| Bucket::new(&url, &offers.bucket_config))
        .transpose()
        .map_err(|why| format!("--bucket: {why}"))?;
    Ok(offers)
}
