use bridge_model::replicated::ApiRole;
use tempfile::TempDir;

use super::*;

const LIMIT: Duration = Duration::from_secs(20);

fn wall() -> Wall {
    Arc::new(|| WallTime(1_795_297_800_000))
}

fn entry(number: u64) -> Entry {
    let caller = Caller {
        remote: "192.0.2.1:9".parse().ok(),
        ..Caller::new(format!("robot{number}"), ApiRole::Provisioner)
    };
    Entry::new(&caller, "/sluice.v1.GatewayConfig/Apply", "OK")
        .request_id(&format!("request-{number}"))
        .arguments(&number.to_be_bytes())
        .revisions(number, number + 1)
}

fn audit(directory: &TempDir, bounds: Bounds) -> (Audit, PathBuf) {
    let path = directory.path().join("audit.log");
    (Audit::open(&path, bounds, wall()).unwrap(), path)
}

/// Writes a log of `count` lines.
fn written_log(count: u64) -> (TempDir, PathBuf) {
    let directory = TempDir::new().unwrap();
    let (audit, path) = audit(&directory, Bounds::default());
    (0..count).for_each(|number| audit.record(entry(number)));
    assert!(audit.flush(LIMIT));
    (directory, path)
}

fn line_of(broken: Result<Verified, Broken>) -> u64 {
    match broken {
        Err(Broken::Line { line, .. }) => line,
        other => panic!("not refused because of a line: {other:?}"),
    }
}

/// Changes the lines of a file.
fn edit(path: &Path, change: impl FnOnce(&mut Vec<String>)) {
    let text = fs::read_to_string(path).unwrap();
    let mut lines: Vec<_> = text.lines().map(ToOwned::to_owned).collect();
    change(&mut lines);
    fs::write(path, lines.join("\n") + "\n").unwrap();
}

#[test]
fn audit_log_records_caller_and_method_and_passes_verification() {
    let (_directory, path) = written_log(3);

    let found = verify(&path).unwrap();

    assert_eq!((found.lines, found.first, found.lost), (3, 1, 0));
    let text = fs::read_to_string(&path).unwrap();
    for part in
        ["robot1", "192.0.2.1:9", "GatewayConfig/Apply", "request-1", "\"OK\"", "2026-11-21T"]
    {
        assert!(text.contains(part), "{part} is not in {text}");
    }
}

#[test]
fn audit_chain_continues_after_a_restart() {
    let (directory, path) = written_log(3);

    let (audit, _) = audit(&directory, Bounds::default());
    audit.record(entry(4));
    assert!(audit.flush(LIMIT));

    let found = verify(&path).unwrap();
    assert_eq!(found.lines, 4);
    assert_eq!(found.head, audit.head());
}

#[test]
fn altered_audit_line_is_detected_at_the_next_line() {
    let (_directory, path) = written_log(5);

    edit(&path, |lines| lines[2] = lines[2].replace("robot2", "robotX"));

    assert_eq!(line_of(verify(&path)), 4);
}

#[test]
fn removed_inserted_and_swapped_audit_lines_are_detected() {
    for (change, line) in [
        ((|lines| drop(lines.remove(2))) as fn(&mut Vec<String>), 3),
        (|lines| lines.insert(2, lines[1].clone()), 3),
        (|lines| lines.swap(1, 2), 2),
        (|lines| drop(lines.remove(0)), 1),
        (|lines| lines[3] = "{}".into(), 4),
    ] {
        let (_directory, path) = written_log(5);

        edit(&path, change);

        let found = verify(&path);
        // A missing first line is not an error, because old files get removed. It shows only in the first sequence
        // number.
        if line == 1 {
            assert_eq!(found.unwrap().first, 2);
        } else {
            assert_eq!(line_of(found), line);
        }
    }
}

#[test]
fn rotated_audit_files_are_limited_and_chained() {
    let directory = TempDir::new().unwrap();
    let (audit, path) = audit(&directory, Bounds { file_bytes: 1000, full_files: 3 });

    for number in 0..60 {
        audit.record(entry(number));
    }
    assert!(audit.flush(LIMIT));

    let found = verify(&path).unwrap();
    assert!(numbered(&path, 3).exists() && !numbered(&path, 4).exists());
    assert_eq!(found.head.sequence, 60);
    assert_eq!(found.first + found.lines, 61);
    assert!(found.first > 1);

    edit(&numbered(&path, 2), |lines| lines[0] = lines[0].replace("OK", "KO"));
    match verify(&path) {
        Err(Broken::Line { path: file, line: 2, .. }) => assert_eq!(file, numbered(&path, 2)),
        other => panic!("{other:?}"),
    }
}

#[test]
fn audit_line_torn_by_a_crash_is_removed_with_a_note() {
    let (directory, path) = written_log(3);
    let mut file = OpenOptions::new().append(true).open(&path).unwrap();
    file.write_all(b"{\"sequence\":4,\"prev").unwrap();
    assert_eq!(line_of(verify(&path)), 4);

    let (audit, _) = audit(&directory, Bounds::default());
    audit.record(entry(5));
    assert!(audit.flush(LIMIT));

    assert_eq!(verify(&path).unwrap().lines, 5);
    assert!(fs::read_to_string(&path).unwrap().contains("an incomplete line of 19 octets"));
}

#[test]
fn entries_lost_to_enospc_are_counted_in_the_next_line() {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("audit.log");
    let mut log = Log::open(path.clone(), Bounds::default(), WallTime(0)).unwrap();
    let shared = Shared {
        lost: AtomicU64::new(0),
        head: Mutex::new(log.head.clone()),
        write_error: Mutex::new(None),
    };
    let full = OpenOptions::new().append(true).open("/dev/full").unwrap();
    let good = std::mem::replace(&mut log.file, full);

    write(&mut log, &entry(1), WallTime(0), &shared);
    write(&mut log, &entry(2), WallTime(0), &shared);
    assert_eq!(shared.lost.load(Ordering::Relaxed), 2);
    assert!(shared.write_error.lock().is_some());

    log.file = good;
    write(&mut log, &entry(3), WallTime(0), &shared);

    assert_eq!(shared.lost.load(Ordering::Relaxed), 0);
    assert!(shared.write_error.lock().is_none());
    let found = verify(&path).unwrap();
    assert_eq!((found.lines, found.lost), (1, 2));
}

#[test]
fn client_input_cannot_split_or_bloat_an_audit_line() {
    let directory = TempDir::new().unwrap();
    let (audit, path) = audit(&directory, Bounds::default());
    let caller = Caller::new("\n".repeat(100_000), ApiRole::Admin);

    audit.record(Entry::new(&caller, "/x", "OK").request_id(&"é\n".repeat(1000)));
    assert!(audit.flush(LIMIT));

    assert_eq!(verify(&path).unwrap().lines, 1);
    assert!(fs::metadata(&path).unwrap().len() < 4096);
}

#[test]
fn invisible_characters_are_escaped_in_the_file_and_read_back_unchanged() {
    let directory = TempDir::new().unwrap();
    let (audit, path) = audit(&directory, Bounds::default());
    let text = "a\u{202e}b\u{7f}\u{9b}\u{2028}\u{e0041}";

    audit.record(Entry::new(&Caller::local(text), text, "OK").request_id(text));
    assert!(audit.flush(LIMIT));

    let written = fs::read_to_string(&path).unwrap();
    assert!(!written.trim_end().contains(bridge_model::text::needs_escape), "{written:?}");
    assert_eq!(serde_json::from_str::<Line>(&written).unwrap().request_id, text);
    assert_eq!(verify(&path).unwrap().lines, 1);
}

#[test]
fn audit_line_of_maximum_size_counts_omitted_objects_and_passes_verification() {
    use proto::v1::batch_change_request::{Step, step};
    let delete = |number| {
        let name = format!("{number}{}", "\u{1}".repeat(1000));
        let request = proto::v1::DeleteResourceRequest { name, ..Default::default() };
        Step { step: Some(step::Step::Delete(request)) }
    };
    let steps = (0..100).map(delete).collect();
    let batch = proto::v1::BatchChangeRequest { steps, ..Default::default() };
    let (directory, long) = (TempDir::new().unwrap(), "\u{1}".repeat(1000));
    let (audit, path) = audit(&directory, Bounds::default());

    let entry = Entry::new(&Caller::local(&long), &long, &long).request_id(&long);
    audit.record(entry.objects(&batch, None::<&u64>));

    assert!(audit.flush(LIMIT));
    assert_eq!(verify(&path).unwrap().lines, 1);
    let line: Line = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    assert_eq!((line.objects.len(), line.more_objects), (32, 68));
}

#[test]
fn audit_log_from_release_0_1_0_can_be_appended_to_and_verified() {
    let directory = TempDir::new().unwrap();
    let old = r#"{"sequence":1,"previous":"","time":"2026-11-21T21:50:00.000Z","who":"local:root","method":"/sluice.v1.GatewayCluster/InitCluster","arguments_sha256":"e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855","result":"OK","revision_before":0,"revision_after":0}"#;
    fs::write(directory.path().join("audit.log"), format!("{old}\n")).unwrap();
    let (audit, path) = audit(&directory, Bounds::default());

    audit.record(entry(1).objects(&proto::v1::ConfirmRequest::default(), Some(&7)));

    assert!(audit.flush(LIMIT));
    assert_eq!(verify(&path).unwrap().lines, 2);
}
