//! Paged manifests: their cost, and the leader's handling of them.

use std::fs;
use std::sync::{Arc, Mutex};

use prism_agent_blobs::{BlobError, BlobRequest, Manifest, PageRef, Root, VersionBlob};
use prism_agent_files::{AgentDirectory, BlobClient, BlobRef, ObjectStore};

use crate::cluster::{TestCluster, team};
use crate::fixture::{SavedDirectory, options};

/// Empty files have no chunks, so the stores sync only the pages.
fn paged(files: usize, blobs: BlobClient) -> (SavedDirectory, BlobRef) {
    let mut saved = SavedDirectory::new();
    saved.blobs = blobs;
    saved.directory.allow_pages();
    (0..files).for_each(|n| saved.write(&format!("f{n}"), ""));
    saved.write("f1", "first");
    saved.write("f99", "last");
    let version = saved.end_step().unwrap();
    (saved, version)
}

fn pages_of(blobs: &BlobClient, version: BlobRef) -> Vec<PageRef> {
    match VersionBlob::decode(&blobs.get(version).unwrap()).unwrap() {
        VersionBlob::Paged(pages) => pages,
        VersionBlob::Whole(_) => Vec::new(),
    }
}

/// A client of server 0 that counts the objects that it uploads.
fn counting_client(cluster: &TestCluster) -> (BlobClient, Arc<Mutex<usize>>) {
    let (store, count): (ObjectStore, _) = (cluster.store(0), Arc::<Mutex<usize>>::default());
    let counted = count.clone();
    let client = BlobClient::new(move |request| {
        if let BlobRequest::Put(objects) = &request {
            *counted.lock().unwrap() += objects.len();
        }
        store.serve(prism_agent_blobs::BlobCall::Request(team(), request))
    });
    (client, count)
}

#[tokio::test]
async fn saving_one_file_moves_the_same_objects_beside_500_and_5000_files() {
    let mut costs = Vec::new();
    for files in [500, 5000] {
        let (cluster, blobs) = TestCluster::start(&[0, 1]);
        let (client, uploaded) = counting_client(&cluster);
        let (mut saved, old) = paged(files, client);
        blobs
            .make_version_durable(&team(), old, None)
            .await
            .unwrap();
        (
            *uploaded.lock().unwrap(),
            *cluster.objects_used.lock().unwrap(),
        ) = (0, 0);
        saved.write("f1", "edited");
        let (new, team) = (saved.end_step().unwrap(), team());
        let bytes = blobs.make_version_durable(&team, new, Some(old)).await;
        assert_eq!(bytes, Ok(10));
        costs.push((
            *uploaded.lock().unwrap(),
            *cluster.objects_used.lock().unwrap(),
        ));
    }
    // The chunk, its page and the list of pages.
    assert_eq!(costs[0].0, 3);
    assert_eq!(costs[0], costs[1]);
}

#[test]
fn a_version_does_not_depend_on_the_saves_that_led_to_it() {
    let (cluster, _) = TestCluster::start(&[]);
    let (mut saved, first) = paged(1000, cluster.client(0));
    saved.directory =
        AgentDirectory::restore(options(&saved.path), Some(first), &saved.blobs).unwrap();
    saved.directory.allow_pages();
    (300..700).for_each(|n| fs::remove_file(saved.path.join(format!("f{n}"))).unwrap());
    saved.save();
    (0..400).for_each(|n| saved.write(&format!("f5-{n}"), ""));
    let incremental = saved.save();
    saved.directory = AgentDirectory::adopt(options(&saved.path));
    saved.directory.allow_pages();
    assert_eq!(saved.save(), incremental);
}

#[test]
fn pages_are_used_only_once_they_are_allowed() {
    let mut saved = SavedDirectory::new();
    (0..500).for_each(|n| saved.write(&n.to_string(), ""));
    let whole = saved.save();
    assert!(Manifest::decode(&saved.blobs.get(whole).unwrap()).is_ok());
    saved.directory.allow_pages();
    saved.write("1", "edited");
    let version = saved.save();
    assert!(pages_of(&saved.blobs, version).len() > 1);
    assert_eq!(saved.copy_of(version).read_dir().unwrap().count(), 500);
}

#[tokio::test]
async fn collection_and_repair_follow_the_pages() {
    let (cluster, blobs) = TestCluster::start(&[0, 1, 2]);
    let (mut saved, _) = paged(500, cluster.client(0));
    saved.write("f1", "edited");
    let version = saved.save();
    cluster.commit(&[Root::Directory(version)]);
    for _ in 0..3 {
        blobs.collect().await.unwrap();
    }
    let copies = ["first", "edited", "last"].map(|data| cluster.copies(data));
    assert_eq!(copies, [0, 3, 3]);
    saved.blobs = cluster.client(2);
    assert_eq!(saved.copy_of(version).read_dir().unwrap().count(), 500);
}

#[tokio::test]
async fn a_version_with_a_missing_chunk_in_a_new_page_is_refused() {
    let (cluster, blobs) = TestCluster::start(&[0, 1, 2]);
    let (mut saved, old) = paged(500, cluster.client(0));
    saved.write("f1", "edited");
    let new = saved.save();
    fs::remove_file(cluster.path(0, "edited")).unwrap();
    let result = blobs.make_version_durable(&team(), new, Some(old)).await;
    assert!(matches!(result, Err(BlobError::Lost(_))));
}

#[tokio::test]
async fn an_older_node_gets_the_same_files_without_pages() {
    let (cluster, blobs) = TestCluster::start(&[0, 1]);
    let (saved, version) = paged(500, cluster.client(0));
    let whole = blobs.without_pages(&team(), version).await.unwrap();
    let manifest = Manifest::decode(&saved.blobs.get(whole).unwrap());
    assert_eq!(manifest, blobs.manifest(&team(), version).await);
}

#[test]
fn pages_in_the_wrong_order_are_refused() {
    let (cluster, _) = TestCluster::start(&[]);
    let (saved, version) = paged(500, cluster.client(0));
    let mut pages = pages_of(&saved.blobs, version);
    pages.reverse();
    let reversed = saved.blobs.put(&PageRef::encode_list(&pages)).unwrap();
    let restored = AgentDirectory::restore(options(&saved.path), Some(reversed), &saved.blobs);
    assert!(restored.unwrap_err().is_lost());
}
