//! Invariant: the leader's state is internally consistent and equals the state loaded from the store.

use std::collections::BTreeMap;
use std::sync::Arc;

use prism_state::{COLD_PREFIX, ColdSource, State};
use prism_store::{KeyRange, Revision, Table};

use super::CheckResult;

/// Loads the state from a table at a revision. Only injected bugs pass `skipped_prefix`.
pub fn load(
    table: &Table,
    revision: Option<Revision>,
    skipped_prefix: Option<&str>,
) -> Result<State, String> {
    let mut entries = Vec::new();
    for prefix in State::LOAD_PREFIXES {
        if Some(*prefix) == skipped_prefix {
            continue;
        }
        let page = table.range(&KeyRange::prefix(*prefix), revision, usize::MAX);
        let page = page.map_err(|e| e.to_string())?;
        entries.extend(page.items.into_iter().map(|i| (i.key, i.value)));
    }
    let mut state = State::load(entries).map_err(|e| e.to_string())?;
    state.attach_cold(cold_source(table, revision)?);
    Ok(state)
}

/// Copies a table's cold keys at a revision, which stands in for the real leader's pinned snapshot.
pub fn cold_source(
    table: &Table,
    revision: Option<Revision>,
) -> Result<Arc<dyn ColdSource>, String> {
    let page = table.range(&KeyRange::prefix(COLD_PREFIX), revision, usize::MAX);
    let items = page.map_err(|e| e.to_string())?.items.into_iter();
    let pairs = items.map(|item| {
        (
            String::from_utf8_lossy(&item.key).into_owned(),
            item.value.to_vec(),
        )
    });
    Ok(Arc::new(BTreeMap::from_iter(pairs)))
}

/// Compares the leader's state with the store. Call it after a commit, while the table is at that revision.
pub fn check(state: &State, table: &Table) -> CheckResult {
    state.check_invariants()?;
    let loaded = load(table, None, None)?;
    if loaded != *state {
        return Err("the state that the store holds is not the leader's".to_owned());
    }
    match loaded.encode() == state.encode() {
        true => Ok(()),
        false => Err("equal states have different bytes".to_owned()),
    }
}
