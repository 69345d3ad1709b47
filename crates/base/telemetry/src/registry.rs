//! Stores samples and writes the Prometheus text format.
//!
//! Scripts match whole lines of the released output, so labels keep their declared order and
//! integers have no fraction. The Prometheus client crates change one or the other.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use crate::metric::{Counter, Descriptor, Gauge, Histogram, MetricKind};

/// The media type of [`Registry::render`].
pub const METRICS_CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

static GLOBAL: Registry = Registry(Mutex::new(BTreeMap::new()));

/// The registry that every scrape of this process includes.
pub fn global() -> &'static Registry {
    &GLOBAL
}

/// Series by metric name and formatted labels.
type Families = BTreeMap<&'static str, BTreeMap<String, Series>>;

#[derive(Clone, Debug, Default)]
struct Series {
    /// For a histogram, the sum.
    value: f64,
    /// Observations in each bucket alone. The last bucket is unbounded.
    buckets: Vec<u64>,
}

/// A set of samples. Label values must come from a bounded set, never from a user's input.
#[derive(Debug, Default)]
pub struct Registry(Mutex<Families>);

impl Registry {
    /// Raises a counter. Adding 0 creates the series.
    pub fn add<const N: usize>(&self, counter: &Counter<N>, labels: [&str; N], amount: u64) {
        self.update(&counter.0, &labels, &|series| series.value += amount as f64);
    }

    /// Raises a counter by an amount that need not be whole.
    pub fn add_fraction<const N: usize>(
        &self,
        counter: &Counter<N>,
        labels: [&str; N],
        amount: f64,
    ) {
        self.update(&counter.0, &labels, &|series| series.value += amount);
    }

    pub(crate) fn add_seconds(&self, counter: &Counter<0>, seconds: f64) {
        self.update(&counter.0, &[], &|series| series.value += seconds);
    }

    /// Sets a gauge.
    pub fn set<const N: usize>(&self, gauge: &Gauge<N>, labels: [&str; N], value: f64) {
        self.update(&gauge.0, &labels, &|series| series.value = value);
    }

    /// Removes every series of a gauge.
    pub fn clear<const N: usize>(&self, gauge: &Gauge<N>) {
        self.lock().remove(gauge.0.name);
    }

    /// Records a duration.
    pub fn observe<const N: usize>(
        &self,
        histogram: &Histogram<N>,
        labels: [&str; N],
        time: Duration,
    ) {
        let (bounds, seconds) = (histogram.0.kind.bounds(), time.as_secs_f64());
        self.update(&histogram.0, &labels, &|series| {
            series.value += seconds;
            series.buckets.resize(bounds.len() + 1, 0);
            series.buckets[bounds.partition_point(|bound| *bound < seconds)] += 1;
        });
    }

    /// Adds all samples of `other`.
    pub fn merge(&self, other: &Self) {
        let added = other.lock().clone();
        let mut families = self.lock();
        for (name, family) in added {
            for (labels, series) in family {
                let sum = families.entry(name).or_default().entry(labels).or_default();
                sum.value += series.value;
                sum.buckets.resize(series.buckets.len(), 0);
                for (total, count) in sum.buckets.iter_mut().zip(series.buckets) {
                    *total += count;
                }
            }
        }
    }

    /// Writes these groups of the [catalog](crate::catalog).
    pub fn render(&self, groups: &[&[Descriptor]]) -> String {
        let families = self.lock();
        let mut text = String::new();
        for metric in groups.iter().copied().flatten() {
            let (name, help, kind) = (metric.name, metric.help, metric.kind.as_str());
            let _infallible = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
            if let Some(family) = families.get(name) {
                for (labels, series) in family {
                    write_series(&mut text, metric, labels, series);
                }
            } else if metric.labels.is_empty() && !matches!(metric.kind, MetricKind::Gauge) {
                // Without an initial zero, `rate` would miss the first increase.
                write_series(&mut text, metric, "", &Series::default());
            }
        }
        text
    }

    /// Replaces `gauges` with their series in `text`, which another registry rendered.
    pub fn import(&self, gauges: &[Descriptor], text: &str) {
        let mut families = self.lock();
        for gauge in gauges {
            families.remove(gauge.name);
        }
        for (series, value) in text.lines().filter_map(|line| line.rsplit_once(' ')) {
            let labelled = series.strip_suffix('}').and_then(|s| s.split_once('{'));
            let (name, labels) = labelled.unwrap_or((series, ""));
            if let Some(gauge) = gauges.iter().find(|gauge| gauge.name == name)
                && let Ok(value) = value.parse()
            {
                let family = families.entry(gauge.name).or_default();
                family.entry(labels.into()).or_default().value = value;
            }
        }
    }

    fn update(&self, metric: &Descriptor, labels: &[&str], change: &dyn Fn(&mut Series)) {
        let labels = metric.format_labels(labels);
        let mut families = self.lock();
        let family = families.entry(metric.name).or_default();
        change(family.entry(labels).or_default());
    }

    fn lock(&self) -> MutexGuard<'_, Families> {
        self.0.lock()
    }
}

fn write_series(text: &mut String, metric: &Descriptor, labels: &str, series: &Series) {
    let mut sample = |suffix: &str, labels: &str, value: f64| {
        let _infallible = match labels {
            "" => writeln!(text, "{}{suffix} {value}", metric.name),
            _ => writeln!(text, "{}{suffix}{{{labels}}} {value}", metric.name),
        };
    };
    let MetricKind::Histogram(bounds) = metric.kind else {
        return sample("", labels, series.value);
    };
    let comma = if labels.is_empty() { "" } else { "," };
    let bounds = bounds.iter().map(f64::to_string).chain(["+Inf".to_owned()]);
    let mut count = 0.0;
    for (index, bound) in bounds.enumerate() {
        count += series.buckets.get(index).copied().unwrap_or(0) as f64;
        sample("_bucket", &format!("{labels}{comma}le=\"{bound}\""), count);
    }
    sample("_sum", labels, series.value);
    sample("_count", labels, count);
}

/// Records its lifetime in a histogram of the global registry.
#[derive(Debug)]
#[must_use = "the measurement ends when the timer is dropped"]
pub struct Timer<const N: usize> {
    histogram: &'static Histogram<N>,
    labels: [&'static str; N],
    began: Instant,
}

impl<const N: usize> Timer<N> {
    /// Starts measuring.
    pub fn start(histogram: &'static Histogram<N>, labels: [&'static str; N]) -> Self {
        Self {
            histogram,
            labels,
            began: Instant::now(),
        }
    }
}

impl<const N: usize> Drop for Timer<N> {
    fn drop(&mut self) {
        global().observe(self.histogram, self.labels, self.began.elapsed());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_escaped_and_keep_their_order() {
        let (registry, counter) = (Registry::default(), Counter::new("n", &["z", "a"], "N."));
        registry.add(&counter, ["\"\\\n", "x"], 3);
        let text = registry.render(&[&[counter.0]]);
        assert_eq!(text.lines().last(), Some(r#"n{z="\"\\\n",a="x"} 3"#));
    }

    #[test]
    fn merged_buckets_are_cumulative_and_include_their_bound() {
        let (first, second) = (Registry::default(), Registry::default());
        let histogram = Histogram::fast("t", &[], "T.");
        first.observe(&histogram, [], Duration::from_secs(1));
        second.observe(&histogram, [], Duration::from_secs(60));
        first.merge(&second);
        let text = first.render(&[&[histogram.0]]);
        for (bound, count) in [("0.5", 0), ("1", 1), ("10", 1), ("+Inf", 2)] {
            let line = format!("t_bucket{{le=\"{bound}\"}} {count}\n");
            assert!(text.contains(&line), "{text}");
        }
        assert!(text.ends_with("t_sum 61\nt_count 2\n"), "{text}");
    }

    #[test]
    fn an_unused_counter_is_zero_and_a_cleared_gauge_is_absent() {
        let (counter, gauge) = (Counter::new("c", &[], "C."), Gauge::new("g", &[], "G."));
        let registry = Registry::default();
        registry.set(&gauge, [], 1.0);
        registry.clear(&gauge);
        let text = registry.render(&[&[counter.0, gauge.0]]);
        let samples: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(samples, ["c 0"]);
    }
}
