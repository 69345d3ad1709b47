//! Tests loads whose layers are still being downloaded.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use prism_image::{ImageError, ImageStore, Limits, LoadedImage, PendingDownload};

use crate::kit::{self, Layout, Tar, TestLayer};

/// The load of a pulled image whose lowest layer has not arrived.
struct TestPull {
    store: PathBuf,
    late_blob: PathBuf,
    download: PendingDownload,
    load: JoinHandle<Result<LoadedImage, ImageError>>,
}

fn layer(n: usize) -> TestLayer {
    TestLayer::uncompressed(Tar::new().file(&format!("file{n}"), &[7; 600]).end())
}

impl TestPull {
    fn start(dir: &Path, layers: usize, bytes_max: u64) -> Self {
        let (layout, store) = (dir.join("layout"), dir.join("store"));
        Layout::of(&Vec::from_iter((0..layers).map(layer)), None).write(&layout);
        let late_blob = layout.join("blobs/sha256").join(kit::sha(&layer(0).blob));
        fs::remove_file(&late_blob).unwrap();
        let download = PendingDownload::begin(&layout).unwrap();
        let images = ImageStore::open_with(&store, Limits::image(bytes_max)).unwrap();
        let load = std::thread::spawn(move || images.load(&layout, Some("prism-pulled/a")));
        Self {
            store,
            late_blob,
            download,
            load,
        }
    }

    fn await_unpacked(&self, count: usize) {
        let deadline = Instant::now() + Duration::from_secs(60);
        let unpacked = || {
            let loads = prism_fs::entries(&self.store.join("incoming"));
            let layers = loads.flat_map(|(_, dir)| prism_fs::entries(&dir));
            layers.filter(|(_, dir)| dir.join("usage").exists()).count()
        };
        while unpacked() < count {
            assert!(Instant::now() < deadline, "{} of {count}", unpacked());
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    fn deliver(self, blob: &[u8]) -> Result<LoadedImage, ImageError> {
        prism_fs::replace(&self.late_blob, blob).unwrap();
        self.download.finish().unwrap();
        self.load.join().unwrap()
    }
}

fn assert_nothing_is_left(dir: &Path) {
    for part in ["layers", "incoming", "images"] {
        assert_eq!(kit::names(&dir.join("store").join(part)), [""; 0], "{part}");
    }
}

#[test]
fn only_the_last_layer_is_left_to_unpack_after_the_download() {
    for layers in [2, 12] {
        let dir = kit::scratch();
        let pull = TestPull::start(dir.path(), layers, 1 << 20);
        pull.await_unpacked(layers - 1);
        assert!(kit::names(&pull.store.join("layers")).is_empty());
        let image = pull.deliver(&layer(0).blob).unwrap();
        assert_eq!(image.layers.len(), layers);
        assert!(image.layers[layers - 1].join("file0").exists());
    }
}

#[test]
fn a_waiting_load_neither_blocks_a_collection_nor_loses_layers_to_it() {
    let dir = kit::scratch();
    let pull = TestPull::start(dir.path(), 3, 1 << 20);
    pull.await_unpacked(2);
    let store = ImageStore::open(&pull.store).unwrap();
    store.collect_garbage(&[]).unwrap();
    pull.await_unpacked(2);
    pull.deliver(&layer(0).blob).unwrap();
}

#[test]
fn a_late_layer_with_another_digest_fails_the_whole_image() {
    let dir = kit::scratch();
    let pull = TestPull::start(dir.path(), 3, 1 << 20);
    pull.await_unpacked(2);
    let error = pull.deliver(&layer(9).blob).unwrap_err().to_string();
    assert!(error.contains("digest"), "{error}");
    assert_nothing_is_left(dir.path());
}

#[test]
fn a_failed_download_ends_the_load() {
    let dir = kit::scratch();
    let pull = TestPull::start(dir.path(), 3, 1 << 20);
    pull.await_unpacked(2);
    drop(pull.download);
    pull.load.join().unwrap().unwrap_err();
    assert_nothing_is_left(dir.path());
}

#[test]
fn parallel_layers_share_the_size_limit_before_the_download_ends() {
    let dir = kit::scratch();
    let pull = TestPull::start(dir.path(), 4, 1_500);
    let error = pull.load.join().unwrap().unwrap_err().to_string();
    assert!(error.contains("--max-image-size"), "{error}");
    assert_nothing_is_left(dir.path());
}

#[test]
fn the_layers_of_a_crashed_load_are_removed() {
    let dir = kit::scratch();
    fs::create_dir_all(dir.path().join("store/incoming/1-1/layer/fs")).unwrap();
    ImageStore::open(dir.path().join("store")).unwrap();
    assert_nothing_is_left(dir.path());
}
