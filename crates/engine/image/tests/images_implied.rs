//! Tests layers with absolute paths or unlisted parent directories.

use crate::kit;

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use kit::{Layout, Tar, TestLayer, names};
use prism_image::{ImageStore, LoadedImage};

fn load(store: &ImageStore, layers: &[Vec<u8>], name: &str) -> LoadedImage {
    let dir = kit::scratch();
    let layers: Vec<_> = layers.iter().cloned().map(TestLayer::plain).collect();
    Layout::of(&layers, Some(name)).write(&dir.path().join("layout"));
    store.load(&dir.path().join("layout"), None).unwrap()
}

/// What an overlay shows of a directory itself: what the topmost layer has.
fn shown(image: &LoadedImage, path: &str) -> Metadata {
    let all = image.layers.iter().map(|layer| layer.join(path));
    let found = all.filter_map(|path| fs::symlink_metadata(path).ok());
    found.into_iter().next().unwrap()
}

fn mode(image: &LoadedImage, path: &str) -> u32 {
    shown(image, path).mode() & 0o7777
}

fn base(tmp: u32) -> Vec<u8> {
    Tar::new()
        .dir("var")
        .raw(b'5', b"var/tmp", b"", tmp, b"")
        .pax(&[("SCHILY.xattr.user.note", b"kept")])
        .raw(b'5', b"root", b"", 0o700, b"")
        .dir("gone")
        .raw(b'5', b"emptied", b"", 0o711, b"")
        .file("emptied/old", b"")
        .end()
}

/// It has files in directories below, in a new one, in one that the next layer removes, and in one that it empties.
fn top() -> Vec<u8> {
    Tar::new()
        .file("var/tmp/x", b"x")
        .file("root/.profile", b"")
        .file("new/place/y", b"y")
        .file("gone/z", b"z")
        .file("emptied/.wh..wh..opq", b"")
        .end()
}

#[test]
fn directories_that_a_layer_leaves_out_are_as_the_layers_below_have_them() {
    let dir = kit::scratch();
    let store = ImageStore::open(dir.path().join("store")).unwrap();
    let last = Tar::new().file(".wh.gone", b"").end();
    let one = load(&store, &[base(0o1777), top(), last.clone()], "one:1");
    assert_eq!(mode(&one, "var/tmp"), 0o1777);
    assert_eq!(mode(&one, "root"), 0o700);
    assert_eq!(mode(&one, "emptied"), 0o711);
    assert_eq!(mode(&one, "new/place"), 0o755);
    assert!(!shown(&one, "gone").is_dir(), "what is removed stays away");
    let (is, was) = (
        shown(&one, "root"),
        fs::metadata(one.layers.last().unwrap().join("root")).unwrap(),
    );
    assert_eq!(
        (is.uid(), is.gid(), is.mtime()),
        (was.uid(), was.gid(), was.mtime())
    );
    let mut note = [0; 8];
    let length = rustix::fs::getxattr(one.layers[0].join("root"), "user.note", &mut note);
    assert_eq!(&note[..length.unwrap()], b"kept");

    // The same layer above another one, and by itself.
    let two = load(&store, &[base(0o700), top()], "two:1");
    assert_eq!(mode(&two, "var/tmp"), 0o700);
    assert_eq!(mode(&one, "var/tmp"), 0o1777);
    assert!(one.layers.contains(&two.layers[1]), "unpacked once");
    let alone = load(&store, &[top()], "alone:1");
    assert_eq!(alone.layers.len(), 1, "nothing to be corrected");
    assert_eq!(mode(&alone, "var/tmp"), 0o755);

    assert_eq!(store.collect_garbage(&[]).unwrap().layers, 0);
    assert_eq!(store.resolve("one:1").unwrap(), one);
    assert!(names(&dir.path().join("store/tmp")).is_empty());
}

#[test]
fn an_image_that_an_earlier_version_stored_opens_and_is_right_once_loaded_again() {
    let dir = kit::scratch();
    let store = ImageStore::open(dir.path().join("store")).unwrap();
    let layers = dir.path().join("store/layers");
    let image = load(&store, &[base(0o1777), top()], "old:1");
    for layer in names(&layers) {
        fs::remove_file(layers.join(layer).join("implied")).unwrap();
    }
    assert_eq!(store.resolve("old:1").unwrap(), image);
    fs::remove_dir_all(image.layers[0].parent().unwrap()).unwrap();
    let used = fs::metadata(&image.layers[1]).unwrap().ino();
    let again = load(&store, &[base(0o1777), top()], "old:1");
    assert_eq!(again, image);
    assert_eq!(mode(&again, "var/tmp"), 0o1777);
    let now = fs::metadata(&again.layers[1]).unwrap().ino();
    assert_eq!(now, used, "what somebody may be using stays");
}

#[test]
fn names_that_begin_with_a_slash_are_beneath_the_layers_root() {
    let dir = kit::scratch();
    let store = ImageStore::open(dir.path().join("store")).unwrap();
    let layer = Tar::new()
        .dir("/")
        .dir("/etc/")
        .file("/etc/passwd", b"root")
        .hardlink("/etc/copy", "/etc/passwd")
        .file("//odd", b"")
        .file("/.wh.removed", b"")
        .end();
    let image = load(&store, &[layer], "kaniko:1");
    let at = |path: &str| image.layers[0].join(path);
    assert_eq!(fs::read(at("etc/copy")).unwrap(), b"root");
    assert!(at("odd").exists());
    assert!(!Path::new("/odd").exists());
    assert!(fs::symlink_metadata(at("removed")).is_ok());
}
