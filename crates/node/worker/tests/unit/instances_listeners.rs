//! Listing the sockets of an instance.

use std::net::TcpListener;
use std::path::Path;

use prism_driver::process_listeners;

#[test]
fn every_listener_is_found_in_a_table_of_one_page_or_many() {
    for count in [1, 200] {
        let bind = |_| TcpListener::bind("127.0.0.1:0").unwrap();
        let sockets = Vec::from_iter((0..count).map(bind));
        let addresses = Vec::from_iter(sockets.iter().map(|it| it.local_addr().unwrap()));
        // Other tests open and close sockets, which can shift the rows between two reads.
        let mut listings = (0..5).map(|_| process_listeners(Path::new("/proc/self")).unwrap());
        assert!(listings.any(|found| addresses.iter().all(|it| found.contains(it))));
    }
}

#[test]
fn the_tables_of_a_namespace_without_sockets_are_not_read() {
    let process = tempfile::tempdir().unwrap();
    std::fs::create_dir(process.path().join("net")).unwrap();
    for (counters, needs_table) in [("TCP: inuse 0 tw 3", false), ("TCP: inuse 10 tw 0", true)] {
        std::fs::write(process.path().join("net/sockstat"), counters).unwrap();
        assert_eq!(process_listeners(process.path()).is_err(), needs_table);
    }
}
