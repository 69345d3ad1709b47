//! Downloads a job's `inputs` into its directory, which is removed when the job finishes.

use std::io::ErrorKind;

use prism_spec::JobSpec;
use prism_types::JobId;

use super::StagedInputs;
use crate::{Config, Disk};

pub(super) fn stage(
    config: &Config,
    job: JobId,
    spec: &JobSpec,
    staged: &mut StagedInputs,
) -> Result<(), String> {
    if spec.attached.inputs.is_empty() {
        return Ok(());
    }
    let bucket = config
        .offers
        .bucket
        .as_ref()
        .ok_or("inputs: this node has no --bucket")?;
    let directory = crate::inputs::dir(&config.data_dir, job).join("bucket");
    std::fs::create_dir_all(&directory).map_err(super::of("inputs"))?;
    let mut allowed = spec
        .resources
        .disk
        .max(prism_runtime::Scratch::DEFAULT_DISK)
        .0;
    for (index, input) in spec.attached.inputs.iter().enumerate() {
        let path = directory.join(index.to_string());
        let size_file = path.with_extension("size");
        // After a restart or a failure, completed downloads are reused and still count.
        let size: u64 = if path.exists() {
            std::fs::read_to_string(&size_file)
                .ok()
                .and_then(|text| text.parse().ok())
                .unwrap_or(0)
        } else {
            // The bucket refuses any key that could leave this prefix.
            let key = format!("inputs/{}/{}", spec.namespace, input.key);
            let limit = Disk::of(&directory).map_or(allowed, |disk| disk.bytes.free.min(allowed));
            let saved = match key.strip_suffix('/') {
                Some(prefix) => bucket.download_all(prefix, &path, limit),
                None => bucket.download(&key, &path, limit),
            };
            saved.map_err(|e| {
                let fix = match e.kind() {
                    ErrorKind::StorageFull if limit == allowed => "; raise resources.disk",
                    ErrorKind::StorageFull => "; free disk space on the node",
                    _ => "",
                };
                format!("inputs: cannot download {key} from the bucket: {e}{fix}")
            })?
        };
        std::fs::write(size_file, size.to_string()).map_err(super::of("inputs"))?;
        allowed = allowed.saturating_sub(size);
        staged.show(path, &input.at, true);
    }
    Ok(())
}
