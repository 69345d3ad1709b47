//! Tests of `worker_dialer`.

use prism_daemon::internals::take_over;

fn names(of: &[&str]) -> Vec<String> {
    of.iter().map(|s| (*s).to_owned()).collect()
}

#[test]
fn only_the_leader_makes_a_worker_forget_servers() {
    let mut known = names(&["a", "b", "c"]);
    take_over(&mut known, names(&["a", "d"]), false);
    assert_eq!(known, names(&["a", "b", "c", "d"]));
    take_over(&mut known, Vec::new(), true);
    assert_eq!(known.len(), 4);
    take_over(&mut known, names(&["b", "c"]), true);
    assert_eq!(known, names(&["b", "c"]));
    let many: Vec<String> = (0..100).map(|n| n.to_string()).collect();
    take_over(&mut known, many, false);
    take_over(&mut known, names(&["a"]), false);
    assert_eq!(known, names(&["a"]), "not more and more of them");
}
