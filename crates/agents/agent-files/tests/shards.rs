//! The move of objects into shards, and the cost of listing them.

use std::fs;

use prism_agent_blobs::{BlobAnswer, BlobCall, BlobRequest, ObjectId, ShardProgress};

use crate::cluster::{TestCluster, team};
use crate::collection::collect;

fn shard(cluster: &TestCluster) -> ShardProgress {
    match cluster.store(0).serve(BlobCall::Shard(team())) {
        Ok(BlobAnswer::Sharded(progress)) => progress,
        other => panic!("{other:?}"),
    }
}

fn has_shards(cluster: &TestCluster) -> bool {
    cluster.store(0).0.join("team/shards").exists()
}

#[test]
fn a_page_costs_the_same_among_5000_and_20000_objects() {
    for objects in [5000, 20_000] {
        let (cluster, _) = TestCluster::start(&[]);
        cluster.plant(0, objects);
        while shard(&cluster) == ShardProgress::Partial {}
        let (mut ids, mut has_more) = (Vec::new(), true);
        while has_more {
            let after = ids.last().copied();
            let page = cluster.store(0).list_shards(&team(), after).unwrap();
            assert!(page.names_read < 1300, "{}", page.names_read);
            ids.extend(page.objects.iter().map(|object| object.id));
            has_more = page.has_more;
        }
        assert!(ids.len() == objects && ids.is_sorted_by(|a, b| a < b));
    }
}

#[test]
fn a_small_namespace_gets_no_shards() {
    let (cluster, _) = TestCluster::start(&[]);
    cluster.plant(0, 100);
    assert_eq!(shard(&cluster), ShardProgress::Unsharded);
    assert!(!has_shards(&cluster));
}

#[test]
fn a_half_moved_namespace_serves_every_object_with_its_stamp() {
    let (cluster, _) = TestCluster::start(&[]);
    cluster.plant(0, 10_000);
    let serve = |call| cluster.store(0).serve(call).unwrap();
    let before = serve(BlobCall::List(team(), None));
    assert_eq!(shard(&cluster), ShardProgress::Partial);
    assert!(serve(BlobCall::List(team(), None)) == before);
    let ids = Vec::from_iter((0..500).map(|number| ObjectId::of(number.to_string().as_bytes())));
    let read = serve(BlobCall::Request(team(), BlobRequest::Get(ids.clone())));
    assert!(matches!(read, BlobAnswer::Objects(objects) if objects.len() == 500));
    let touched = serve(BlobCall::Request(team(), BlobRequest::Touch(ids)));
    assert_eq!(touched, BlobAnswer::Missing(Vec::new()));
}

#[tokio::test]
async fn collection_moves_a_flat_directory_only_once_the_data_format_allows_it() {
    for can_shard in [false, true] {
        let (cluster, blobs) = TestCluster::start(&[0]);
        *cluster.can_shard.lock().unwrap() = can_shard;
        cluster.commit(&cluster.plant(0, 5000)[1..]);
        collect(&blobs, 2).await;
        assert_eq!(["0", "1"].map(|data| cluster.copies(data)), [0, 1]);
        assert_eq!(has_shards(&cluster), can_shard);
        let is_new =
            |call: &BlobCall| matches!(call, BlobCall::Shard(_) | BlobCall::ListShards(..));
        let calls = cluster.maintenance.lock().unwrap();
        assert_eq!(calls.iter().any(is_new), can_shard);
    }
}

#[tokio::test]
async fn garbage_is_removed_even_if_a_shard_cannot_be_created() {
    let (cluster, blobs) = TestCluster::start(&[0]);
    cluster.commit(&cluster.plant(0, 5000)[1..]);
    let shards = cluster.store(0).0.join("team/shards");
    std::os::unix::fs::symlink("missing", shards).unwrap();
    collect(&blobs, 2).await;
    assert_eq!(["0", "1"].map(|data| cluster.copies(data)), [0, 1]);
}

#[test]
fn a_damaged_copy_in_a_shard_is_replaced() {
    let (cluster, _) = TestCluster::start(&[]);
    cluster.plant(0, 5000);
    shard(&cluster);
    fs::write(cluster.path(0, "1"), "damaged").unwrap();
    let blob = cluster.client(0).put(b"1").unwrap();
    assert_eq!(cluster.client(0).get(blob).unwrap(), "1");
    shard(&cluster);
    assert_eq!(fs::read(cluster.path(0, "1")).unwrap(), b"1");
}
