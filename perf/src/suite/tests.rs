use std::os::unix::fs::PermissionsExt as _;

use super::*;
use crate::stats::Summary;
use crate::suite::figure::Unit;

fn plan(rows: &[&str]) -> Plan {
    let rows = rows.iter().map(ToString::to_string).collect();
    Plan {
        size: Size::Smoke,
        rows,
        cases: Vec::new(),
        rounds: None,
        is_continuous: false,
        is_update: false,
        devices: Vec::new(),
        peers: Vec::new(),
        sluiced: None,
        generator: None,
        bench: None,
        cpus: [0, 1],
    }
}

fn read(folder: &Path) -> RunResult {
    RunResult::read(folder).unwrap()
}

/// Runs the whole suite at smoke size, without any external program.
#[test]
fn in_process_benchmarks_produce_results_and_others_report_missing_programs() {
    let folder = tempfile::tempdir().unwrap();
    let result = run(&plan(&[]), folder.path(), &|_| ()).unwrap();
    // Compare only the counts, because floats may lose their last digit in the JSON round trip.
    let figures = |result: &RunResult| result.figures().count();
    assert_eq!(figures(&read(folder.path())), figures(&result));
    assert_eq!(result.ending, Ending::Complete);
    for row in &result.rows {
        match row.id.as_str() {
            "P1" | "P7" | "P9" | "P10" | "P12" | "P13" | "P14" | "P15" | "P16" | "P17" | "P18"
            | "P19" => {
                let Status::NotRun(why) = &row.status else { panic!("{row:?}") };
                assert!(why.ends_with("was not given"), "{row:?}");
            }
            _ => assert!(row.status == Status::Measured && !row.figures.is_empty(), "{row:?}"),
        }
    }
    let lost: Vec<_> =
        result.figures().filter(|(_, figure)| figure.unit == Unit::BadFrames).collect();
    assert_eq!(lost.len(), 3);
    for (row, figure) in lost {
        assert!(figure.summary.max < 1.0, "{}: {figure:?}", row.id);
    }
    for file in ["figures.csv", "figures.md", "report.html", "summary.svg"] {
        assert!(folder.path().join(file).metadata().unwrap().len() > 500, "{file}");
    }
}

#[test]
fn update_replaces_only_the_figures_that_were_measured_again() {
    let folder = tempfile::tempdir().unwrap();
    let figure = |at, value| Figure::new("Sluice", at, Unit::Times, Summary::of(vec![value]));
    let mut earlier = run(&plan(&["P1"]), folder.path(), &|_| ()).unwrap();
    earlier.rows[0].update(Status::Measured, vec![figure("a", 1.0), figure("b", 1.0)], 1.0);
    earlier.rows[0].update(Status::Measured, vec![figure("a", 2.0)], 1.0);
    write(&earlier, folder.path()).unwrap();
    let updated = run(&Plan { is_update: true, ..plan(&["P1"]) }, folder.path(), &|_| ()).unwrap();
    assert_eq!(updated.rows[0].figures, [figure("a", 2.0), figure("b", 1.0)]);
    assert_eq!(updated.rows[0].status, Status::Measured);
}

#[test]
fn failed_row_stays_failed_until_all_its_figures_are_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let figure = |at| Figure::new("Sluice", at, Unit::Times, Summary::of(vec![1.0]));
    let failed = Status::Failed("wrong frames".to_owned());
    let mut row = run(&plan(&["P1"]), folder.path(), &|_| ()).unwrap().rows.remove(0);
    row.update(failed.clone(), vec![figure("a"), figure("b")], 1.0);
    row.update(Status::Measured, vec![figure("a")], 1.0);
    assert_eq!(row.status, failed);
    row.update(Status::Measured, vec![figure("a"), figure("b")], 1.0);
    assert_eq!(row.status, Status::Measured);
}

#[test]
fn update_refuses_a_result_of_another_revision_and_leaves_it_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let mut earlier = run(&plan(&["P1"]), folder.path(), &|_| ()).unwrap();
    earlier.manifest.revision = "older".to_owned();
    write(&earlier, folder.path()).unwrap();
    let error =
        run(&Plan { is_update: true, ..plan(&["P1"]) }, folder.path(), &|_| ()).unwrap_err();
    assert!(error.to_string().contains("revision older"), "{error}");
    assert_eq!(read(folder.path()).manifest, earlier.manifest);
}

#[test]
fn update_refuses_to_drop_the_figures_of_a_device_that_cannot_run() {
    let folder = tempfile::tempdir().unwrap();
    let peer = folder.path().join("peer");
    let script = "#!/bin/sh\necho 'name = \"Other\"\nworks = [\"access\"]\nmissing = \"other\"'\n";
    fs::write(&peer, script).unwrap();
    fs::set_permissions(&peer, fs::Permissions::from_mode(0o755)).unwrap();
    let mut earlier = run(&plan(&["P1"]), folder.path(), &|_| ()).unwrap();
    let figures = vec![Figure::new("Other", "a", Unit::Times, Summary::of(vec![1.0]))];
    earlier.rows[0].update(Status::Measured, figures.clone(), 1.0);
    write(&earlier, folder.path()).unwrap();
    let update = |row| {
        let plan = Plan { is_update: true, peers: vec![peer.clone()], ..plan(&[row]) };
        run(&plan, folder.path(), &|_| ())
    };
    let error = update("P1").unwrap_err().to_string();
    assert_eq!(error, "its figures of Other would be lost: install other to measure them again");
    assert_eq!(update("P7").unwrap().rows[0].figures, figures);
}

#[test]
fn update_refuses_to_drop_the_figures_of_a_device_that_is_not_selected() {
    let folder = tempfile::tempdir().unwrap();
    let mut earlier = run(&plan(&["P1"]), folder.path(), &|_| ()).unwrap();
    let figure = Figure::new("Sluice", "a", Unit::Times, Summary::of(vec![1.0]));
    earlier.rows[0].update(Status::Measured, vec![figure], 1.0);
    write(&earlier, folder.path()).unwrap();
    let plan = Plan { is_update: true, devices: vec!["testpmd".to_owned()], ..plan(&["P1"]) };
    let error = run(&plan, folder.path(), &|_| ()).unwrap_err().to_string();
    assert!(
        error.starts_with("its figures of Sluice would be lost: add it to --devices"),
        "{error}"
    );
}

#[test]
fn result_file_is_valid_throughout_a_run() {
    let folder = tempfile::tempdir().unwrap();
    let seen = std::cell::RefCell::new(Vec::new());
    let look = |_: &str| seen.borrow_mut().push(read(folder.path()).ending);
    run(&plan(&["P1"]), folder.path(), &look).unwrap();
    assert_eq!(*seen.borrow(), [Ending::Unfinished; 2]);
    let result = read(folder.path());
    assert_eq!(result.ending, Ending::Complete);
    assert_eq!(result.rows[1].status, Status::NotRun("not asked for".to_owned()));
}
