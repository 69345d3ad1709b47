//! Decides which pages a scan requests, and whether their answers make a run ready.
//!
//! A new revision's run is asked until it answers as well as the stable revision did. Every ready
//! run is asked until it has answered once, which sets the bar for the next revision.

use prism_types::{ExpectedPage, Health, Millis, PageAnswer, PageRequest, PageResult};

use crate::SavedInstance;

/// The waits for a good answer, in multiples of `PortCheck::brief_wait`.
const ERROR_WAIT: u64 = 2;
const STARTUP_WAIT: u64 = 6;

impl SavedInstance {
    /// The pages of the next scan, with their latest answers. `current` are the requests for the
    /// workload's routes, which may have changed since the order.
    pub fn pages(&self, current: Vec<PageRequest>) -> Vec<PageResult> {
        let requests = match self.expected_pages() {
            [] => current,
            expected => Vec::from_iter(expected.iter().map(|page| page.request.clone())),
        };
        let pages = requests.into_iter().map(|request| PageResult {
            answer: self.answer_to(&request),
            request,
        });
        pages.collect()
    }

    /// Whether the next scan must request this page.
    pub fn needs_answer(&self, page: &PageResult) -> bool {
        if self.awaits_pages {
            let mut expected = self.expected_pages().iter();
            return expected.any(|it| it.request == page.request && !it.accepts(page.answer));
        }
        let is_settled = matches!(page.answer, PageAnswer::NotHttp | PageAnswer::Status(..500));
        self.health.is_ready() && !is_settled && self.open_ports().contains(&page.request.port)
    }

    pub(crate) fn expected_pages(&self) -> &[ExpectedPage] {
        self.port_check.as_ref().map_or(&[], |check| &check.pages)
    }

    /// Whether a page is due for its first request.
    pub(crate) fn has_pending_page(&self) -> bool {
        let known = self.ports.iter().flat_map(|ports| &ports.pages);
        let pages = self.pages(Vec::from_iter(known.map(|page| page.request.clone())));
        pages
            .iter()
            .any(|page| page.answer == PageAnswer::Pending && self.needs_answer(page))
    }

    fn answer_to(&self, request: &PageRequest) -> PageAnswer {
        let mut known = self.ports.iter().flat_map(|ports| &ports.pages);
        known
            .find(|page| page.request == *request)
            .map_or(PageAnswer::Pending, |page| page.answer)
    }
}

/// Returns whether all answers are good. Otherwise records why not, and fails the run once it has
/// `waited` long enough.
pub(crate) fn check_answers(record: &mut SavedInstance, waited: Millis) -> bool {
    let Some(check) = &record.port_check else {
        return true;
    };
    let wrong = check
        .pages
        .iter()
        .map(|page| (page, record.answer_to(&page.request)))
        .filter(|(page, answer)| !page.accepts(*answer))
        .min_by_key(|(_, answer)| answer.suggests_startup());
    let Some((page, answer)) = wrong else {
        return true;
    };
    if answer == PageAnswer::Pending {
        return false;
    }
    let (times, fix) = match answer.suggests_startup() {
        true => (
            STARTUP_WAIT,
            "if the program needs longer to start, add a health check; if this is intended, set `health: none`",
        ),
        false => (ERROR_WAIT, "if this is intended, set `health: none`"),
    };
    let mut detail = page.describe(answer);
    if waited.0 >= check.brief_wait.0.saturating_mul(times) {
        detail = format!("{detail}; {fix}");
        record.health = Health::Unhealthy;
    }
    record.health_detail = detail;
    record.ports.get_or_insert_default().has_wrong_answer = true;
    false
}
