//! Checks what image pulls and the networks of runs need from this machine.

use std::fs::File;

use prism_runtime::Capability;

const TUN: &str = "/dev/net/tun";

pub fn checks() -> Vec<Capability> {
    vec![certificates(!prism_http::roots_pem().is_empty()), tun(TUN)]
}

fn certificates(has_roots: bool) -> Capability {
    let found = match has_roots {
        true => Ok("trusted certificate authorities found".to_owned()),
        false => Err("no trusted certificate authorities".to_owned()),
    };
    let lost = "HTTPS requests to public registries, buckets and webhooks fail; install the ca-certificates package, or set SSL_CERT_FILE to a PEM bundle";
    optional("ca-certificates", found, lost)
}

/// Opens the device, because a container's device rules can forbid one that exists.
fn tun(path: &str) -> Capability {
    let found = match File::options().read(true).write(true).open(path) {
        Ok(_) => Ok(format!("{path} can be opened")),
        Err(e) => Err(format!("{path}: {e}")),
    };
    let lost = "jobs, sandboxes and agents cannot use `network`, `publish` or `model_apis`; /dev/net/tun must exist with mode 0666 (in Docker, add --device /dev/net/tun; in Kubernetes, mount it from the node)";
    optional("tun-device", found, lost)
}

fn optional(name: &str, found: Result<String, String>, lost: &str) -> Capability {
    let works = found.is_ok();
    let (Ok(found) | Err(found)) = found;
    Capability {
        name: name.to_owned(),
        works,
        found,
        lost: if works { "" } else { lost }.to_owned(),
        required: false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_missing_tun_device_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let check = tun(dir.path().join("tun").to_str().unwrap());
        assert!(!check.works && !check.required && check.lost.contains(TUN));
        assert!(tun("/dev/null").works);
    }

    #[test]
    fn both_pods_of_the_kubernetes_manifest_mount_the_tun_device() {
        let has_tun = |text: &&str| {
            let document: Value = serde_saphyr::from_str(text).unwrap();
            let pod = &document["spec"]["template"]["spec"];
            let entry = |list: &Value| {
                list.as_array()?
                    .iter()
                    .find(|it| it["name"] == "tun")
                    .cloned()
            };
            entry(&pod["volumes"]).is_some_and(|it| it["hostPath"]["path"] == TUN)
                && entry(&pod["containers"][0]["volumeMounts"])
                    .is_some_and(|it| it["mountPath"] == TUN)
        };
        let manifest = include_str!("../../../../../../packaging/kubernetes.yaml");
        assert_eq!(manifest.split("\n---\n").filter(has_tun).count(), 2);
    }
}
