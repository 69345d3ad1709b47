//! The smallest image: an OCI layout in a directory, with one layer that holds one file.

use std::path::Path;

use prism_e2e::TestEnv;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// The name under which the image is loaded.
pub const NAME: &str = "small:1";

/// Writes the layout into the test environment and returns its path.
pub fn write(place: &TestEnv) -> String {
    let mut layer = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_ustar();
    header.set_size(3);
    header.set_mode(0o644);
    layer
        .append_data(&mut header, "etc/small", &b"ok\n"[..])
        .expect("memory can be written");
    let layer = layer.into_inner().expect("memory can be written");
    let diff = format!("sha256:{}", sha256_hex(&layer));
    let config = json!({
        "architecture": "amd64", "os": "linux", "config": {},
        "rootfs": {"type": "layers", "diff_ids": [diff]},
    });
    let layer = blob(place, "application/vnd.oci.image.layer.v1.tar", &layer);
    let config = blob(
        place,
        "application/vnd.oci.image.config.v1+json",
        config.to_string().as_bytes(),
    );
    let media_type = "application/vnd.oci.image.manifest.v1+json";
    let manifest =
        json!({"schemaVersion": 2, "mediaType": media_type, "config": config, "layers": [layer]});
    let manifest = blob(place, media_type, manifest.to_string().as_bytes());
    let index = json!({"schemaVersion": 2, "manifests": [manifest]});
    place.write("image/index.json", index.to_string());
    let marker = place.write("image/oci-layout", r#"{"imageLayoutVersion": "1.0.0"}"#);
    let dir = Path::new(&marker).parent().expect("a file has a directory");
    dir.to_string_lossy().into_owned()
}

fn sha256_hex(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

fn blob(place: &TestEnv, media_type: &str, bytes: &[u8]) -> Value {
    let digest = sha256_hex(bytes);
    place.write(&format!("image/blobs/sha256/{digest}"), bytes);
    json!({"mediaType": media_type, "digest": format!("sha256:{digest}"), "size": bytes.len()})
}
