use super::*;

#[test]
fn every_isa_forwards_both_directions_and_reports_cycles() {
    let points = measure(200, Order::Random, None, Effort::SMOKE).unwrap();
    assert_eq!(points.len(), 2 * Isa::available().count());
    for point in points {
        assert_eq!(point.macs, 200);
        assert!(point.forward.min > 0.0 && point.empty.min > 0.0, "{point:?}");
        assert!(point.whole.min >= point.forward.min, "{point:?}");
    }
}

#[test]
fn benchmark_setup_learns_more_macs_than_fit_in_the_learn_ring() {
    assert_eq!(Scene::new(40_000, Order::Incremental, Isa::detect()).unwrap().macs(), 40_000);
}

#[test]
fn every_tunnel_kind_encapsulates_and_decapsulates_without_loss() {
    for wrapping in tunnel::Encap::ALL {
        for vlans in [1, 30] {
            let points = tunnel::measure(wrapping, (vlans, 20), Isa::detect(), Effort::SMOKE);
            let points = points.unwrap();
            assert_eq!(points.len(), tunnel::Operation::ALL.len());
            // There are at least two MACs per VLAN.
            assert!(points.iter().all(|point| point.macs == (2 * usize::from(vlans)).max(20)));
        }
    }
}

#[test]
fn flood_copies_payload_for_all_but_the_last_destination() {
    // `measure` fails if the number of copies is wrong.
    for target in flood::Target::ALL {
        for copies in [1, 2, 7] {
            flood::measure(target, (copies, 60), Isa::detect(), Effort::SMOKE).unwrap();
        }
    }
}
