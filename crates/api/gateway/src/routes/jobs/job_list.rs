//! Filters, sorts, counts and pages the lists of jobs and sweeps.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::str::FromStr;

use prism_api::CountedPage;
use prism_control::JobScan;
use prism_state::{Job, JobFilter, JobPosition, JobSort, JobSummary, ScanOrder, State};
use prism_types::{JobId, JobState};

use crate::app::App;
use crate::handler::api_error::{ApiError, ApiResult};
use crate::handler::api_request::ApiRequest;
use crate::handler::list::{
    Filter, Period, cursor, cursor_after, limit, order, page, scan_limit, tag,
};

/// The last position of the previous page: `ID` in creation order, otherwise `NUMBER.TEXT.ID`.
struct JobCursor(JobPosition);

impl FromStr for JobCursor {
    type Err = ();

    fn from_str(cursor: &str) -> Result<Self, ()> {
        let (value, id) = cursor.rsplit_once('.').unwrap_or(("0.", cursor));
        let (number, text) = value.split_once('.').ok_or(())?;
        Ok(Self((
            number.parse::<u64>().map_err(drop)?,
            text.to_owned(),
            id.parse::<JobId>().map_err(drop)?,
        )))
    }
}

/// The parameters of a list request.
pub(crate) struct JobQuery {
    filter: Filter,
    /// The same filters for the state's indexes. See [`Filter::has_exact_labels`].
    indexed: JobFilter,
    /// `None` is creation order.
    sort: Option<JobSort>,
    order: ScanOrder,
    cursor_tag: String,
    after: Option<JobPosition>,
    limit: usize,
    scan_limit: u64,
    with_counts: bool,
}

/// The jobs of a page, and one more if there is a next page.
#[derive(Default)]
struct FoundJobs {
    positions: BTreeSet<JobPosition>,
    /// The jobs in each state that match every filter except `state`.
    counts: BTreeMap<JobState, u64>,
}

impl JobQuery {
    pub(crate) fn of(request: &ApiRequest) -> ApiResult<Self> {
        let query = &request.query;
        let sort = query.text("sort").filter(|sort| *sort != "created");
        let cursor_tag = tag(request, &format!("j{}", sort.unwrap_or_default()), "asc");
        let search = query.text("search").map(|text| text.trim().to_lowercase());
        if search.as_deref() == Some("") {
            let message = "query parameter search is empty; give it a value, or leave it out";
            return Err(ApiError::invalid(message).detail("field", "search"));
        }
        if query.text("scan_limit").is_some() && (sort.is_some() || query.flag("counts")) {
            let message =
                "sort and counts need every match; leave them out, or leave out scan_limit";
            return Err(ApiError::invalid(message).detail("field", "scan_limit"));
        }
        let mut states = JobState::ALL.to_vec();
        states.retain(|state| query.matches_state(state.as_str()));
        let finished = Period::from_request(request, "finished")?;
        if !finished.contains(None) && !states.iter().any(|state| state.is_final()) {
            let message = "jobs in that state have not finished, so nothing can match";
            return Err(ApiError::invalid(message).detail("field", "state"));
        }
        let filter = Filter::from_request(request)?;
        let indexed = JobFilter {
            states: query.text("state").map(|_| states),
            is_sweep: (request.route.op == prism_api::Op::SweepList).then_some(true),
            has_failures: query.optional_flag("failures"),
            name: query.text("name").map(str::to_owned),
            group: query.text("group").map(str::to_owned),
            search,
            finished: finished.range(),
            ..filter.for_jobs()
        };
        Ok(Self {
            filter,
            indexed,
            sort: match sort {
                Some("name") => Some(JobSort::Name),
                Some("finished") => Some(JobSort::Finished),
                Some("tasks") => Some(JobSort::Tasks),
                Some("failed") => Some(JobSort::Failed),
                _ => None,
            },
            order: order(request),
            after: cursor::<JobCursor>(request, &cursor_tag)?.map(|it| it.0),
            cursor_tag,
            limit: limit(request)?,
            scan_limit: scan_limit(request),
            with_counts: query.flag("counts"),
        })
    }

    /// The requested page, with each job converted by `view`.
    pub(crate) async fn page<T>(
        &self,
        app: &App,
        view: impl Fn(&State, &Job) -> T,
    ) -> CountedPage<T> {
        let any_state = JobFilter {
            states: None,
            ..self.indexed.clone()
        };
        let needs_all = self.needs_all_matches(app).await;
        if let Some(sort) = self.sort.filter(|_| !needs_all) {
            let from_index = |state: &State| {
                let positions = self.sorted(state, sort)?;
                let counts = self.with_counts.then(|| state.job_counts(&any_state));
                let counts = counts.flatten().unwrap_or_default();
                Some(self.render(state, FoundJobs { positions, counts }, &view))
            };
            if let Some(page) = app.control.read(from_index).await {
                return page;
            }
        }
        let needs_all = needs_all || self.sort.is_some();
        let after = self.after.as_ref().map(|position| position.2);
        let mut scan = match (needs_all, self.with_counts) {
            (true, true) => JobScan::new(&any_state, self.order, None),
            (true, false) => JobScan::new(&self.indexed, self.order, None),
            (false, _) => JobScan::new(&self.indexed, self.order, after).at_most(self.scan_limit),
        };
        let mut found = FoundJobs::default();
        let page = app.control.scan(|state, budget| {
            let flow = scan.page(state, budget, |job, _| {
                self.add(state, &job, &mut found);
                match !needs_all && found.positions.len() > self.limit {
                    true => ControlFlow::Break(()),
                    false => ControlFlow::Continue(()),
                }
            });
            if flow.is_continue() {
                return ControlFlow::Continue(());
            }
            if self.with_counts && !needs_all {
                found.counts = state.job_counts(&any_state).unwrap_or_default();
            }
            ControlFlow::Break(self.render(state, std::mem::take(&mut found), &view))
        });
        let mut page = page.await;
        if let Some(id) = scan.stopped_at() {
            page.next = Some(cursor_after(&self.cursor_tag, id));
        }
        page
    }

    /// Whether the counts or the order take a scan of all matches. An index serves only the filters
    /// that have totals, and a walk in search of any other could hold the state for long.
    async fn needs_all_matches(&self, app: &App) -> bool {
        if !self.with_counts && self.sort.is_none() {
            return false;
        }
        let mut filter = self.indexed.clone();
        if !self.with_counts && self.sort == Some(JobSort::Finished) {
            // The index of this order also serves a range of finish times.
            filter.finished = None;
        }
        let has_totals = |state: &State| state.job_counts(&filter).is_some();
        !self.filter.has_exact_labels() || !app.control.read(has_totals).await
    }

    /// Returns `None` if the index of the order has too few matches near the cursor.
    fn sorted(&self, state: &State, sort: JobSort) -> Option<BTreeSet<JobPosition>> {
        let (ascending, after) = (self.order == ScanOrder::Ascending, self.after.as_ref());
        let jobs = state.sorted_jobs(&self.indexed, sort, ascending, after, self.limit + 1)?;
        Some(jobs.iter().map(|job| sort.position(job)).collect())
    }

    fn has_state(&self, state: JobState) -> bool {
        let states = self.indexed.states.as_ref();
        states.is_none_or(|states| states.contains(&state))
    }

    /// Counts a job, and keeps it if it is among the first that follow the cursor.
    fn add(&self, state: &State, job: &JobSummary, found: &mut FoundJobs) {
        let has_labels = |job: &Job| self.filter.matches_labels(&job.spec().labels);
        if !self.filter.has_exact_labels() && !state.job(job.id).is_some_and(has_labels) {
            return;
        }
        *found.counts.entry(job.state).or_default() += 1;
        let position = match self.sort {
            Some(sort) => sort.position(job),
            None => (0, String::new(), job.id),
        };
        let is_ahead = |after: &JobPosition| match self.order {
            ScanOrder::Ascending => position > *after,
            ScanOrder::Descending => position < *after,
        };
        if !self.has_state(job.state) || !self.after.as_ref().is_none_or(is_ahead) {
            return;
        }
        found.positions.insert(position);
        if found.positions.len() > self.limit + 1 {
            match self.order {
                ScanOrder::Ascending => found.positions.pop_last(),
                ScanOrder::Descending => found.positions.pop_first(),
            };
        }
    }

    fn render<T>(
        &self,
        state: &State,
        found: FoundJobs,
        view: impl Fn(&State, &Job) -> T,
    ) -> CountedPage<T> {
        let mut positions = Vec::from_iter(found.positions);
        if self.order == ScanOrder::Descending {
            positions.reverse();
        }
        let cursor_key = |(number, text, id): &JobPosition| match self.sort {
            None => id.to_string(),
            Some(_) => format!("{number}.{text}.{id}"),
        };
        let listed = page(positions, self.limit, &self.cursor_tag, cursor_key);
        // A job from an earlier page of the scan may have been removed or changed since.
        let jobs = listed.items.iter().filter_map(|it| state.job(it.2));
        let jobs = jobs.filter(|job| self.has_state(job.record().state));
        let count = |it: &JobState| (it.to_string(), found.counts.get(it).copied().unwrap_or(0));
        CountedPage {
            items: jobs.map(|job| view(state, job)).collect(),
            next: listed.next,
            counts: (self.with_counts).then(|| JobState::ALL.iter().map(count).collect()),
        }
    }
}
