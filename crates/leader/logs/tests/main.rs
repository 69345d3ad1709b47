//! Tests searching, merging, retention and copying on real files.

#![cfg(test)]

use std::future::ready;
use std::sync::Arc;
use std::{fs, io};

use prism_logs::{
    LineMatcher, LogLimits, LogMerge, LogStore, MergeInput, MergeItem, RangeReader, copy_logs,
    segments,
};
use prism_protocol::Stream::{Stderr, Stdout};
use prism_protocol::logs::{LogFilter, LogListing, LogOrigin, LogRange};
use prism_protocol::{NodeFuture, NodeRequest, NodeResponse, NodeRpc, Stream};
use prism_runtime::log_times;
use prism_types::{Bytes, Id, NodeId, TimeMs};

const OWNER: Id = Id(100);

struct TestNode {
    dir: tempfile::TempDir,
    store: LogStore,
}

fn node() -> Arc<TestNode> {
    let dir = tempfile::tempdir().unwrap();
    let store = LogStore::open(dir.path().to_owned(), NodeId(Id(1 << 64)));
    Arc::new(TestNode { dir, store })
}

impl TestNode {
    fn print(&self, instance: u128, stream: Stream, time: u64, text: &str) {
        let origin = LogOrigin {
            owner: OWNER,
            id: Id(instance),
            replica: (Id(instance) != self.store.agent_log_id(OWNER)).then_some((0, 1)),
            ..LogOrigin::default()
        };
        self.store.register(&origin).unwrap();
        let path = self
            .store
            .find(&origin)
            .dir
            .join(segments::segment_name(stream, 0));
        let before = fs::read_to_string(&path).unwrap_or_default();
        log_times::append(&path, &[(before.len() as u64, time)]).unwrap();
        fs::write(path, before + text).unwrap();
    }

    fn archive(&self, instance: u128) {
        self.store
            .archive(&self.store.instance_log(Id(instance)).unwrap())
            .unwrap();
    }

    fn ranges(&self) -> Vec<LogRange> {
        self.store
            .logs_of(OWNER)
            .iter()
            .flat_map(|log| log.ranges(false).unwrap())
            .collect()
    }

    fn read<T>(&self, range: &LogRange, work: impl FnOnce(&RangeReader<'_>) -> io::Result<T>) -> T {
        let dir = self.store.find(&range.origin).dir;
        let read = |offset: u64, max: usize| segments::read(&dir, range.stream, offset, max);
        work(&RangeReader {
            dir: &dir,
            range,
            read: &read,
        })
        .unwrap()
    }
}

impl NodeRpc for TestNode {
    fn handle(&self, request: NodeRequest) -> NodeFuture<'_, NodeResponse> {
        let matcher = |filter: &LogFilter| LineMatcher::new(filter).unwrap();
        Box::pin(ready(Ok(match request {
            NodeRequest::LogList { .. } => NodeResponse::LogList(LogListing {
                version: 0,
                ranges: self.ranges(),
            }),
            NodeRequest::LogSeek {
                range,
                filter,
                tail,
            } => NodeResponse::LogSeek(self.read(&range, |it| it.seek(&matcher(&filter), tail))),
            NodeRequest::LogLines { range, filter, max } => {
                NodeResponse::LogLines(self.read(&range, |it| it.page(&matcher(&filter), max)))
            }
            NodeRequest::LogCopyRead { range } => {
                NodeResponse::LogCopyRead(self.read(&range, |it| it.first_block()))
            }
            NodeRequest::LogCopyWrite { range, block } => {
                self.store.write_copy(&range, &block).unwrap();
                NodeResponse::LogCopyWrite(())
            }
            _ => unreachable!(),
        })))
    }
}

async fn merged(nodes: &[Arc<TestNode>], filter: LogFilter, tail: Option<u64>) -> String {
    let (mut inputs, mut text) = (Vec::new(), String::new());
    for node in nodes {
        for range in node.ranges() {
            inputs.push(MergeInput::new(node.clone(), range));
        }
    }
    let mut merge = LogMerge::start(inputs, filter, tail).await;
    while let Some((_, MergeItem::Line(line))) = merge.next_item().await {
        text += std::str::from_utf8(&line.data).unwrap();
    }
    text
}

/// A replica that has moved from the first node to the second.
fn moved() -> [Arc<TestNode>; 2] {
    let nodes = [node(), node()];
    nodes[0].print(1, Stdout, 1, "a\n");
    nodes[0].print(1, Stderr, 2, "b\n");
    nodes[0].print(1, Stdout, 3, "c\n");
    nodes[0].archive(1);
    nodes[1].print(2, Stdout, 4, "d\n");
    nodes
}

#[tokio::test]
async fn streams_and_nodes_are_merged_by_time() {
    assert_eq!(
        merged(&moved(), LogFilter::default(), None).await,
        "a\nb\nc\nd\n"
    );
}

#[tokio::test]
async fn since_is_inclusive_and_until_is_exclusive() {
    let filter = LogFilter {
        since: Some(2),
        until: Some(4),
        grep: None,
    };
    assert_eq!(merged(&moved(), filter, None).await, "b\nc\n");
}

#[tokio::test]
async fn a_tail_spans_the_instances_of_a_slot() {
    for (tail, expected) in [(0, ""), (1, "b\nd\n"), (2, "b\nc\nd\n")] {
        assert_eq!(
            merged(&moved(), LogFilter::default(), Some(tail)).await,
            expected
        );
    }
}

#[tokio::test]
async fn a_tail_counts_matching_lines_across_blocks() {
    let nodes = [node()];
    nodes[0].print(
        1,
        Stdout,
        1,
        &String::from_iter((0..5_000).map(|n| format!("{n:200}\n"))),
    );
    let filter = LogFilter {
        grep: Some("000$".to_owned()),
        ..LogFilter::default()
    };
    assert_eq!(
        merged(&nodes, filter, Some(3)).await.replace(' ', ""),
        "2000\n3000\n4000\n"
    );
}

#[tokio::test]
async fn a_line_longer_than_a_block_is_complete() {
    let (nodes, long) = ([node()], "x".repeat(600_000));
    nodes[0].print(1, Stdout, 1, &format!("first\n{long}"));
    assert_eq!(
        merged(&nodes, LogFilter::default(), Some(1)).await.len(),
        long.len()
    );
}

#[tokio::test]
async fn a_search_matches_and_returns_long_lines_whole() {
    for length in [70_000, 300_000] {
        let (nodes, filler) = ([node()], "x".repeat(length));
        let wanted = format!("A{filler}B\n");
        nodes[0].print(1, Stdout, 1, &format!("first\n{wanted}C{filler}D\n"));
        for (pattern, tail) in [("A", None), ("B", None), ("^[Ax]", None), ("B", Some(1))] {
            let filter = LogFilter {
                grep: Some(pattern.to_owned()),
                ..LogFilter::default()
            };
            let found = merged(&nodes, filter, tail).await;
            assert_eq!(found.replace('x', ""), "AB\n", "{pattern}");
            assert_eq!(found.len(), wanted.len(), "{pattern}");
        }
    }
}

#[tokio::test]
async fn no_line_comes_between_the_parts_of_another() {
    let nodes = [node()];
    nodes[0].print(1, Stdout, 1, "A");
    nodes[0].print(1, Stderr, 2, "other\n");
    nodes[0].print(1, Stdout, 3, &format!("{}B\n", "x".repeat(300_000)));
    let text = merged(&nodes, LogFilter::default(), None).await;
    assert_eq!(text.replace('x', ""), "AB\nother\n");
}

#[test]
fn an_unfinished_line_of_a_running_program_is_withheld() {
    let node = node();
    node.print(1, Stdout, 1, "a\nb");
    let range = LogRange {
        is_open: true,
        ..node.ranges().remove(0)
    };
    assert_eq!(
        node.read(&range, |it| it.page(&LineMatcher::default(), 1000))
            .next,
        2
    );
}

#[tokio::test]
async fn a_repeated_copy_keeps_each_line_once_with_its_time() {
    let [old, new] = moved();
    let (source, target): (Arc<dyn NodeRpc>, Arc<dyn NodeRpc>) = (old.clone(), new.clone());
    for _ in 0..2 {
        copy_logs(&source, &target, old.ranges()).await.unwrap();
    }
    assert_eq!(
        merged(&[new], LogFilter::default(), None).await,
        "a\nb\nc\nd\n"
    );
}

#[test]
fn a_reopened_store_finds_current_and_archived_logs() {
    for node in moved() {
        let store = LogStore::open(node.dir.path().to_owned(), NodeId(Id(1 << 64)));
        assert!(store.owners().contains(&OWNER));
        assert_eq!(store.logs_of(OWNER).len(), 1);
    }
}

/// Trims two archived logs and a current one, and returns the remaining instances.
fn after_trim(size: u64, now: u64) -> Vec<u128> {
    let node = node();
    for instance in 1..=3 {
        node.print(instance, Stdout, 1, "line\n");
    }
    node.archive(1);
    node.archive(2);
    node.store
        .trim(
            OWNER,
            LogLimits {
                size: Bytes(size),
                ..LogLimits::default()
            },
            TimeMs(now),
        )
        .unwrap();
    node.store
        .logs_of(OWNER)
        .iter()
        .map(|log| log.origin.id.0)
        .collect()
}

#[test]
fn the_size_limit_removes_the_oldest_log() {
    assert_eq!(after_trim(300_000, 0), [2, 3]);
}

#[test]
fn the_age_limit_spares_the_segment_being_written() {
    assert_eq!(after_trim(u64::MAX, u64::MAX), [3]);
}

#[test]
fn a_copy_continues_the_export_of_its_original() {
    let (old, new) = (node(), node());
    old.print(1, Stream::Stdout, 1, "a\nb\n");
    let range = old.ranges().remove(0);
    let mut block = old.read(&range, |it| it.first_block());
    block.exported = Some(2);
    new.store.write_copy(&range, &block).unwrap();
    assert_eq!(new.store.find(&range.origin).exported(), [2, u64::MAX]);
}

#[test]
fn only_an_unfinished_line_is_ended() {
    let node = node();
    node.print(1, Stdout, 1, "half");
    node.print(1, Stderr, 1, "whole\n");
    let dir = node.store.instance_log(Id(1)).unwrap().dir;
    segments::end_lines(&dir).unwrap();
    assert_eq!(segments::tail(&dir, Stdout, 99).unwrap(), b"half\n");
    assert_eq!(segments::tail(&dir, Stderr, 99).unwrap(), b"whole\n");
}

#[tokio::test]
async fn only_a_search_finds_the_lines_of_an_agents_replay() {
    let (agent, workload) = ([node()], [node()]);
    let log = "one\n[prism replay] one\n";
    let agent_log = agent[0].store.agent_log_id(OWNER);
    agent[0].print(agent_log.0, Stream::Stdout, 1, log);
    workload[0].print(1, Stream::Stdout, 1, log);
    let all = LogFilter::default;
    let search = LogFilter {
        grep: Some("one".to_owned()),
        ..all()
    };
    assert_eq!(merged(&agent, all(), None).await, "one\n");
    assert_eq!(merged(&agent, all(), Some(1)).await, "one\n");
    assert_eq!(merged(&agent, search, None).await, log);
    assert_eq!(merged(&workload, all(), None).await, log);
}
