use std::fs;
use std::path::Path;

use super::*;

const PROFILE: &str = "\
# callgrind format
version: 1
positions: instr line
events: Ir
summary: 190

fl=src/a.rs
fn=outer
0x100 3 100
fi=/rustc/0123/library/core/src/num/mod.rs
0x104 12 20
fe=src/a.rs
0x108 5 30
cfi=???
cfn=memcpy
calls=2 0x900
0x10c 5 20

ob=/lib/libc.so.6
fl=???
fn=memcpy
0x900 0 40
totals: 190
";

#[test]
fn callee_cost_is_not_counted_again_in_the_caller() {
    assert_eq!(Costs::parse(PROFILE, Event::Instructions).total(), 190);
}

#[test]
fn library_cost_can_be_removed_even_at_an_address_of_the_program() {
    let mut costs = Costs::parse(&PROFILE.replace("0x900", "0x100"), Event::Instructions);
    costs.remove_libraries();
    assert_eq!(costs.total(), 150);
}

#[test]
fn instructions_are_attributed_to_their_source_function() {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join("src")).unwrap();
    let source = "// fn nobody()\npub fn first<T>() {\n    one }\nfn second() {\n    two }\n";
    fs::write(root.path().join("src/a.rs"), source).unwrap();
    let functions = Costs::parse(PROFILE, Event::Instructions).by_function(root.path());
    let found: Vec<_> = functions.iter().map(|p| (&*p.file, &*p.function, p.cost)).collect();
    // Standard library code inlined into `first` counts for `first`.
    let expected = [("src/a.rs", "first", 120), ("???", "memcpy", 40), ("src/a.rs", "second", 30)];
    assert_eq!(found, expected);
}

#[test]
fn instruction_count_more_than_five_percent_off_budget_is_flagged() {
    let mut budget = Budget::default();
    budget.set("avx2", "vlan-pop", 100.04);
    let judge = |instructions| budget.judge("avx2", "vlan-pop", instructions);
    assert_eq!(judge(105.0), Verdict::Within);
    assert_eq!(judge(105.1), Verdict::Above);
    assert_eq!(judge(95.0), Verdict::Within);
    assert_eq!(judge(94.9), Verdict::Below);
    assert_eq!(budget.judge("scalar", "vlan-pop", 1.0), Verdict::Unknown);
}

#[test]
fn budget_file_round_trips() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut budget = Budget::default();
    budget.set("avx2", "vlan-pop", 100.0);
    budget.set("scalar", "vxlan-encap", 3.5);
    budget.write(file.path()).unwrap();
    assert_eq!(Budget::read(file.path()).unwrap(), budget);
}

#[test]
fn checked_in_instruction_budget_covers_every_benchmark_scenario() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("instructions.toml");
    let budget = Budget::read(&file).unwrap();
    for scene in Scene::value_variants() {
        for kernel in ["scalar", "avx2"] {
            assert!(budget.get(kernel, &scene.name()).is_some(), "{kernel}, {}", scene.name());
        }
    }
}

#[test]
fn every_benchmark_scenario_sends_the_expected_number_of_frames() {
    // The program of `worker-ethdev` checks its own frames whenever it is counted.
    for scene in Scene::value_variants().iter().filter(|scene| **scene != Scene::WorkerEthdev) {
        let frames = match scene {
            Scene::FloodPeers => 64 * 50,
            // Only its unicast counts.
            Scene::FloodStream => 64 * 100 * 45 / 46,
            _ => 64 * 32,
        };
        assert_eq!(scene.run(Isa::detect()).unwrap(), frames, "{}", scene.name());
    }
}

#[test]
fn budget_of_a_guarded_port_is_within_15_percent_of_an_unguarded_one() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("instructions.toml");
    let budget = Budget::read(&file).unwrap();
    for kernel in ["scalar", "avx2"] {
        let of = |scene: Scene| budget.get(kernel, &scene.name()).unwrap();
        let guarded = of(Scene::Guard1).max(of(Scene::Guard100));
        assert!(guarded <= 1.15 * of(Scene::VlanPush), "{kernel}");
    }
}

#[test]
fn simulated_event_sums_its_columns_also_in_shortened_lines() {
    let profile = "events: Ir Bc Bcm Bi Bim\n0x1 1 100 50 3 20 4\n0x2 1 100 50 5\n0x3 1 100\n";
    assert_eq!(Costs::parse(profile, Event::Mispredictions).total(), 12);
}
