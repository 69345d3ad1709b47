//! Garbage collection and its races with saves.

use prism_agent_blobs::{
    BlobAnswer, BlobCall, BlobRequest, FileContent, Object, ObjectId, ReplicatedBlobs, Root,
};

use crate::cluster::{TestCluster, team};
use crate::fixture::{SavedDirectory, noise};

pub async fn collect(blobs: &ReplicatedBlobs, passes: usize) {
    for _ in 0..passes {
        blobs.expire_pins();
        blobs.collect().await.unwrap();
    }
}

#[tokio::test]
async fn an_uncommitted_upload_survives_three_passes() {
    let (cluster, blobs) = TestCluster::start(&[0, 1, 2]);
    blobs.put(&team(), "a".into()).await.unwrap();
    collect(&blobs, 3).await;
    assert_eq!(cluster.copies("a"), 3);
    collect(&blobs, 1).await;
    assert_eq!(cluster.copies("a"), 0);
}

#[tokio::test]
async fn only_the_replaced_chunks_of_a_version_are_removed() {
    let ((cluster, blobs), mut saved) = (TestCluster::start(&[0, 1, 2]), SavedDirectory::new());
    saved.blobs = cluster.client(0);
    saved.write("a", "shared");
    for content in ["old", "new"] {
        saved.write("b", content);
        cluster.commit(&[Root::Directory(saved.save())]);
        collect(&blobs, 2).await;
    }
    assert_eq!(
        ["shared", "old", "new"].map(|data| cluster.copies(data)),
        [3, 0, 3]
    );
}

#[tokio::test]
async fn an_archive_keeps_its_payloads() {
    let (cluster, blobs) = TestCluster::start(&[0, 1, 2]);
    let payload = blobs.put(&team(), noise(200_000).into()).await.unwrap();
    let archive = blobs
        .put_archive(&team(), b"steps", vec![payload])
        .await
        .unwrap();
    cluster.commit(&[Root::Archive(archive)]);
    collect(&blobs, 5).await;
    assert_eq!(blobs.get_archive(&team(), archive).await.unwrap(), "steps");
    assert_eq!(blobs.get(&team(), payload).await.unwrap(), noise(200_000));
}

#[tokio::test]
async fn archived_fork_points_keep_their_files_and_values() {
    let ((cluster, blobs), mut saved) = (TestCluster::start(&[0, 1, 2]), SavedDirectory::new());
    saved.blobs = cluster.client(0);
    saved.write("a", "old");
    let (team, old) = (team(), saved.save());
    let value = blobs.put(&team, "state".into()).await.unwrap();
    let points = (blobs.put_point_archive(&team, b"points", &[value], &[old]))
        .await
        .unwrap();
    saved.write("a", "new");
    let current = Root::Directory(saved.save());
    let copies = || ["old", "state", "new"].map(|data| cluster.copies(data));
    cluster.commit(&[current, Root::Archive(points)]);
    collect(&blobs, 5).await;
    assert_eq!(copies(), [3, 3, 3]);
    assert_eq!(blobs.get_archive(&team, points).await.unwrap(), "points");
    cluster.commit(&[current]);
    collect(&blobs, 5).await;
    assert_eq!(copies(), [0, 0, 3]);
}

#[tokio::test]
async fn a_version_is_charged_only_for_the_chunks_that_the_next_one_lacks() {
    let ((cluster, blobs), mut saved) = (TestCluster::start(&[0, 1, 2]), SavedDirectory::new());
    saved.blobs = cluster.client(0);
    saved.write("shared", "s".repeat(30_000));
    saved.write("edited", "a".repeat(10_000));
    let old = saved.save();
    saved.write("edited", "b");
    let (team, new) = (team(), saved.save());
    let replaced = blobs.replaced_bytes(&team, old, Some(new)).await.unwrap();
    assert!((10_000..11_000).contains(&replaced), "{replaced}");
    let unchanged = blobs.replaced_bytes(&team, new, Some(new)).await.unwrap();
    assert_eq!(unchanged, 0);
}

#[tokio::test]
async fn versions_have_the_same_files_if_only_times_or_pages_differ() {
    let ((cluster, blobs), mut saved) = (TestCluster::start(&[0, 1, 2]), SavedDirectory::new());
    let team = team();
    let is_same = async |old, new| blobs.has_same_files(&team, old, new).await.unwrap();
    let rewrite = |saved: &mut SavedDirectory, text: &str, seconds: u64| {
        saved.write("note", text);
        let time = std::time::UNIX_EPOCH + std::time::Duration::from_secs(seconds);
        let file = std::fs::File::open(saved.path.join("note")).unwrap();
        file.set_modified(time).unwrap();
        saved.save()
    };
    saved.blobs = cluster.client(0);
    let first = rewrite(&mut saved, "a", 1);
    std::fs::remove_file(saved.path.join("note")).unwrap();
    assert!(is_same(None, saved.save()).await && !is_same(None, first).await);
    saved.fill(300, 100);
    let whole = rewrite(&mut saved, "a", 1);
    saved.directory.allow_pages();
    let (paged, touched) = (rewrite(&mut saved, "a", 2), rewrite(&mut saved, "a", 3));
    assert!(is_same(Some(whole), paged).await && is_same(Some(paged), touched).await);
    assert!(!is_same(Some(touched), rewrite(&mut saved, "b", 3)).await);
}

#[tokio::test]
async fn nothing_is_removed_while_the_live_set_is_uncertain() {
    let (cluster, blobs) = TestCluster::start(&[0, 1]);
    cluster.client(0).put(b"a").unwrap();
    let unreachable = Root::Directory(cluster.client(2).put(b"manifest").unwrap());
    for roots in [None, Some(vec![unreachable])] {
        *cluster.roots.lock().unwrap() = roots;
        for _ in 0..5 {
            blobs.collect().await.unwrap_err();
        }
    }
    assert_eq!(cluster.copies("a"), 1);
}

#[tokio::test]
async fn a_pin_that_expires_between_two_passes_still_delays_the_removal() {
    let (cluster, blobs) = TestCluster::start(&[0, 1, 2]);
    cluster.client(0).put(b"a").unwrap();
    collect(&blobs, 1).await;
    // A download pins the chunks of its file, and changes no stamp.
    let file = FileContent {
        size: 1,
        chunks: vec![Some(ObjectId::of(b"a"))],
    };
    blobs.read_file(&team(), &file, 0).await.unwrap();
    (0..3).for_each(|_| blobs.expire_pins());
    collect(&blobs, 1).await;
    assert_eq!(cluster.copies("a"), 1);
    collect(&blobs, 1).await;
    assert_eq!(cluster.copies("a"), 0);
}

#[tokio::test]
async fn a_suspension_protects_uploads_whose_pins_have_expired() {
    let (cluster, blobs) = TestCluster::start(&[0, 1, 2]);
    let suspension = blobs.suspend_collection().await;
    let blob = blobs.put(&team(), "a".into()).await.unwrap();
    (0..3).for_each(|_| blobs.expire_pins());
    let mut passes = Box::pin(collect(&blobs, 3));
    assert!(futures::FutureExt::now_or_never(&mut passes).is_none());
    cluster.commit(&[Root::Payload(blob)]);
    drop(suspension);
    passes.await;
    assert_eq!(cluster.copies("a"), 3);
}

#[test]
fn a_delayed_removal_spares_an_object_that_was_used_again() {
    let (cluster, _) = TestCluster::start(&[]);
    let (store, object) = (cluster.store(0), Object::new("a".into()));
    cluster.client(0).put(b"a").unwrap();
    for request in [
        BlobRequest::Touch(vec![object.id]),
        BlobRequest::Put(vec![object]),
    ] {
        let Ok(BlobAnswer::Page(listed, false)) = store.serve(BlobCall::List(team(), None)) else {
            panic!("expected one page");
        };
        store.serve(BlobCall::Request(team(), request)).unwrap();
        store.serve(BlobCall::Remove(team(), listed)).unwrap();
        assert_eq!(cluster.copies("a"), 1);
    }
}
