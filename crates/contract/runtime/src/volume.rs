//! Encodes a run's volumes, devices and network settings as launch layers.

use std::path::{Path, PathBuf};

use crate::Launch;

/// Prefix of a layer that encodes a volume. An older supervisor reports it as a missing layer,
/// whereas it would misread a new field.
const MARK: &str = "volume:";
const DEVICE: &str = "device:";
const NETWORK: &str = "network:";

/// Command-line argument that starts this program as a run's network relay.
pub const RELAY: &str = "network-relay";

/// Encodes a device file under `/dev` as a layer.
pub fn device_layer(path: &Path) -> PathBuf {
    format!("{DEVICE}{}", path.display()).into()
}

/// Encodes the relay's configuration directory as a layer.
pub fn network_layer(dir: &Path) -> PathBuf {
    format!("{NETWORK}{}", dir.display()).into()
}

fn marked<'a>(layer: &'a Path, mark: &str) -> Option<&'a Path> {
    layer.to_str()?.strip_prefix(mark).map(Path::new)
}

/// A host file or directory mounted into a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    /// Path on the host.
    pub path: PathBuf,
    /// Mount path in the run. Must not contain a colon.
    pub at: PathBuf,
    /// Whether the volume is read-only.
    pub read_only: bool,
}

impl Volume {
    /// Directory next to `work` in an unsandboxed run's scratch directory. It mirrors the run's
    /// links to writable volumes.
    pub const LINKS: &str = "volumes";

    /// Encodes the volume as a layer.
    pub fn into_layer(self) -> PathBuf {
        let way = if self.read_only { "ro" } else { "rw" };
        let mut text = std::ffi::OsString::from(format!("{MARK}{way}:"));
        text.push(self.at);
        text.push(":");
        text.push(self.path);
        text.into()
    }

    fn of_layer(layer: &Path) -> Option<Self> {
        let (way, rest) = layer.to_str()?.strip_prefix(MARK)?.split_once(':')?;
        let (at, path) = rest.split_once(':')?;
        Some(Self {
            path: path.into(),
            at: at.into(),
            read_only: way == "ro",
        })
    }
}

impl Launch {
    /// Returns the layers that are overlay directories.
    pub fn laid_over(&self) -> impl DoubleEndedIterator<Item = &PathBuf> {
        let layers = self.layers.iter();
        layers.filter(|layer| {
            [MARK, DEVICE, NETWORK]
                .iter()
                .all(|mark| marked(layer, mark).is_none())
        })
    }

    /// Returns the device files.
    pub fn devices(&self) -> impl Iterator<Item = &Path> {
        self.layers.iter().filter_map(|layer| marked(layer, DEVICE))
    }

    /// Returns the relay's configuration directory, if the run has a network.
    pub fn network(&self) -> Option<&Path> {
        self.layers.iter().find_map(|layer| marked(layer, NETWORK))
    }

    /// Returns the volumes.
    pub fn volumes(&self) -> impl Iterator<Item = Volume> {
        self.layers
            .iter()
            .filter_map(|layer| Volume::of_layer(layer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn they_come_back() {
        for read_only in [true, false] {
            let volume = Volume {
                path: "/srv/a: b/ü".into(),
                at: "/work/data".into(),
                read_only,
            };
            let layer = volume.clone().into_layer();
            assert_eq!(Volume::of_layer(&layer), Some(volume));
        }
        assert_eq!(Volume::of_layer(Path::new("/data/jobs/1/common")), None);
    }
}
