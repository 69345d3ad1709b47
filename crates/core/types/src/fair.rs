//! Max-min fair sharing of capacity.

/// The most that each may keep of its amount so that all fit into `room`: only the largest are cut. `u64::MAX` if all fit as they are.
pub fn fair_limit(mut amounts: Vec<u64>, mut room: u64) -> u64 {
    amounts.sort_unstable();
    for (amount, left) in amounts.iter().zip((1..=amounts.len() as u64).rev()) {
        if *amount > room / left {
            return room / left;
        }
        room -= amount;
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
