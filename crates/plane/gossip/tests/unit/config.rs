//! Tests of the `config` module.

use prism_gossip::AdvertisedAddress;

#[test]
fn what_is_given_wins_and_a_port_of_0_means_the_bound_one() {
    let bound = "0.0.0.0:7000".parse().unwrap();
    let given = AdvertisedAddress::choose(Some("10.1.2.3:9".parse().unwrap()), bound, &[]);
    assert_eq!(given.address, "10.1.2.3:9".parse().unwrap());
    let given = AdvertisedAddress::choose(Some("10.1.2.3:0".parse().unwrap()), bound, &[]);
    assert_eq!(given.address, "10.1.2.3:7000".parse().unwrap());
}

#[test]
fn a_bound_address_is_told_and_an_open_one_is_replaced_by_the_route_to_the_first_peer() {
    let bound = AdvertisedAddress::choose(None, "127.0.0.2:7000".parse().unwrap(), &[]);
    assert_eq!(bound.address, "127.0.0.2:7000".parse().unwrap());
    let peer = "127.0.0.9:1".parse().unwrap();
    for open in ["0.0.0.0:7000", "[::]:7000"] {
        let routed = AdvertisedAddress::choose(None, open.parse().unwrap(), &[peer]);
        assert_eq!(routed.address, "127.0.0.1:7000".parse().unwrap(), "{open}");
        assert!(routed.why.contains("127.0.0.9:1"), "{}", routed.why);
    }
    // An IPv4 socket cannot use a route of IPv6.
    let only6 = "[::1]:1".parse().unwrap();
    let routed = AdvertisedAddress::choose(None, "0.0.0.0:7000".parse().unwrap(), &[only6, peer]);
    assert_eq!(routed.address, "127.0.0.1:7000".parse().unwrap());
}
