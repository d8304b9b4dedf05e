use std::assert_matches;
use std::os::unix::fs::PermissionsExt as _;

use super::*;

#[test]
fn throughput_ratio_uses_the_fastest_competitor_of_the_same_round() {
    let devices = Device::all(&[], &[]).unwrap();
    let [drivers, gateway, one, other, ..] = &devices[..] else { panic!("{devices:?}") };
    let case = Case::new(Work::Access, 1);
    let sample = |device, round, rate| Sample {
        device,
        case,
        round,
        rate,
        generator_limited: round == 1,
        verified: 10,
        wrong: 1,
    };
    // The machine is ten times as fast in the second round.
    let samples = [
        sample(drivers, 0, 4.0),
        sample(gateway, 0, 2.0),
        sample(one, 0, 1.0),
        sample(other, 0, 0.5),
        sample(drivers, 1, 40.0),
        sample(gateway, 1, 24.0),
        sample(one, 1, 6.0),
        sample(other, 1, 8.0),
    ];
    let point = point(&samples, gateway, case);
    assert_eq!(point.to_drivers.samples, [0.5, 0.6]);
    assert_eq!(point.to_best_peer.samples, [2.0, 3.0]);
    assert_eq!(point.best_peer.as_deref(), Some("Open vSwitch or VPP"));
    assert_eq!((point.verified, point.wrong, point.generator_limited), (20, 2, 1));
}

#[test]
fn custom_benchmark_device_defaults_to_peer_role_and_needs_valid_description() {
    let folder = tempfile::tempdir().unwrap();
    let ask = |name: &str, says: &str| {
        let program = folder.path().join(name);
        std::fs::write(&program, format!("#!/bin/sh\necho '{says}'\n")).unwrap();
        std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
        Device::describe(&program).map_err(|error| error.to_string())
    };
    let device = ask("good", "name = \"VPP\"\nworks = [\"encap\"]").unwrap();
    assert_eq!((device.part, device.works), (Role::Peer, vec![Work::Encap]));
    assert!(ask("mute", "").unwrap_err().contains("a name and its works"));
    assert!(ask("odd", "works = [\"route\"]").unwrap_err().contains("`route`"));
}

#[test]
fn case_label_names_only_the_parameters_that_are_set() {
    let plain = Case::new(Work::Encap, 1000);
    assert_eq!(plain.to_string(), "100 VLANs -> VXLAN, 1 000 stations");
    let variant = Variant { peers: 50, checksums: true, inner: Inner::Ipv4, ..plain.variant };
    assert_eq!(
        Case { variant, frames: Frames::Imix, ..plain }.to_string(),
        "IMIX, 20 VLANs -> VXLAN, 50 peers, UDP checksums, IPv4, 1 000 stations"
    );
}

#[test]
fn imix_is_cut_only_to_fit_the_mtu_of_net_memif() {
    for (ethdev, expected) in [(false, (1550, Some(1514))), (true, (1500, Some(1464)))] {
        let variant = Variant { ethdev, ..Variant::PLAIN };
        let case = Case { frames: Frames::Imix, variant, ..Case::new(Work::Gateway, 1000) };
        assert_eq!((case.mtu(), case.lengths().max()), expected);
    }
}

#[test]
fn generator_and_device_need_distinct_existing_cpus() {
    for device_cpu in [0, 100_000] {
        let (generator, sluiced) = (PathBuf::new(), PathBuf::new());
        let trial = Trial {
            generator,
            sluiced,
            generator_cpu: 0,
            device_cpu,
            seconds: 1.0,
            passes: 1,
            is_continuous: false,
        };
        let found = trial.search(&Device::gateway().unwrap(), Case::new(Work::Access, 1), &[]);
        assert_matches!(found, Err(PeersError::Cpus(..)));
    }
}
