//! Corrupts each store file and checks that opening either recovers all acknowledged data or
//! reports the file and offset.

use std::fs;
use std::path::{Path, PathBuf};

use prism_raft::{Config, OpenError, open};
use prism_store::{Batch, Item, KeyRange, Revision, Store};

fn config(dir: &Path) -> Config {
    let mut config = Config::new(dir);
    config.segment_bytes = 8 * 1024;
    config.log_bytes = 24 * 1024;
    config
}

#[derive(Debug, PartialEq)]
struct Content {
    revision: Revision,
    items: Vec<Item>,
}

async fn content(dir: &Path) -> Result<Content, OpenError> {
    let store = open(config(dir)).await?;
    let page = store
        .range(KeyRange::all(), None, usize::MAX)
        .await
        .unwrap();
    store.close().await;
    Ok(Content {
        revision: page.revision,
        items: page.items,
    })
}

/// Creates a store with a snapshot and several segments.
async fn create_store(dir: &Path, writes: usize) -> Content {
    let store = open(config(dir)).await.unwrap();
    let fence = store.lead().await.unwrap().fence;
    for n in 0..writes {
        let batch = Batch::new()
            .put(format!("k/{}", n % 40), vec![n as u8; 100 + n % 300])
            .put("last", n.to_string());
        store.commit(fence, batch).await.unwrap();
    }
    store.close().await;
    drop(store);
    content(dir).await.unwrap()
}

pub fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = ["format", "vote", "tail", "snapshot"]
        .map(PathBuf::from)
        .into();
    let mut segments: Vec<PathBuf> = fs::read_dir(dir.join("log"))
        .unwrap()
        .map(|entry| Path::new("log").join(entry.unwrap().file_name()))
        .collect();
    segments.sort();
    files.extend(segments);
    files
}

/// Opens a damaged copy and asserts that either the data is intact or the error names the file.
/// Returns whether opening failed.
async fn assert_intact_or_rejected(
    dir: &Path,
    file: &Path,
    expected: &Content,
    damage: &str,
) -> bool {
    match content(dir).await {
        Ok(found) => {
            assert!(
                found == *expected,
                "{damage} of {} changed what is read",
                file.display()
            );
            false
        }
        Err(error) => {
            let message = error.to_string();
            let names_file = message.contains(&*file.to_string_lossy());
            assert!(
                names_file,
                "{damage} of {} was refused with: {message}",
                file.display()
            );
            let has_offset = message.contains("offset") || matches!(error, OpenError::Newer { .. });
            assert!(
                has_offset,
                "{damage} of {} was refused with: {message}",
                file.display()
            );
            true
        }
    }
}

/// Returns offsets spread over a file, including its first and last byte.
fn sample_offsets(len: usize, count: usize) -> Vec<usize> {
    let mut offsets: Vec<usize> = (0..count).map(|n| n * len / count + n % 7).collect();
    offsets.extend([0, 1, len.saturating_sub(1)]);
    offsets.retain(|offset| *offset < len);
    offsets.sort_unstable();
    offsets.dedup();
    offsets
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flipped_bits_are_refused_or_harmless() {
    let origin = tempfile::tempdir().unwrap();
    let expected = create_store(origin.path(), 150).await;
    let mut rejected = 0;
    let mut tried = 0;
    for file in files(origin.path()) {
        let bytes = fs::read(origin.path().join(&file)).unwrap();
        for offset in sample_offsets(bytes.len(), 40) {
            let dir = tempfile::tempdir().unwrap();
            copy(origin.path(), dir.path());
            let mut damaged = bytes.clone();
            damaged[offset] ^= 1 << (offset % 8);
            fs::write(dir.path().join(&file), damaged).unwrap();
            let damage = format!("a flipped bit at {offset}");
            rejected +=
                usize::from(assert_intact_or_rejected(dir.path(), &file, &expected, &damage).await);
            tried += 1;
        }
    }
    assert!(
        rejected * 2 > tried,
        "only {rejected} of {tried} were noticed"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn truncated_and_missing_files_are_refused_or_harmless() {
    let origin = tempfile::tempdir().unwrap();
    let expected = create_store(origin.path(), 150).await;
    for file in files(origin.path()) {
        let len = fs::metadata(origin.path().join(&file)).unwrap().len();
        let mut rejected = 0;
        for keep in sample_offsets(usize::try_from(len).unwrap(), 30) {
            let dir = tempfile::tempdir().unwrap();
            copy(origin.path(), dir.path());
            let opened = fs::OpenOptions::new()
                .write(true)
                .open(dir.path().join(&file))
                .unwrap();
            opened.set_len(keep as u64).unwrap();
            let damage = format!("the cut at {keep}");
            rejected +=
                usize::from(assert_intact_or_rejected(dir.path(), &file, &expected, &damage).await);
        }
        assert!(rejected > 0, "no cut of {} was noticed", file.display());

        let dir = tempfile::tempdir().unwrap();
        copy(origin.path(), dir.path());
        fs::remove_file(dir.path().join(&file)).unwrap();
        let error = content(dir.path())
            .await
            .expect_err("a missing file is refused")
            .to_string();
        // A missing snapshot is reported as a gap before the start of the log.
        let names_file = error.contains(&*file.to_string_lossy()) || error.contains("after entry");
        assert!(names_file, "without {}: {error}", file.display());
    }
}

/// Returns the last segment and the offset at which its data ends.
fn end_of_log(dir: &Path) -> (PathBuf, u64) {
    let tail = fs::read(dir.join("tail")).unwrap();
    let number = |at: usize| u64::from_le_bytes(tail[at..at + 8].try_into().unwrap());
    let segment = format!("{:020}.seg", number(0));
    (dir.join("log").join(segment), number(8))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_torn_write_is_truncated() {
    let origin = tempfile::tempdir().unwrap();
    let expected = create_store(origin.path(), 30).await;
    let (segment, end) = end_of_log(origin.path());
    let segment = segment.strip_prefix(origin.path()).unwrap();
    let bytes = fs::read(origin.path().join(segment)).unwrap();
    let end = usize::try_from(end).unwrap();
    // Simulate a kill during a write by appending garbage of various lengths.
    for (len, fill) in [
        (1, 0xff),
        (20, 0x01),
        (64, 0xaa),
        (3000, 0x42),
        (200_000, 0x07),
    ] {
        let dir = tempfile::tempdir().unwrap();
        copy(origin.path(), dir.path());
        let mut torn = bytes[..end].to_vec();
        torn.extend(std::iter::repeat_n(fill, len));
        fs::write(dir.path().join(segment), torn).unwrap();
        assert_eq!(content(dir.path()).await.unwrap(), expected);
        assert_eq!(
            content(dir.path()).await.unwrap(),
            expected,
            "and a second time"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corruption_is_detected_with_a_stale_tail_file() {
    // After a power loss, the `tail` file may be stale. Later entries then prove that earlier ones were durable.
    let origin = tempfile::tempdir().unwrap();
    let store = open(config(origin.path())).await.unwrap();
    let fence = store.lead().await.unwrap().fence;
    let old = fs::read(origin.path().join("tail")).unwrap();
    for n in 0..10 {
        let batch = Batch::new().put(format!("k/{n}"), vec![n; 200]);
        store.commit(fence, batch).await.unwrap();
    }
    store.close().await;
    let (segment, end) = end_of_log(origin.path());
    let (_, start) = (0, u64::from_le_bytes(old[8..16].try_into().unwrap()));
    fs::write(origin.path().join("tail"), &old).unwrap();
    let name = segment.strip_prefix(origin.path()).unwrap().to_owned();
    let bytes = fs::read(&segment).unwrap();
    let frame = (end - start) / 10;
    for offset in (start..end).step_by(17) {
        let dir = tempfile::tempdir().unwrap();
        copy(origin.path(), dir.path());
        let mut damaged = bytes.clone();
        damaged[usize::try_from(offset).unwrap()] ^= 0x10;
        fs::write(dir.path().join(&name), damaged).unwrap();
        match content(dir.path()).await {
            // Only damage to the last write may be mistaken for a torn write.
            Ok(found) => assert!(
                found.revision.0 == 10 || offset >= end - frame,
                "at {offset}"
            ),
            Err(error) => assert!(
                error.to_string().contains(&*name.to_string_lossy()),
                "{error}"
            ),
        }
    }
}
