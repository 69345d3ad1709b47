//! Base images and finished images.

use prism_image::{Limits, LoadedImage};

use super::*;

/// Finishes the image, and loads its blobs into a store that verifies them all.
fn load_elsewhere(build: &TestBuild, root: StageRoot) -> LoadedImage {
    let finished = build.call(BuildOp::Finish(root, Box::default())).unwrap();
    let BuildReport::Finished(output, blobs) = finished else {
        panic!("{finished:?}");
    };
    let mut layout = Layout::empty();
    for (digest, file) in blobs {
        let descriptor = layout.blob(
            &fs::read(file).unwrap(),
            "application/vnd.oci.image.manifest.v1+json",
        );
        if digest == output.manifest {
            layout.index(vec![descriptor]);
        }
    }
    layout.write(&build.path("built"));
    let store = ImageStore::open(build.path("elsewhere")).unwrap();
    store.load(&build.path("built"), Some("built")).unwrap()
}

#[test]
fn a_finished_image_includes_its_base() {
    for is_pulled in [false, true] {
        let mut build = TestBuild::new(&["a"]);
        build.inputs.root = build.base(vec![Tar::new().file("b", b"b")]);
        if is_pulled {
            build.store.remove("base").unwrap();
            build.release(0);
            build.inputs.root = build.open(BuildOp::OpenLayout(build.path("layout")));
        }
        fs::remove_dir_all(build.path("layout")).unwrap();
        let image = load_elsewhere(&build, build.copy(copy(&["a"], "/")));
        assert_eq!(fs::read(image.layers[0].join("a")).unwrap(), b"a");
        assert_eq!(fs::read(image.layers[1].join("b")).unwrap(), b"b");
    }
}

#[test]
fn an_image_without_files_loads_and_has_a_stable_digest() {
    let [one, other] =
        [(); 2].map(|()| load_elsewhere(&TestBuild::new(&[]), StageRoot::default()).digest);
    assert_eq!(one, other);
}

#[test]
fn a_base_without_blobs_works_after_another_load() {
    let build = TestBuild::new(&[]);
    let base = || build.base(vec![Tar::new().dir("d")]);
    let original = base();
    build.release(0);
    assert_eq!(build.open(BuildOp::OpenLoaded("base".to_owned())), original);
    fs::remove_dir_all(build.path("store/blobs")).unwrap();
    let error = build
        .call(BuildOp::OpenLoaded("base".to_owned()))
        .unwrap_err();
    assert!(error.contains("load it again"), "{error}");
    assert_eq!(base(), original);
}

#[test]
fn all_layers_count_towards_the_size_limit() {
    let mut build = TestBuild::new(&[]);
    build.store = ImageStore::open_with(build.path("store"), Limits::image(1_000)).unwrap();
    build.write("a", &[1; 600]);
    build.inputs.root = build.copy(copy(&["a"], "/one"));
    build.assert_refused(copy(&["a"], "/two"), "--max-image-size");
}
