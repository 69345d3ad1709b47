//! Passes in bounded memory, and their schedule.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_agent_blobs::{
    BlobCall, BlobCluster, BlobError, BlobLedger, BlobRef, LiveRoots, ObjectId, ReplicatedBlobs,
    Root,
};

use crate::cluster::{TestCluster, team};
use crate::collection::collect;

/// A leader that can hold only a few marks, and so needs several traversals for each pass.
fn cramped(cluster: &Arc<TestCluster>) -> ReplicatedBlobs {
    ReplicatedBlobs::new(cluster.clone(), Arc::new(BlobLedger::with_mark_limit(8)))
}

/// Stores 60 objects on server 0. An archive names the first 40, and is the only root.
async fn archive_of_40(cluster: &TestCluster) -> ObjectId {
    let payloads = cluster.plant(0, 60).into_iter().take(40);
    let payloads = payloads.filter_map(|root| match root {
        Root::Payload(blob) => Some(blob),
        _ => None,
    });
    let (source, blobs) = TestCluster::start(&[0, 1]);
    let namespace = team();
    let stored = blobs.put_archive(&namespace, b"steps", payloads.collect());
    let bytes = source.client(0).get(stored.await.unwrap()).unwrap();
    let archive = cluster.client(0).put(&bytes).unwrap();
    cluster.commit(&[Root::Archive(archive)]);
    archive.into()
}

async fn live_objects(
    cluster: &Arc<TestCluster>,
) -> Result<(Vec<ObjectId>, Option<BlobError>), BlobError> {
    let (blobs, namespace) = (cramped(cluster), team());
    let roots = cluster.roots([team()].into()).await?;
    let (mut objects, mut ids) = (blobs.live_objects(&roots, &namespace), Vec::new());
    while let Some(batch) = objects.next_batch().await? {
        ids.extend(batch);
    }
    Ok((ids, objects.lost().cloned()))
}

/// Counts the rounds up to and including the next one with a pass.
async fn rounds_until_pass(cluster: &TestCluster, blobs: &ReplicatedBlobs) -> Option<usize> {
    for round in 1..200 {
        cluster.maintenance.lock().unwrap().clear();
        collect(blobs, 1).await;
        let calls = cluster.maintenance.lock().unwrap();
        if calls.iter().any(|call| *call != BlobCall::Namespaces) {
            return Some(round);
        }
    }
    None
}

#[tokio::test]
async fn a_pass_in_several_ranges_keeps_and_repairs_the_objects_of_every_range() {
    let (cluster, _) = TestCluster::start(&[0, 1, 2]);
    archive_of_40(&cluster).await;
    collect(&cramped(&cluster), 2).await;
    let copies = Vec::from_iter((0..60).map(|number| cluster.copies(&number.to_string())));
    assert_eq!(copies, [vec![3; 40], vec![0; 20]].concat());
}

#[tokio::test]
async fn live_objects_come_in_ascending_order() {
    let (cluster, _) = TestCluster::start(&[0, 1, 2]);
    let mut expected = BTreeSet::from([archive_of_40(&cluster).await]);
    expected.extend((0..40).map(|number| ObjectId::of(number.to_string().as_bytes())));
    let expected = Vec::from_iter(expected);
    assert_eq!(live_objects(&cluster).await, Ok((expected, None)));
}

#[tokio::test]
async fn a_live_object_on_no_server_is_reported() {
    let (cluster, _) = TestCluster::start(&[0, 1, 2]);
    archive_of_40(&cluster).await;
    std::fs::remove_file(cluster.path(0, "7")).unwrap();
    let (ids, lost) = live_objects(&cluster).await.unwrap();
    assert!(ids.len() == 40 && matches!(lost, Some(BlobError::Lost(_))));
}

#[tokio::test]
async fn repair_fails_while_an_offline_server_may_have_the_only_copy() {
    let (cluster, blobs) = TestCluster::start(&[0, 1]);
    cluster.commit(&cluster.plant(2, 1));
    let result = blobs.repair(None).await;
    assert!(matches!(result, Err(BlobError::Unavailable(_))));
}

#[tokio::test]
async fn a_large_namespace_waits_longer_for_its_passes() {
    let mut waits = Vec::new();
    for objects in [10, 30_000] {
        let (cluster, blobs) = TestCluster::start(&[0]);
        *cluster.can_shard.lock().unwrap() = false;
        let roots = cluster.plant(0, objects);
        cluster.commit(&roots);
        rounds_until_pass(&cluster, &blobs).await;
        let idle = rounds_until_pass(&cluster, &blobs).await;
        cluster.commit(&roots[1..]);
        let one_change = rounds_until_pass(&cluster, &blobs).await;
        cluster.commit(&roots[objects / 5..]);
        waits.push([idle, one_change, rounds_until_pass(&cluster, &blobs).await]);
    }
    assert_eq!(waits, [[20, 1, 1].map(Some), [85, 3, 1].map(Some)]);
}

#[test]
fn many_roots_load_although_no_temporary_file_can_be_written() {
    let roots = [(team(), vec![Root::Payload(BlobRef::of(b"value")); 30_000])];
    let loaded = LiveRoots::write("/dev/null/spool".as_ref(), roots);
    assert!(!loaded.unwrap().is_empty());
}
