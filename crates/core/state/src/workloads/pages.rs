//! Remembers how a revision answered its visitors, and what that requires of the next revision.

use prism_services::{PAGES_MAX, page_requests};
use prism_types::{ExpectedPage, PageResult};

use crate::{RevisionRecord, WorkloadRecord};

/// Leaves room for the earlier routes, which a rollback restores.
const KEPT_MAX: usize = 2 * PAGES_MAX;

/// The pages of the target revision that `stable` answered. A new host is compared with another
/// one that has the same path and port.
pub(super) fn expected(
    workload: &WorkloadRecord,
    target: &RevisionRecord,
    stable: &RevisionRecord,
) -> Vec<ExpectedPage> {
    let policy = &workload.policy;
    let requests = page_requests(
        &target.spec,
        &workload.published,
        &policy.routes,
        &policy.proxy_protocol,
    );
    let pages = requests.into_iter().filter_map(|request| {
        let known = || stable.pages.iter();
        let same = known().find(|it| it.request.is_same_page(&request));
        let similar = || {
            known().find(|it| it.request.path == request.path && it.request.port == request.port)
        };
        let status = same.or_else(similar)?.answer.status()?;
        Some(ExpectedPage { request, status })
    });
    pages.collect()
}

/// Adds a replica's answers to those of its revision. Keeps the best answer for each page, so that
/// a replica that is restarting does not lower the bar for the next revision.
pub(super) fn merge(known: &[PageResult], answers: &[PageResult]) -> Vec<PageResult> {
    let class = |page: &PageResult| page.answer.status().map(|status| (status / 100).max(3));
    let mut merged = known.to_vec();
    for new in answers.iter().filter(|page| class(page).is_some()) {
        let same = |old: &&mut PageResult| old.request.is_same_page(&new.request);
        match merged.iter_mut().find(same) {
            Some(old) if class(new) < class(old) => old.clone_from(new),
            Some(_) => {}
            None => merged.push(new.clone()),
        }
    }
    merged.split_off(merged.len().saturating_sub(KEPT_MAX))
}
