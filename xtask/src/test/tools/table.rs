//! The tools that tests may declare. `scripts/setup-test-host` installs them.

/// Something that a test needs beyond the base programs.
pub struct Tool {
    /// The name in `needs(...)`.
    pub name: &'static str,
    /// The programs and absolute paths that must exist. Only tests that declare the tool see them.
    pub required: &'static str,
    /// More programs and paths that those tests see if they exist.
    pub optional: &'static str,
    /// The other tools that every use of this one needs.
    pub includes: &'static [&'static str],
    /// A shell script that succeeds if the tool works on this host.
    pub probe: Option<&'static str>,
    /// How to get the tool.
    pub advice: &'static str,
    /// Whether CI lacks the tool, so that only tests of the long tier may declare it.
    pub is_for_long_tier: bool,
}

impl Tool {
    /// A tool that `scripts/setup-test-host` installs.
    pub(super) const fn installed(name: &'static str, required: &'static str) -> Self {
        Self {
            required,
            ..Self::other(name, "sudo scripts/setup-test-host")
        }
    }

    /// A tool that only the long tier uses.
    const fn for_long_tier(name: &'static str, required: &'static str) -> Self {
        Self {
            required,
            is_for_long_tier: true,
            ..Self::other(name, "sudo scripts/setup-test-host --long")
        }
    }

    const fn other(name: &'static str, advice: &'static str) -> Self {
        Self {
            name,
            required: "",
            optional: "",
            includes: &[],
            probe: None,
            advice,
            is_for_long_tier: false,
        }
    }

    const fn also(self, optional: &'static str) -> Self {
        Self { optional, ..self }
    }

    const fn includes(self, includes: &'static [&'static str]) -> Self {
        Self { includes, ..self }
    }

    pub(super) const fn probe(self, script: &'static str) -> Self {
        let probe = Some(script);
        Self { probe, ..self }
    }
}

/// Root must be able to create namespaces, and so must an ordinary account.
const NAMESPACES: &str = r#"if [ "$(id -u)" = 0 ]; then
    unshare --net --mount true; set -- setpriv --reuid 65534 --regid 65534 --clear-groups
fi; "$@" unshare --map-root-user --net --mount true"#;

/// Every tool.
#[rustfmt::skip]
pub const TOOLS: &[Tool] = &[
    // Rights and kernel features
    Tool::other("root", "run the tests as root").probe(r#"[ "$(id -u)" = 0 ]"#),
    Tool::other("namespaces", "allow user, mount and network namespaces").also("unshare nsenter").probe(NAMESPACES),
    Tool::other("tun", "let this account open /dev/net/tun").probe(r#"[ "$(id -u)" = 0 ] || true <> /dev/net/tun"#),
    Tool::other("local_disk", "set TMPDIR to a directory on a local file system, such as a container's volume")
        .probe(r#"case $(stat -f -c %T "${TMPDIR:-/tmp}") in overlay* | nfs* | fuse*) false ;; esac"#),
    Tool::installed("iproute2", "ip ss").also("bridge tc").includes(&["namespaces"])
        .probe("unshare --map-root-user --net sh -ec 'ip link add br0 type bridge; ip link add type veth'"),
    Tool::installed("iptables", "iptables").also("iptables* ip6tables*").includes(&["root", "iproute2"])
        .probe(r#"[ "$(id -u)" != 0 ] || unshare --net iptables -w -t nat -A POSTROUTING -j MASQUERADE"#),
    Tool::installed("uidmap", "newuidmap newgidmap"),

    // Small programs
    Tool::installed("busybox", "busybox")
        .probe(r#"! ldd "$(command -v busybox)" >/dev/null 2>&1 || { echo it is not statically linked >&2; false; }"#),
    Tool::installed("curl", "curl"),
    Tool::installed("e2fsprogs", "mke2fs e2fsck debugfs dumpe2fs").also("mkfs.ext4 resize2fs tune2fs"),
    Tool::installed("jq", "jq"),
    Tool::installed("openssl", "openssl"),
    Tool::installed("procps", "ps pgrep pkill kill").also("free sysctl"),
    Tool::installed("rsync", "rsync"),
    Tool::installed("sqlite3", "sqlite3"),
    Tool::installed("ssh", "ssh scp sftp ssh-keygen").also("ssh-*"),

    // Servers
    Tool::installed("docker", "docker dockerd docker-registry containerd runc").also("containerd-* docker-*")
        .includes(&["iptables", "busybox"]),
    Tool::installed("etcd", "etcd etcdctl"),
    Tool::installed("moto", "/opt/prism-test/moto/bin/python"),
    Tool::installed("nginx", "nginx"),
    Tool::installed("pebble", "pebble"),
    Tool::installed("postgres", "/usr/lib/postgresql/*/bin/initdb").also("/usr/lib/postgresql psql pg_* perl"),
    Tool::installed("prometheus", "prometheus promtool"),
    Tool::installed("redis", "redis-server redis-cli"),
    Tool::installed("slurm", "munged slurmctld slurmd sbatch").also("mungekey slurmstepd scancel scontrol sinfo squeue srun sacct")
        .includes(&["root", "iproute2"]),
    Tool::installed("stack_example", "dpkg dpkg-query").includes(&["busybox", "nginx", "openssl", "postgres", "redis", "tun"]),

    // Virtual machines
    Tool::installed("qemu", "qemu-system-x86_64 qemu-img /opt/prism-test/guests/debian.qcow2")
        .also("syslinux mcopy mformat mmd mkfs.vfat sfdisk").includes(&["root", "busybox", "e2fsprogs"]).probe(r#"[ "$(uname -m)" = x86_64 ]"#),
    Tool::installed("libvirt", "libvirtd virtlogd virsh dnsmasq").also("virt* dmidecode").includes(&["qemu", "iptables"]),

    // Clients, frameworks and linters
    Tool::installed("api_clients", "/opt/prism-test/clients/bin/python-grpc-tools-protoc"),
    Tool::installed("browser_tools", "/opt/prism-test/browser/node_modules").includes(&["node26"]),
    Tool::installed("chromium", "chromium"),
    Tool::installed("e2b", "/opt/prism-test/e2b/sdk/bin/python /opt/prism-test/e2b/node/node_modules").includes(&["node26"]),
    Tool::installed("frameworks", "/opt/prism-test/agents/bin/python"),
    Tool::installed("grpcurl", "/opt/prism-test/tools/bin/grpcurl"),
    Tool::installed("node", "node"),
    Tool::installed("node26", "/opt/prism-test/node/bin/node"),
    Tool::installed("python_linters", "/opt/prism-test/clients/bin/ruff /opt/prism-test/clients/bin/mypy"),
    Tool::installed("python_venv", "/usr/lib/python3*/ensurepip"),
    Tool::installed("restic", "/opt/prism-test/restic/bin/restic"),
    Tool::installed("sandbox_python", "/usr/local/lib/prism").also("fc-list lsb_release"),
    Tool::installed("shellcheck", "shellcheck"),
    Tool::installed("typescript", "/opt/prism-test/typescript/build /opt/prism-test/typescript/lint").includes(&["node26"]),
    Tool::other("cargo", "").also("cargo rustc"),
    Tool::other("clippy", "rustup component add clippy").probe("cargo clippy --version"),
    Tool::other("rustfmt", "rustup component add rustfmt").probe("cargo fmt --version"),

    // The long tier
    Tool::for_long_tier("common_programs", "javac go Rscript tmux gdb ffmpeg pandoc strace make fc-match")
        .also("java jshell R gofmt ffprobe fc-* perl").includes(&["chromium", "curl", "nginx", "node", "postgres", "redis", "sqlite3"]),
    Tool::installed("mmdebstrap", "mmdebstrap apt-get").also("apt* dpkg* gpgv perl fakeroot fakechroot"),
    Tool::for_long_tier("a2a_sdks", "/opt/prism-test/a2a/python/bin/python /opt/prism-test/a2a/node/node_modules").includes(&["node26"]),
    Tool::for_long_tier("acp_agent", "/opt/prism-test/acp/node_modules").includes(&["node26"]),
    Tool::for_long_tier("bench_peers", "haproxy parallel sshd wrk /opt/prism-test/tools/bin/nomad").also("perl /opt/prism-test/restate"),
    Tool::for_long_tier("build_fixtures", "/opt/prism-test/builds"),
    Tool::for_long_tier("buildah", "/opt/prism-test/builders/bin/buildah"),
    Tool::for_long_tier("coding_agent", "/opt/prism-test/coding-agent/node_modules").includes(&["node26"]),
    Tool::for_long_tier("docker26", "/opt/prism-test/docker26").includes(&["docker"]),
    Tool::for_long_tier("e2b_frameworks", "/opt/prism-test/e2b/harbor /opt/prism-test/e2b/inspect /opt/prism-test/e2b/langchain /opt/prism-test/e2b/openai /opt/prism-test/e2b/pydantic")
        .also("adduser chfn file gpasswd perl userdel usermod").includes(&["e2b", "procps"]),
    Tool::for_long_tier("gitea", "/opt/prism-test/servers/bin/gitea"),
    Tool::for_long_tier("java", "java"),
    Tool::for_long_tier("macos_toolchain", "/opt/prism-test/macos/bin/cargo /opt/prism-test/zig/bin/cargo-zigbuild"),
    Tool::for_long_tier("minio", "/opt/prism-test/servers/bin/minio"),
    Tool::for_long_tier("paramiko", "/usr/lib/python3/dist-packages/paramiko").also("/usr/lib/python3/dist-packages/*"),
    Tool::for_long_tier("sshd", "sshd"),
    Tool::for_long_tier("npm", "npm").includes(&["node"]),
    Tool::for_long_tier("older_frameworks", "/opt/prism-test/older-frameworks"),
    Tool::for_long_tier("pebble_ari", "/opt/prism-test/pebble/usr/bin/pebble"),
    Tool::for_long_tier("podman", "/opt/prism-test/servers/bin/podman").also("dpkg dpkg-query"),
    Tool::for_long_tier("scikit_learn", "/opt/prism-test/venv/bin/python"),
    Tool::for_long_tier("postgres_image", "/opt/prism-test/postgres-image.tar"),
    Tool::for_long_tier("starter_fixtures", "/opt/prism-test/starters /opt/prism-test/starter-tools"),
    Tool::for_long_tier("tsc", "tsc").includes(&["node"]),
    Tool::for_long_tier("vault", "/opt/prism-test/servers/bin/vault"),
    // The releases of these data formats, which `released.rs` builds from the Git history.
    Tool::other("release_2", ""),
    Tool::other("release_3", ""),
    Tool::other("release_4", ""),
];
