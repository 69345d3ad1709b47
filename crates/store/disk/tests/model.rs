//! Compares a table and its database with a plain map, across flushes, pins and restarts.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_store::{
    Batch, DatabaseStamp, HistoryLimits, Item, Key, KeyRange, Page, Revision, SnapshotPin, Value,
};
use prism_store_disk::{TableLoader, TieredTable};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::kit::{FENCE, TestHome, commit};

const PREFIXES: [&str; 4] = ["cold/", "cold0", "events/", "jobs/"];
const KEYS_PER_PREFIX: usize = 48;
const KEYS: usize = PREFIXES.len() * KEYS_PER_PREFIX;

type ModelTable = BTreeMap<Key, Item>;

fn key(n: usize) -> Key {
    let prefix = PREFIXES[n / KEYS_PER_PREFIX % PREFIXES.len()];
    format!("{prefix}{:02}", n % KEYS_PER_PREFIX).into()
}

#[derive(Clone, Debug)]
enum ModelStep {
    /// Runs of keys, each with its first key, its length and the size of its values if it sets them.
    Commit(Vec<(usize, usize, Option<usize>)>),
    Flush,
    Pin,
    Detach,
    Unpin,
    Snapshot,
    Restart,
}

fn steps() -> impl Strategy<Value = Vec<(ModelStep, usize, usize)>> {
    let size =
        prop_oneof![4 => Just(None), 4 => (0_usize..9).prop_map(Some), 1 => Just(Some(1500))];
    let run = (0..KEYS, prop_oneof![1_usize..3, 20_usize..50], size);
    let step = prop_oneof![
        12 => vec(run, 0..3).prop_map(ModelStep::Commit),
        4 => Just(ModelStep::Flush),
        1 => Just(ModelStep::Pin),
        1 => Just(ModelStep::Detach),
        3 => Just(ModelStep::Unpin),
        1 => Just(ModelStep::Snapshot),
        1 => Just(ModelStep::Restart),
    ];
    vec((step, 0..KEYS, 0..KEYS), 40..100)
}

/// The memory of a table at one revision, as a backend would save it.
#[derive(Default)]
struct SavedMemory {
    revision: Revision,
    versions: Vec<(Key, Option<Value>, Revision)>,
    stamp: Option<DatabaseStamp>,
}

struct ModelRun {
    place: TestHome,
    window: HistoryLimits,
    tiered: Arc<TieredTable>,
    log: Vec<Batch>,
    /// The content at each revision.
    history: Vec<ModelTable>,
    /// Each pin, and whether it has only the disk keys.
    pins: Vec<(SnapshotPin, bool)>,
    saved: SavedMemory,
}

fn assert_page<'a>(page: &Page, expected: impl Iterator<Item = &'a Item>, limit: usize) {
    let expected = Vec::from_iter(expected.cloned());
    assert_eq!(page.items, expected[..limit.min(expected.len())]);
    assert_eq!(page.more, expected.len() > limit);
}

impl ModelRun {
    fn commit(&mut self, runs: &[(usize, usize, Option<usize>)]) {
        let revision = Revision(self.history.len() as u64);
        let mut batch = Batch::new();
        for &(first, length, size) in runs {
            for key in (first..first + length).map(key) {
                batch = match size {
                    Some(size) => batch.put(key, vec![revision.0 as u8; size]),
                    None => batch.delete(key),
                };
            }
        }
        let mut model = self.history.last().unwrap().clone();
        model.retain(|key, _| !batch.deletes.contains(key));
        for (key, value) in batch.puts.clone() {
            let item = Item {
                key,
                value,
                revision,
            };
            model.insert(item.key.clone(), item);
        }
        assert_eq!(commit(&self.tiered, &batch), revision);
        self.log.push(batch);
        self.history.push(model);
    }

    fn snapshot(&mut self) {
        let pin = self.tiered.table().pin();
        let (writes, stamp) = pin.unflushed().unwrap();
        let mut versions = Vec::from_iter(writes.iter().map(|it| {
            let value = it.value().map(Value::copy_from_slice);
            (it.key().into(), value, it.revision())
        }));
        for range in KeyRange::resident() {
            let items = pin.range(&range, usize::MAX).unwrap().items.into_iter();
            versions.extend(items.map(|it| (it.key, Some(it.value), it.revision)));
        }
        self.saved = SavedMemory {
            revision: pin.revision,
            versions,
            stamp,
        };
    }

    /// The database may be ahead of the snapshot, which the replay must tolerate.
    fn restart(&mut self) {
        self.pins.clear();
        self.tiered.close();
        let (home, saved) = (&self.place.home, &self.saved);
        home.remove_databases(saved.stamp).unwrap();
        let mut loader = TableLoader::new(home, self.window, saved.revision, FENCE);
        if let Some(stamp) = saved.stamp {
            loader.open_database(stamp).unwrap();
        }
        for (key, value, revision) in saved.versions.clone() {
            loader.load(key, value, revision).unwrap();
        }
        self.tiered = TieredTable::new(home.clone(), loader.finish().unwrap());
        for batch in &self.log[saved.revision.0 as usize..] {
            let revision = commit(&self.tiered, batch);
            if let Ok(page) = self.tiered.table().range(&KeyRange::all(), None, 9) {
                assert_page(&page, self.history[revision.0 as usize].values(), 9);
            }
        }
    }

    fn check_pin(&self, pin: &SnapshotPin, is_detached: bool, one: usize, other: usize) {
        let mut model = self.history[pin.revision.0 as usize].clone();
        model.retain(|key, _| !is_detached || prism_store::is_disk_key(key));
        assert_eq!(pin.get(&key(one)).unwrap().as_ref(), model.get(&key(one)));
        let between = KeyRange {
            start: key(one),
            end: Some(key(other)),
        };
        let ranges = [(between, other % 7), (KeyRange::all(), KEYS)];
        let queues = ["cold/", "events/"].map(|prefix| (KeyRange::prefix(prefix), 2));
        for (range, limit) in ranges.into_iter().chain(queues) {
            let is_inside = |it: &&Item| {
                it.key >= range.start && range.end.as_ref().is_none_or(|end| it.key < *end)
            };
            let inside = model.values().filter(is_inside);
            assert_page(&pin.range(&range, limit).unwrap(), inside.clone(), limit);
            assert_page(&pin.range_back(&range, limit).unwrap(), inside.rev(), limit);
        }
    }

    fn check(&self, one: usize, other: usize) {
        let table = self.tiered.table();
        self.check_pin(&table.pin(), false, one, other);
        for (pin, is_detached) in &self.pins {
            self.check_pin(pin, *is_detached, one, other);
        }
        let status = table.status(true);
        let readable = status.revision.0 - status.oldest.0 + 1;
        let at = Revision(status.oldest.0 + one as u64 % readable);
        let page = table.range(&KeyRange::all(), Some(at), KEYS).unwrap();
        assert_page(&page, self.history[at.0 as usize].values(), KEYS);
    }

    fn run(&mut self, step: &ModelStep) {
        let pin = || self.tiered.table().pin();
        match step {
            ModelStep::Commit(runs) => self.commit(runs),
            ModelStep::Flush => _ = self.tiered.flush().unwrap(),
            ModelStep::Pin => self.pins.push((pin(), false)),
            ModelStep::Detach => self.pins.push((pin().detach_disk_keys().unwrap(), true)),
            ModelStep::Unpin => _ = self.pins.pop(),
            ModelStep::Snapshot => self.snapshot(),
            ModelStep::Restart => self.restart(),
        }
    }
}

proptest! {
    #[test]
    fn every_readable_revision_matches_the_model(revisions in 0_usize..6, steps in steps()) {
        let window = HistoryLimits { revisions, bytes: usize::MAX };
        let place = TestHome::new(8 << 10);
        let mut run = ModelRun {
            tiered: place.empty_table(window),
            place,
            window,
            log: Vec::new(),
            history: vec![ModelTable::new()],
            pins: Vec::new(),
            saved: SavedMemory::default(),
        };
        for (step, one, other) in steps {
            run.run(&step);
            run.check(one, other);
        }
        assert!(run.place.owner.faults.lock().is_empty());
    }
}
