//! Copies this executable, its loader and its libraries to the state directory. The engine can
//! mount them from there into an empty image, even if this process runs in a container.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use prism_driver::DriverResult;

use crate::engine::EngineClient;
use crate::{DockerHost, blocking};

pub(super) const MOUNT_POINT: &str = "/prism";
pub(super) const EXECUTABLE: &str = "network";
pub(super) const LOADER: &str = "ld.so";
/// The start of a 64-bit little-endian ELF file.
const ELF_MAGIC: [u8; 6] = *b"\x7fELF\x02\x01";
const PT_INTERP: u32 = 3;
const PROGRAM_HEADER_BYTES: u64 = 56;

impl DockerHost {
    pub(super) fn program_dir(&self) -> PathBuf {
        self.config.state_dir.join("program")
    }

    /// Creates the empty image if it is missing, and returns its name.
    pub(super) async fn empty_image(&self, engine: &EngineClient) -> DriverResult<String> {
        let image = self.shared_name();
        if engine.image(&image).await?.is_none() {
            engine.import_empty_image(&image).await?;
        }
        Ok(image)
    }

    /// Provides the image and the files, and returns the command that runs the executable.
    pub(super) async fn stage_program(&self, engine: &EngineClient) -> DriverResult<Vec<String>> {
        let mut shared = self.shared.lock().await;
        self.empty_image(engine).await?;
        let dir = self.program_dir();
        if let Some(command) = &shared.command
            && dir.join(EXECUTABLE).exists()
        {
            return Ok(command.clone());
        }
        let command = blocking("copy prismd for network containers", move || {
            stage(Path::new("/proc/self/exe"), &dir)
        })
        .await?;
        shared.command = Some(command.clone());
        Ok(command)
    }
}

pub(super) fn stage(executable: &Path, dir: &Path) -> io::Result<Vec<String>> {
    prism_content::private_dir(dir)?;
    copy_if_changed(executable, &dir.join(EXECUTABLE))?;
    let program = format!("{MOUNT_POINT}/{EXECUTABLE}");
    let Some(loader) = interpreter(&File::open(executable)?)? else {
        return Ok(vec![program]);
    };
    // An upgrade may have deleted the original. A failure here shows when the container starts.
    let listed = Command::new(&loader)
        .arg("--list")
        .arg(dir.join(EXECUTABLE))
        .output()?;
    for (name, path) in String::from_utf8_lossy(&listed.stdout)
        .lines()
        .filter_map(library)
    {
        copy_if_changed(Path::new(path), &dir.join(name))?;
    }
    copy_if_changed(&loader, &dir.join(LOADER))?;
    Ok(vec![
        format!("{MOUNT_POINT}/{LOADER}"),
        "--library-path".to_owned(),
        MOUNT_POINT.to_owned(),
        program,
    ])
}

/// Parses `NAME => PATH (ADDRESS)`.
fn library(line: &str) -> Option<(&str, &str)> {
    let (name, rest) = line.trim().split_once(" => ")?;
    let (path, _address) = rest.rsplit_once(" (")?;
    (!name.contains('/') && path.contains('/')).then_some((name, path))
}

/// The dynamic loader of an executable, or `None` if it is statically linked.
pub(super) fn interpreter(file: &File) -> io::Result<Option<PathBuf>> {
    if read_at::<6>(file, 0)? != ELF_MAGIC {
        return Err(io::Error::other(
            "the executable is not a 64-bit little-endian ELF file",
        ));
    }
    let table = u64::from_le_bytes(read_at(file, 32)?);
    let count = u16::from_le_bytes(read_at(file, 56)?);
    for header in (0..u64::from(count)).map(|index| table + index * PROGRAM_HEADER_BYTES) {
        if u32::from_le_bytes(read_at(file, header)?) == PT_INTERP {
            let mut path = vec![0; usize::from(u16::from_le_bytes(read_at(file, header + 32)?))];
            file.read_exact_at(&mut path, u64::from_le_bytes(read_at(file, header + 8)?))?;
            return Ok(Some(
                String::from_utf8_lossy(&path).trim_end_matches('\0').into(),
            ));
        }
    }
    Ok(None)
}

fn read_at<const N: usize>(file: &File, offset: u64) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    file.read_exact_at(&mut bytes, offset)?;
    Ok(bytes)
}

/// Replaces the target by renaming, because running containers have it mapped.
fn copy_if_changed(source: &Path, target: &Path) -> io::Result<()> {
    let mut source = File::open(source)?;
    let meta = source.metadata()?;
    let modified = meta.modified()?;
    if target
        .metadata()
        .is_ok_and(|copy| copy.len() == meta.len() && copy.modified().ok() == Some(modified))
    {
        return Ok(());
    }
    let partial = target.with_file_name("partial");
    let mut copy = File::create(&partial)?;
    io::copy(&mut source, &mut copy)?;
    copy.set_permissions(Permissions::from_mode(0o755))?;
    copy.set_modified(modified)?;
    copy.sync_all()?;
    fs::rename(partial, target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_libraries_with_a_plain_name_and_a_file_are_copied() {
        assert_eq!(
            library("\tlibc.so.6 => /a b/libc.so.6 (0x1)"),
            Some(("libc.so.6", "/a b/libc.so.6"))
        );
        for line in [
            "\tlinux-vdso.so.1 (0x1)",
            "\t/lib/ld.so => /usr/lib/ld.so (0x1)",
            "\tlibx.so => not found",
        ] {
            assert_eq!(library(line), None);
        }
    }
}
