//! Builds a curve of bounded size from the metric lines in a program's output.

use prism_spec::{MetricPoint, MetricScanner};

const POINTS_MAX: usize = 64;

/// The values of one metric in a beam's output.
#[derive(Debug)]
pub struct Curve {
    scanner: MetricScanner,
    /// The distance between the steps that are kept. It doubles whenever the curve is full.
    stride: u32,
    /// Steps with their finite values, always including the first and the latest step.
    pub points: Vec<(u32, Option<f64>)>,
    /// Offset of the next byte to scan.
    pub offset: u64,
    /// Whether the node dropped output before it was scanned.
    pub has_gap: bool,
    pub(super) is_finished: bool,
}

impl Curve {
    /// Creates an empty curve.
    pub fn new(scanner: MetricScanner) -> Self {
        Self {
            scanner,
            stride: 1,
            points: Vec::new(),
            offset: 0,
            has_gap: false,
            is_finished: false,
        }
    }

    /// Scans output that starts at `offset`, unless it was scanned before.
    pub fn feed(&mut self, offset: u64, output: &[u8]) {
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
    pub fn finish(&mut self) {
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
