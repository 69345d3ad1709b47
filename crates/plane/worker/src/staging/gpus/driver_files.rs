//! Finds the files of NVIDIA's driver. They must match the kernel module's version, so images do not
//! contain them.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use prism_content::entries;

use super::DRIVER;
use super::cdi::{self, CdiMount};

/// Vendor-neutral loaders such as `libGL` come from the image.
const LIBRARIES: &str = "EGL_nvidia GLESv1_CM_nvidia GLESv2_nvidia GLX_nvidia cuda cudadebugger nvcuvid \
    nvidia-allocator nvidia-cbl nvidia-cfg nvidia-compiler nvidia-eglcore nvidia-encode \
    nvidia-fatbinaryloader nvidia-fbc nvidia-glcore nvidia-glsi nvidia-glvkspirv nvidia-gpucomp \
    nvidia-ifr nvidia-ml nvidia-ngx nvidia-nscq nvidia-nvvm nvidia-opencl nvidia-opticalflow \
    nvidia-pkcs11 nvidia-pkcs11-openssl3 nvidia-ptxjitcompiler nvidia-rtcore nvidia-tileiras \
    nvidia-tls nvoptix vdpau_nvidia";
const PROGRAMS: [&str; 4] = [
    "nvidia-cuda-mps-control",
    "nvidia-cuda-mps-server",
    "nvidia-debugdump",
    "nvidia-smi",
];

/// Host files by their path in the sandbox.
type DriverFiles = BTreeMap<PathBuf, PathBuf>;

/// Searches the standard directories under `root`, then applies its CDI files.
pub(super) fn find(root: &Path) -> DriverFiles {
    let mut files = DriverFiles::new();
    let multiarch = format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    for dir in ["usr/lib", "usr/lib64", &multiarch].map(|dir| root.join(dir)) {
        for (name, path) in entries(&dir.join("vdpau")).chain(entries(&dir)) {
            if library_stem(&name).is_some_and(|stem| LIBRARIES.split(' ').any(|it| it == stem)) {
                add(&mut files, in_driver("lib64", &name), path);
            }
        }
    }
    for name in PROGRAMS {
        add(
            &mut files,
            in_driver("bin", name),
            root.join("usr/bin").join(name),
        );
    }
    for mount in cdi::mounts(root) {
        add_mount(&mut files, mount);
    }
    files
}

fn in_driver(dir: &str, name: &str) -> PathBuf {
    Path::new(DRIVER).join(dir).join(name)
}

/// `cuda` for `libcuda.so.1`.
fn library_stem(name: &str) -> Option<&str> {
    Some(name.strip_prefix("lib")?.split_once(".so")?.0)
}

/// Skips sockets, private files, files that a driver upgrade removed, and 32-bit libraries, which
/// have the same names as the 64-bit ones.
fn add(files: &mut DriverFiles, at: PathBuf, path: PathBuf) {
    let is_32_bit = || {
        let mut head = [0; 5];
        File::open(&path)
            .and_then(|mut file| file.read_exact(&mut head))
            .is_ok()
            && head == *b"\x7fELF\x01"
    };
    if path
        .metadata()
        .is_ok_and(|meta| meta.is_file() && meta.mode() & 0o004 != 0)
        && !is_32_bit()
    {
        files.insert(at, path);
    }
}

/// Libraries and programs go on the search paths, because CDI's hooks, which update the image's
/// linker cache, are not run.
fn add_mount(files: &mut DriverFiles, mount: CdiMount) {
    let (path, at) = (mount.host_path, mount.container_path);
    let name = at
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned();
    if let Some(stem) = library_stem(&name) {
        // CDI lists `libcuda.so.550.90`, but programs load the link `libcuda.so.1`.
        let target = path.canonicalize().ok();
        for (alias, link) in path.parent().into_iter().flat_map(entries) {
            if library_stem(&alias) == Some(stem) && link.canonicalize().ok() == target {
                add(files, in_driver("lib64", &alias), link);
            }
        }
        add(files, in_driver("lib64", &name), path);
    } else if at.parent().is_some_and(|dir| dir.ends_with("bin")) {
        add(files, in_driver("bin", &name), path);
    } else if at.starts_with("/etc") || at.starts_with("/usr/share") {
        add(files, at, path);
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    fn write(root: &Path, name: &str, content: &str) {
        let path = root.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o644)).unwrap();
    }

    fn assert_found(root: &Path, expected: &[&str]) {
        let expected = expected.iter().map(|at| Path::new(DRIVER).join(at));
        assert_eq!(
            Vec::from_iter(find(root).into_keys()),
            Vec::from_iter(expected)
        );
    }

    #[test]
    fn only_the_drivers_64_bit_libraries_are_provided() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["libnvoptix.so.1", "libnvidia-cfg.so.1", "libcudart.so.12"] {
            write(dir.path(), &format!("usr/lib64/{name}"), "\x7fELF\x02");
        }
        write(dir.path(), "usr/lib/libcuda.so.1", "\x7fELF\x01");
        assert_found(
            dir.path(),
            &["lib64/libnvidia-cfg.so.1", "lib64/libnvoptix.so.1"],
        );
    }

    #[test]
    fn a_cdi_file_adds_its_existing_files_and_their_links() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        let mut spec = "\u{feff}---\r\ncdiVersion: 0.5.0\r\nkind: nvidia.com/gpu\r\n".to_owned();
        spec.push_str("containerEdits:\r\n  mounts:\r\n");
        for name in [
            "opt/libnew.so.5.1",
            "opt/libold.so",
            "opt/bin/tool",
            "etc/icd.json",
        ] {
            write(root, name, "");
            let host = root.join(name);
            spec += &format!(
                "  - hostPath: {}\r\n    containerPath: /{name}\r\n",
                host.display()
            );
        }
        fs::remove_file(root.join("opt/libold.so")).unwrap();
        symlink("libnew.so.5.1", root.join("opt/libnew.so.1")).unwrap();
        write(root, "etc/cdi/nvidia.yaml", &spec);
        write(root, "etc/cdi/broken.yaml", "kind: [");
        assert_found(
            root,
            &[
                "/etc/icd.json",
                "bin/tool",
                "lib64/libnew.so.1",
                "lib64/libnew.so.5.1",
            ],
        );
    }

    #[test]
    fn cdi_files_of_other_devices_are_ignored() {
        let dir = tempfile::tempdir().unwrap();
        for (name, kind) in [
            ("liba.so", "nvidia.com/gpu"),
            ("libb.so", "example.com/nic"),
        ] {
            write(dir.path(), name, "");
            let path = dir.path().join(name);
            let mount = serde_json::json!({"hostPath": path, "containerPath": path});
            let spec = serde_json::json!({"kind": kind, "containerEdits": {"mounts": [mount]}});
            write(
                dir.path(),
                &format!("var/run/cdi/{name}.json"),
                &spec.to_string(),
            );
        }
        assert_found(dir.path(), &["lib64/liba.so"]);
    }
}
