//! Builds a curve of bounded size from the metric lines in a program's output.

use prism_spec::{MetricPoint, MetricScanner};

const POINTS_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Curve {
    scanner: MetricScanner,
    /// The distance between the steps that are kept. It doubles whenever the curve is full.
    stride: u32,
    /// Steps with their finite values, always including the first and the latest step.
    pub(super) points: Vec<(u32, Option<f64>)>,
    /// Offset of the next byte to scan.
    pub(super) offset: u64,
    /// Whether the node dropped output before it was scanned.
    pub(super) has_gap: bool,
    pub(super) is_finished: bool,
}

impl Curve {
    pub(super) fn new(metric: &str) -> Self {
        Self {
            scanner: MetricScanner::new(metric),
            stride: 1,
            points: Vec::new(),
            offset: 0,
            has_gap: false,
            is_finished: false,
        }
    }

    /// Scans output that starts at `offset`, unless it was scanned before.
    pub(super) fn feed(&mut self, offset: u64, output: &[u8]) {
        if offset < self.offset {
            return;
        }
        self.has_gap |= offset > self.offset;
        self.offset = offset + output.len() as u64;
        for point in self.scanner.feed(output) {
            self.push(&point);
        }
    }

    /// Scans a last line that has no newline.
    pub(super) fn finish(&mut self) {
        if let Some(point) = self.scanner.finish() {
            self.push(&point);
        }
        self.is_finished = true;
    }

    fn push(&mut self, point: &MetricPoint) {
        let is_kept = |step: u32, stride: u32| (step - 1).is_multiple_of(stride);
        self.points.pop_if(|latest| !is_kept(latest.0, self.stride));
        if self.points.len() == POINTS_MAX {
            self.stride = self.stride.saturating_mul(2);
            self.points.retain(|kept| is_kept(kept.0, self.stride));
        }
        self.points
            .push((point.step, point.value.is_finite().then_some(point.value)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_curve_is_thinned_evenly_and_keeps_its_ends() {
        let mut curve = Curve::new("loss");
        for step in 1..=1000 {
            curve.feed(curve.offset, format!("{{\"loss\": {step}}}\n").as_bytes());
        }
        let steps = (1..1000_u32).step_by(16).chain([1000]);
        let expected: Vec<_> = steps.map(|step| (step, Some(f64::from(step)))).collect();
        assert_eq!(curve.points, expected);
    }

    #[test]
    fn lines_may_span_reads_and_nan_has_no_value() {
        let mut curve = Curve::new("loss");
        for part in ["starting\n{\"lo", "ss\": 2}\r\n{\"loss\": NaN}"] {
            curve.feed(curve.offset, part.as_bytes());
        }
        curve.finish();
        assert_eq!(curve.points, [(1, Some(2.0)), (2, None)]);
        assert!(!curve.has_gap);
    }

    #[test]
    fn dropped_output_is_noticed() {
        let mut curve = Curve::new("loss");
        curve.feed(4096, b"{\"loss\": 2}\n");
        assert!(curve.has_gap);
    }
}
