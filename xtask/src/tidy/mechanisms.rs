//! Refuses private copies of mechanisms that have one shared implementation.

use anyhow::Result;

use crate::repo::Repo;

struct Mechanism {
    /// Source text that indicates a copy.
    patterns: &'static [&'static str],
    /// What to use instead.
    replacement: &'static str,
    /// Path prefixes of the implementation and of the exceptions, each with its reason in a comment.
    allowed: &'static [&'static str],
}

const MECHANISMS: &[Mechanism] = &[
    Mechanism {
        patterns: &["fs::rename(", ".persist(", ".persist_noclobber("],
        replacement: "prism_fs::AtomicWrite or prism_objects::ObjectDir",
        allowed: &[
            "crates/base/fs/",
            "crates/files/objects/",
            // Raft has its own disk layer.
            "crates/store/raft/",
            // These move directories, sockets or existing files.
            "crates/vm/jail/src/registry.rs",
            "crates/vm/microvm/src/host_image.rs",
            "crates/vm/microvm/src/snapshot/memory.rs",
            "crates/runtime/native/src/spares.rs",
            "crates/vm/vm/src/disks/snapshots.rs",
            "crates/agents/agent-files/src/workdir/restore.rs",
            "crates/files/downloads/src/bucket/download.rs",
            "crates/files/downloads/src/trees.rs",
            "crates/images/image/src/layer.rs",
            "crates/images/image/src/snapshot/restore.rs",
            "crates/images/image/src/store.rs",
            "crates/images/image/src/store/copies.rs",
            "crates/models/meter-hub/src/records/retention.rs",
            "crates/network/proxy/src/process/log.rs",
            "crates/node/worker/src/staging/bytecode/sandbox.rs",
            "crates/runtime/sandbox/src/channel/file_session/rename.rs",
            "crates/runtime/sandbox/src/child/trial.rs",
            "crates/runtime/sandbox/src/scratch.rs",
            "crates/agents/agent-host/src/server.rs",
            "crates/backups/backup-service/src/cluster/restore.rs",
            "crates/node/daemon/src/unused_cluster.rs",
            "crates/leader/logs/src/store.rs",
            "crates/node/worker/src/borrowed/receive.rs",
            "crates/node/worker/src/data_tasks/volume_commit.rs",
            "crates/node/worker/src/inputs.rs",
            "crates/node/worker/src/storage/copies.rs",
            "crates/cli/cli/src/verb/agent/state.rs",
            "crates/cli/local-runs/src/directory.rs",
            "crates/cli/local-runs/src/reuse.rs",
            // The name is known only after the write.
            "crates/cli/cli/src/input/large.rs",
            // A partial download is kept.
            "crates/cli/cli/src/verb/job/download.rs",
            "crates/cli/cli/src/verb/job/logs/all.rs",
        ],
    },
    Mechanism {
        patterns: &[".sync_all()"],
        replacement: "prism_fs::AtomicWrite or prism_fs::sync",
        allowed: &[
            "crates/base/fs/",
            "crates/store/raft/",
            // These sync an open file in place.
            "crates/runtime/native/src/layers/store.rs",
            "crates/network/proxy/src/members/mod.rs",
            "crates/runtime/sandbox/src/child/seed.rs",
            "crates/node/worker/src/service/snapshot_transfer.rs",
        ],
    },
    Mechanism {
        patterns: &["flock(", ".unlock()"],
        replacement: "prism_fs::FileLock",
        allowed: &[
            "crates/base/fs/",
            // These lock descriptors that they keep using.
            "crates/store/raft/",
            "crates/runtime/sandbox/src/cgroup/claim.rs",
            "crates/runtime/sandbox/src/child/seed.rs",
        ],
    },
    Mechanism {
        patterns: &[".try_wait()"],
        replacement: "prism_fs::process",
        allowed: &[
            "crates/base/fs/",
            // These children have no time limit.
            "crates/runtime/sandbox/src/file_ops/helper.rs",
            "crates/node/worker/src/data_tasks/process.rs",
            "crates/cli/cli/src/verb/open.rs",
            "src/bin/prismd/borrowed/mod.rs",
        ],
    },
    Mechanism {
        patterns: &["fill(b'*')"],
        replacement: "prism_api::agent::SecretMask",
        allowed: &[
            "crates/api/api/src/agent/mask/mod.rs",
            // An engine, which may not use prism-api.
            "crates/models/meter/src/mask.rs",
        ],
    },
    Mechanism {
        patterns: &[
            "* 2).min(",
            "* 2).clamp(",
            "saturating_mul(2)).min(",
            "2_u32.saturating_pow(",
            "2_u64.saturating_pow(",
            "delay *= 2",
            "pause *= 2",
            "backoff *= 2",
        ],
        replacement: "prism_types::Backoff",
        allowed: &[],
    },
    Mechanism {
        patterns: &["ClientConfig::builder"],
        replacement: "prism_http::TlsSettings",
        allowed: &[
            "crates/base/http/src/tls_settings.rs",
            // These verify Prism's own pins and node identities.
            "crates/cluster/pki/",
            "crates/network/tunnel/",
        ],
    },
    Mechanism {
        patterns: &["TlsConnector", "HttpConnector"],
        replacement: "prism_http::Connector",
        allowed: &[
            "crates/base/http/",
            // Mutual TLS between nodes.
            "crates/cluster/membership/src/dial.rs",
            "crates/network/tunnel/",
            // Encrypts a socket that the egress policy has already opened.
            "crates/network/egress/src/authority.rs",
        ],
    },
    Mechanism {
        patterns: &["\"nameserver\"", "udp_packet_size"],
        replacement: "prism_dns",
        allowed: &["crates/network/dns/"],
    },
    Mechanism {
        patterns: &["\"{b:02x}\"", "\"{byte:02x}\"", "\"{:02x}\""],
        replacement: "hex::encode",
        allowed: &[
            // Formats without allocating.
            "crates/core/types/src/digest.rs",
            // A MAC address has separators.
            "crates/vm/vm-protocol/src/machine.rs",
        ],
    },
    Mechanism {
        patterns: &[
            "use tar::",
            "tar::Archive",
            "tar::Builder",
            "tar::Header::new",
            "b\"ustar",
            "\"GNU.sparse.",
        ],
        replacement: "TarReader and TarWriter in prism_safe_files::tar",
        allowed: &[
            "crates/files/safe-files/",
            // Recognises a body's format before forwarding it.
            "crates/api/gateway/src/routes/sandboxes/files.rs",
        ],
    },
    Mechanism {
        patterns: &["Dir::read_from(", " Dir::new(", "RawDir::new("],
        replacement: "TreeWalk or children in prism_safe_files::walk",
        allowed: &[
            "crates/files/safe-files/",
            // A lower crate, which deletes trees and closes descriptors.
            "crates/base/sys/",
            // Measures trees that are 1,000 levels deep without building their paths.
            "crates/runtime/sandbox/src/supervisor/disk.rs",
        ],
    },
    Mechanism {
        patterns: &["PoisonError"],
        replacement: "parking_lot",
        allowed: &[
            // These fork or may run in a forked child, where parking_lot's global table is unsafe.
            "crates/vm/guest/",
            "crates/runtime/sandbox/",
            "crates/base/sys/",
            "src/bin/prismd/journal.rs",
        ],
    },
];

/// Checks the product's sources. Tests may build their fixtures in any way.
pub fn check(repo: &Repo) -> Result<Vec<String>> {
    let files = repo.texts(&[".rs"])?;
    let mut problems = Vec::new();
    for mechanism in MECHANISMS {
        for file in &files {
            problems.extend(mechanism.copies(&file.path, &file.text));
        }
        for prefix in mechanism.allowed {
            if !files.iter().any(|file| file.path.starts_with(prefix)) {
                problems.push(format!("{}: {prefix} no longer exists", file!()));
            }
        }
    }
    Ok(problems)
}

/// Whether a source file is part of the programs, rather than of their tests.
pub(super) fn is_product(path: &str) -> bool {
    (path.starts_with("crates/") || path.starts_with("src/"))
        && !["/tests/", "tests.rs"]
            .iter()
            .any(|part| path.contains(part))
}

impl Mechanism {
    fn copies(&self, path: &str, text: &str) -> Vec<String> {
        if !is_product(path) || self.allowed.iter().any(|prefix| path.starts_with(prefix)) {
            return Vec::new();
        }
        text.lines()
            .take_while(|line| *line != "mod tests {")
            .zip(1..)
            .filter(|(line, _)| !line.trim_start().starts_with("//"))
            .filter_map(|(line, number)| {
                let pattern = self
                    .patterns
                    .iter()
                    .find(|pattern| line.contains(**pattern))?;
                Some(format!(
                    "{path}:{number}: `{pattern}`: use {}",
                    self.replacement
                ))
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_product_code_outside_the_allowed_paths_is_refused() {
        let mechanism = Mechanism {
            patterns: &["copy("],
            replacement: "shared",
            allowed: &["crates/shared/"],
        };
        let text = "// copy()\ncopy();\nmod tests {\ncopy();\n}";
        assert_eq!(
            mechanism.copies("src/a.rs", text),
            ["src/a.rs:2: `copy(`: use shared"]
        );
        for path in [
            "crates/shared/src/a.rs",
            "crates/a/tests/a.rs",
            "bench/a.rs",
        ] {
            assert!(mechanism.copies(path, text).is_empty(), "{path}");
        }
    }
}
