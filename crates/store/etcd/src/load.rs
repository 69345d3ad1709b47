//! Loads the full state at one etcd revision, at startup or when a watch cannot resume.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use prism_store::{HistoryLimits, Key, Revision, Value};
use prism_store_disk::{DatabaseHome, LoadedTable, TableLoader};
use prism_types::Fence;

use crate::client::Client;
use crate::database::blocking;
use crate::error::{CallError, OpenError, RejectionKind};
use crate::json::{self, EtcdPair, RangeResponse};
use crate::layout::{
    Change, ChunkSet, FORMAT, HeadRecord, KeyContent, Layout, StagedCommit, StoredValue,
    decode_value, prefix_range,
};
use crate::mirror::Position;
use crate::pages::PageCursor;

/// How long a failing read is retried.
pub(crate) const READ_RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// Target size of a page, from which the number of keys per page is derived.
const PAGE_BYTES: usize = 4 << 20;
const FIRST_PAGE_KEYS: usize = 64;
const PAGE_KEYS_MAX: usize = 4096;
/// How many times a load restarts because etcd compacted the revision being read.
const RESTARTS_MAX: u32 = 5;

/// Why the state cannot be read.
#[derive(Debug)]
#[doc(hidden)]
pub enum LoadError {
    Call(CallError),
    Open(OpenError),
}

impl From<CallError> for LoadError {
    fn from(fault: CallError) -> Self {
        Self::Call(fault)
    }
}

impl From<OpenError> for LoadError {
    fn from(error: OpenError) -> Self {
        Self::Open(error)
    }
}

impl From<LoadError> for OpenError {
    fn from(error: LoadError) -> Self {
        match error {
            LoadError::Call(fault) => fault.into(),
            LoadError::Open(error) => error,
        }
    }
}

fn foreign(key: &[u8], why: impl Into<String>) -> LoadError {
    LoadError::Open(OpenError::Foreign {
        key: key.escape_ascii().to_string(),
        why: why.into(),
    })
}

/// Decodes the value of the `head` key.
pub(crate) fn decode_head(pair: &EtcdPair) -> Result<HeadRecord, LoadError> {
    HeadRecord::decode(&pair.value).map_err(|error| match error {
        Err(why) => foreign(&pair.key, why),
        Ok(found) => LoadError::Open(OpenError::Newer {
            key: pair.key.escape_ascii().to_string(),
            found,
            known: FORMAT,
        }),
    })
}

/// Reads one key linearizably. Also returns etcd's current revision.
pub(crate) async fn read_key(
    client: &Client,
    key: &[u8],
) -> Result<(i64, Option<EtcdPair>), CallError> {
    let body = json::range(&(key.to_vec(), Vec::new()), 0, 0, false);
    let found: RangeResponse = client
        .call_with_retries("/v3/kv/range", body, READ_RETRY_TIMEOUT)
        .await?;
    Ok((found.header.revision, found.kvs.into_iter().next()))
}

/// Loads the whole state. Disk keys go into a new database in `home`, one page at a time.
pub async fn state(
    client: &Client,
    layout: &Layout,
    window: HistoryLimits,
    home: &DatabaseHome,
) -> Result<(LoadedTable, Position), LoadError> {
    let mut tries = 0;
    loop {
        match try_load(client, layout, window, home).await {
            Err(LoadError::Call(fault))
                if fault.kind() == Some(RejectionKind::Compacted) && tries < RESTARTS_MAX =>
            {
                tries += 1
            }
            other => return other,
        }
    }
}

async fn try_load(
    client: &Client,
    layout: &Layout,
    window: HistoryLimits,
    home: &DatabaseHome,
) -> Result<(LoadedTable, Position), LoadError> {
    let (etcd_revision, head) = read_key(client, &layout.head).await?;
    let mut position = Position {
        etcd_revision,
        ..Position::default()
    };
    if let Some(pair) = &head {
        position.version = pair.version;
        position.head = decode_head(pair)?;
    }
    // A staged commit overrides the keys, which may have only a part of it.
    let mut staged = BTreeMap::new();
    if let Some(stage) = &position.head.pending {
        for Change { key, to } in read_staged_changes(client, layout, stage, etcd_revision).await? {
            let (revision, content) = (stage.revision, to);
            staged.insert(key, StoredValue { revision, content });
        }
    }
    let (revision, fence) = (Revision(position.head.revision), Fence(position.head.fence));
    let mut load = StateLoad {
        client,
        layout,
        position,
        loader: TableLoader::new(home, window, revision, fence),
    };
    let (mut cursor, mut limit) = (PageCursor::new(layout.key(b"")), FIRST_PAGE_KEYS);
    while let Some(range) = cursor.range() {
        let body = json::range(&range, etcd_revision, limit, false);
        let page: RangeResponse = client
            .call_with_retries("/v3/kv/range", body, READ_RETRY_TIMEOUT)
            .await?;
        match page.kvs.first().zip(page.kvs.last()).filter(|_| page.more) {
            Some((first, last)) => {
                cursor.continue_after(&first.key, &last.key);
                let bytes: usize = page.kvs.iter().map(|pair| pair.value.len() + 64).sum();
                limit = (PAGE_BYTES * page.kvs.len() / bytes).clamp(1, PAGE_KEYS_MAX);
            }
            None => cursor.finish_range(),
        }
        let mut items = Vec::new();
        for pair in page.kvs {
            let key = Key::from(layout.store_key(&pair.key).unwrap_or_default());
            let found = decode_value(&pair.value).map_err(|why| foreign(&pair.key, why))?;
            items.extend((!staged.contains_key(&key)).then_some((key, found)));
        }
        load = load.add(items).await?;
    }
    let StateLoad {
        position, loader, ..
    } = load.add(Vec::from_iter(staged)).await?;
    Ok((blocking(move || loader.finish()).await?, position))
}

/// A load in progress.
struct StateLoad<'a> {
    client: &'a Client,
    layout: &'a Layout,
    position: Position,
    loader: TableLoader,
}

impl StateLoad<'_> {
    async fn add(mut self, items: Vec<(Key, StoredValue)>) -> Result<Self, LoadError> {
        let mut values = Vec::with_capacity(items.len());
        for (key, StoredValue { revision, content }) in items {
            let value = match content {
                KeyContent::Value(value) => value,
                KeyContent::Parts(chunks) => {
                    self.position.chunked.insert(key.clone(), chunks);
                    let at = self.position.etcd_revision;
                    read_chunks(self.client, self.layout, &chunks, at).await?
                }
                KeyContent::Gone => continue,
            };
            values.push((key, value, Revision(revision)));
        }
        let mut loader = self.loader;
        self.loader = blocking(move || {
            for (key, value, revision) in values {
                loader.load(key, Some(value), revision)?;
            }
            Ok(loader)
        })
        .await?;
        Ok(self)
    }
}

/// Reassembles a chunked value as of an etcd revision.
pub(crate) async fn read_chunks(
    client: &Client,
    layout: &Layout,
    chunks: &ChunkSet,
    etcd_revision: i64,
) -> Result<Value, LoadError> {
    let name = layout.chunk_prefix(chunks);
    let (mut from, end) = prefix_range(&name);
    let size = usize::try_from(chunks.bytes).unwrap_or(0);
    let mut value = BytesMut::with_capacity(size);
    let mut count = 0;
    loop {
        let body = json::range(&(from, end.clone()), etcd_revision, 4, false);
        let page: RangeResponse = client
            .call_with_retries("/v3/kv/range", body, READ_RETRY_TIMEOUT)
            .await?;
        let Some(last) = page.kvs.last() else { break };
        from = [&last.key[..], &[0]].concat();
        for pair in &page.kvs {
            count += 1;
            value.extend_from_slice(&pair.value);
        }
        if !page.more {
            break;
        }
    }
    if count != chunks.count || value.len() != size {
        let why = format!("found {count} of {} chunks", chunks.count);
        return Err(foreign(&name, why));
    }
    Ok(value.freeze())
}

/// Reads the changes of a staged commit.
pub(crate) async fn read_staged_changes(
    client: &Client,
    layout: &Layout,
    stage: &StagedCommit,
    etcd_revision: i64,
) -> Result<Vec<Change>, LoadError> {
    let bytes: Bytes = read_chunks(client, layout, &stage.parts, etcd_revision).await?;
    postcard::from_bytes(&bytes)
        .map_err(|e| foreign(&layout.chunk_prefix(&stage.parts), e.to_string()))
}
