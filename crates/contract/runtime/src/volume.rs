//! What a run gets of the host: folders and files, devices, and a network.

use std::path::{Path, PathBuf};

use crate::Launch;

/// Before a volume among the layers of a launch. A supervisor of an earlier release finds no such layer and says so; one more field
/// it would have misread.
const MARK: &str = "volume:";
const DEVICE: &str = "device:";
const NETWORK: &str = "network:";

/// The word on this program's command line that makes it the relay of a run's network.
pub const RELAY: &str = "network-relay";

/// A device file beneath `/dev` as one of a launch's layers.
pub fn device_layer(path: &Path) -> PathBuf {
    format!("{DEVICE}{}", path.display()).into()
}

/// The folder with the settings of a relay as one of a launch's layers.
pub fn network_layer(dir: &Path) -> PathBuf {
    format!("{NETWORK}{}", dir.display()).into()
}

fn marked<'a>(layer: &'a Path, mark: &str) -> Option<&'a Path> {
    layer.to_str()?.strip_prefix(mark).map(Path::new)
}

/// One of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    /// It, on the host.
    pub path: PathBuf,
    /// Where the run sees it; without a colon.
    pub at: PathBuf,
    /// Whether the run may change nothing in it.
    pub read_only: bool,
}

impl Volume {
    /// The directory in a plain run's scratch directory, beside `work`, that has a second link for each volume that may be written, at the
    /// same place as the run's own.
    pub const LINKS: &str = "volumes";

    /// It as one of a launch's layers.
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
    /// Its layers that are folders to lay over its image.
    pub fn laid_over(&self) -> impl DoubleEndedIterator<Item = &PathBuf> {
        let layers = self.layers.iter();
        layers.filter(|layer| {
            [MARK, DEVICE, NETWORK]
                .iter()
                .all(|mark| marked(layer, mark).is_none())
        })
    }

    /// Its device files.
    pub fn devices(&self) -> impl Iterator<Item = &Path> {
        self.layers.iter().filter_map(|layer| marked(layer, DEVICE))
    }

    /// The folder with the settings of its relay, if it has a network.
    pub fn network(&self) -> Option<&Path> {
        self.layers.iter().find_map(|layer| marked(layer, NETWORK))
    }

    /// Its volumes.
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
