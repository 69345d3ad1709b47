//! Lays out a pipeline's graph like `git log --graph`, with one row for each stage.
//!
//! A stage's outgoing edges share one vertical *lane*, which ends at the last stage that needs it.
//! Each row is drawn by itself, so its text can wrap to any height and the graph fits a phone.

/// The distance between lanes in pixels, unless that would exceed `LANES_WIDTH`.
const LANE_PITCH: u32 = 20;
const LANES_WIDTH: u32 = 100;
const MARGIN: u32 = 8;

pub(super) struct StageGraph {
    pub(super) width: u32,
    pub(super) rows: Vec<GraphRow>,
}

/// The horizontal positions of everything in one row.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct GraphRow {
    /// The stage's own dot.
    pub(super) dot: u32,
    /// Lanes from which an edge leads to the dot.
    pub(super) incoming: Vec<u32>,
    /// Lanes that continue to a later row.
    pub(super) passing: Vec<u32>,
    pub(super) has_outgoing: bool,
}

/// `needs` has each stage's upstream stages, as indexes of earlier stages.
pub(super) fn draw(needs: &[Vec<usize>]) -> StageGraph {
    let mut rows = assign_lanes(needs);
    let last_lane = rows.iter().map(|row| row.dot).max().unwrap_or(0);
    let pitch = (LANES_WIDTH / last_lane.max(1)).clamp(1, LANE_PITCH);
    for row in &mut rows {
        let lanes = row.incoming.iter_mut().chain(&mut row.passing);
        for lane in lanes.chain([&mut row.dot]) {
            *lane = MARGIN + *lane * pitch;
        }
    }
    StageGraph {
        width: 2 * MARGIN + last_lane * pitch,
        rows,
    }
}

/// Returns the rows with lane numbers as positions.
fn assign_lanes(needs: &[Vec<usize>]) -> Vec<GraphRow> {
    let mut rows = Vec::new();
    // Each open lane, with the stage at which it starts.
    let mut open: Vec<(u32, usize)> = Vec::new();
    for (stage, upstream) in needs.iter().enumerate() {
        let is_needed_later = |source| needs[stage + 1..].iter().any(|it| it.contains(&source));
        let sources = open.iter().filter(|(_, source)| upstream.contains(source));
        let incoming: Vec<u32> = sources.map(|(lane, _)| *lane).collect();
        open.retain(|(_, source)| is_needed_later(*source));
        let passing: Vec<u32> = open.iter().map(|(lane, _)| *lane).collect();
        // A lane that ends here comes first, so that a chain of stages is a straight line.
        let mut candidates = incoming.iter().copied().chain(0..=passing.len() as u32);
        let dot = candidates.find(|lane| !passing.contains(lane)).unwrap_or(0);
        let has_outgoing = is_needed_later(stage);
        if has_outgoing {
            open.push((dot, stage));
        }
        rows.push(GraphRow {
            dot,
            incoming,
            passing,
            has_outgoing,
        });
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(dot: u32, incoming: &[u32], passing: &[u32], has_outgoing: bool) -> GraphRow {
        GraphRow {
            dot,
            incoming: incoming.to_vec(),
            passing: passing.to_vec(),
            has_outgoing,
        }
    }

    #[test]
    fn a_chain_is_a_straight_line() {
        let rows = assign_lanes(&[vec![], vec![0], vec![1]]);
        assert!(rows.iter().all(|it| it.dot == 0 && it.passing.is_empty()));
    }

    #[test]
    fn an_edge_that_skips_a_stage_passes_beside_it() {
        assert_eq!(
            assign_lanes(&[vec![], vec![0], vec![0, 1]]),
            [
                row(0, &[], &[], true),
                row(1, &[0], &[0], true),
                row(0, &[0, 1], &[], false)
            ]
        );
    }

    #[test]
    fn unrelated_stages_have_no_edge() {
        let rows = assign_lanes(&[vec![], vec![]]);
        assert_eq!(rows, [row(0, &[], &[], false), row(0, &[], &[], false)]);
    }

    #[test]
    fn the_widest_pipeline_fits_a_phone() {
        let mut needs = vec![Vec::new(); 99];
        needs.push((0..99).collect());
        assert!(draw(&needs).width <= LANES_WIDTH + 2 * MARGIN);
    }
}
