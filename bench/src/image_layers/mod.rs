//! `image-layers`: compares the first run of an image of six layers on a slow link with its download alone.

mod registry;

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use prism_types::Digest;
use serde_json::{Value, json};

use crate::dev_server::DevServer;
use crate::release_pair::released_bin_dir;
use crate::shell::Shell;
use crate::stats::{ratio, round};
use crate::{Scale, servers};
use registry::{RegistryFiles, serve_slowly};

const LAYERS: usize = 6;
const LINK_BITS_PER_S: u64 = 100_000_000;
const OCI: &str = "application/vnd.oci.image";

pub fn run(scale: Scale) -> Result<Value> {
    let shell = Shell::new()?;
    // Each layer has Python's standard library. With equal sizes, several layers
    // arrive at the very end, which is the worst case.
    let contents = scale.pick("/usr/lib/python3.*", "/usr/lib/python3.*/json");
    shell.time(&format!(
        "for n in $(seq {LAYERS}); do
            mkdir own$n
            tar -chf $n.tar --ignore-failed-read own$n /bin/true $(ldd /bin/true | grep -o '/[^ ]*') {contents}
            gzip -1k $n.tar
        done"
    ))?;
    let files = image_files(shell.home())?;
    let paths = Vec::from_iter(files.keys().filter(|it| it.contains("/blobs/")).cloned());
    let compressed_bytes: usize = paths.iter().map(|path| files[path].1.len()).sum();
    let address = serve_slowly(files, LINK_BITS_PER_S)?;

    let urls = Vec::from_iter(paths.iter().map(|path| format!("{address}{path}")));
    let download = shell.time(&format!("curl -fsS {} > /dev/null", urls.join(" ")))?;
    let image = format!("{address}/bench");
    let pull = |bin_dir: &Path| -> Result<Duration> {
        let server = DevServer::start(bin_dir)?;
        Ok(server
            .run(("--image", image.as_ref()), &["/bin/true"])?
            .duration)
    };
    // The link sets the pace, so one round is enough.
    let pull_s = pull(&servers::bin_dir()?)?.as_secs_f64();
    let download_s = download.as_secs_f64();
    let mut metrics = json!({
        "quick": scale.quick,
        "layers": LAYERS,
        "compressed_bytes": compressed_bytes,
        "link_bits_per_s": LINK_BITS_PER_S,
        "download_s": round(download_s),
        "pull_s": round(pull_s),
        "pull_vs_download": ratio(pull_s, download_s),
    });
    if let Some(dir) = released_bin_dir() {
        let released_s = pull(&dir)?.as_secs_f64();
        metrics["released_pull_s"] = json!(round(released_s));
        metrics["released_vs_download"] = json!(ratio(released_s, download_s));
    }
    Ok(metrics)
}

/// Builds the image `bench` from `N.tar` and `N.tar.gz` in `dir`.
fn image_files(dir: &Path) -> Result<RegistryFiles> {
    let mut files = RegistryFiles::new();
    let digest_of = |bytes: &[u8]| format!("sha256:{}", Digest::of(bytes));
    let mut add = |group: &str, kind: &str, bytes: Vec<u8>| {
        let (digest, media_type) = (digest_of(&bytes), format!("{OCI}.{kind}"));
        let descriptor = json!({"mediaType": media_type, "digest": digest, "size": bytes.len()});
        if group == "manifests" {
            let latest = "/v2/bench/manifests/latest".to_owned();
            files.insert(latest, (media_type.clone(), bytes.clone()));
        }
        files.insert(format!("/v2/bench/{group}/{digest}"), (media_type, bytes));
        descriptor
    };
    let (mut layers, mut diff_ids) = (Vec::new(), Vec::new());
    for n in 1..=LAYERS {
        diff_ids.push(digest_of(&std::fs::read(dir.join(format!("{n}.tar")))?));
        let blob = std::fs::read(dir.join(format!("{n}.tar.gz")))?;
        layers.push(add("blobs", "layer.v1.tar+gzip", blob));
    }
    let arch = std::env::consts::ARCH
        .replace("x86_64", "amd64")
        .replace("aarch64", "arm64");
    let rootfs = json!({"type": "layers", "diff_ids": diff_ids});
    let config = json!({"os": "linux", "architecture": arch, "config": {}, "rootfs": rootfs});
    let config = add("blobs", "config.v1+json", config.to_string().into());
    let manifest = json!({"schemaVersion": 2, "config": config, "layers": layers});
    add("manifests", "manifest.v1+json", manifest.to_string().into());
    Ok(files)
}
