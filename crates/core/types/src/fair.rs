//! Max-min fair sharing of capacity.

/// Returns the highest per-entry cap under which `amounts` fit in `capacity`, so that only the
/// largest are reduced. Returns `u64::MAX` if they already fit.
pub fn fair_limit(mut amounts: Vec<u64>, mut capacity: u64) -> u64 {
    amounts.sort_unstable();
    for (amount, remaining_entries) in amounts.iter().zip((1..=amounts.len() as u64).rev()) {
        if *amount > capacity / remaining_entries {
            return capacity / remaining_entries;
        }
        capacity -= amount;
    }
    u64::MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_largest_are_cut() {
        assert_eq!(fair_limit(vec![5, 100, 40], 145), u64::MAX);
        assert_eq!(fair_limit(vec![5, 100, 40], 100), 55);
        assert_eq!(fair_limit(vec![5, 100, 40], 45), 20);
        assert_eq!(fair_limit(vec![5, 100, 40], 0), 0);
    }
}
