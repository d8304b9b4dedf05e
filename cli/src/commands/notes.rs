//! Filters the notes printed after a change, since the daemon sends the notes of the whole site.

use std::collections::HashSet;

use proto::v1::Difference;

use crate::kind::Kind;

/// Returns the notes that concern the changed objects. If the change may have caused others, one line counts those.
pub(super) fn of_change(notes: &[String], differences: &[Difference]) -> Vec<String> {
    let touched: HashSet<&str> = differences.iter().map(|it| it.object.as_str()).collect();
    let words: HashSet<&str> =
        differences.iter().flat_map(|it| it.text.split([' ', ','])).collect();
    let touches_trunk = touched.iter().any(|object| object.starts_with("trunks/"));
    let mut shown = Vec::new();
    let mut folded = 0_usize;
    let mut is_shown = true;
    for note in notes {
        let mut count = 1;
        match subject(note) {
            None => is_shown = true,
            Some(Subject::Object { object, kind, name }) => {
                // A port or link affects the bridge that it names, and a trunk affects the VLANs that it allows.
                is_shown = touched.contains(object)
                    || (kind == Kind::Bridge && words.contains(name))
                    || (kind == Kind::VlanLink && touches_trunk);
            }
            Some(Subject::More(more)) => count = more,
        }
        if is_shown {
            shown.push(note.clone());
        } else {
            folded = folded.saturating_add(count);
        }
    }
    let is_local = |object: &&str| {
        let kinds = [Kind::Bridge, Kind::VlanLink, Kind::AccessPort, Kind::StaticMac, Kind::Trunk];
        kinds.iter().any(|kind| object.starts_with(kind.collection()))
    };
    // A summary line for a single note would save no space.
    if folded < 2 {
        return notes.to_vec();
    }
    if touched.iter().all(is_local) {
        return shown;
    }
    shown.push(format!(
        "{folded} notes are about other objects; see `sluice status` and \
         `sluice export | sluice check -f -`"
    ));
    shown
}

/// The subject of a note.
enum Subject<'a> {
    /// A note on one object, such as `bridges/web: ...`.
    Object { object: &'a str, kind: Kind, name: &'a str },
    /// A count such as `bridges: 5 more ...`, which continues the previous note.
    More(usize),
}

fn subject(note: &str) -> Option<Subject<'_>> {
    let (object, message) = note.split_once(": ").filter(|(head, _)| !head.contains(' '))?;
    let Some((collection, name)) = object.split_once('/') else {
        return message.split_once(" more ")?.0.parse().ok().map(Subject::More);
    };
    let kind = Kind::ALL.iter().copied().find(|kind| kind.collection() == collection)?;
    Some(Subject::Object { object, kind, name })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOTES: [&str; 5] = [
        "bridges/a: it is a dead end",
        "bridges/b: it is a dead end",
        "bridges: 5 more are dead ends",
        "vlanLinks/gw/10: no trunk allows it",
        "bridges/c stays, because other objects refer to it",
    ];

    fn shown(text: &str) -> Vec<String> {
        let object = text.split(' ').nth(1).unwrap().to_owned();
        let difference = Difference { object, text: text.to_owned(), ..Default::default() };
        of_change(&NOTES.map(str::to_owned), &[difference])
    }

    #[test]
    fn notes_on_other_objects_are_counted_only_if_the_change_may_have_caused_them() {
        assert_eq!(shown("~ bridges/a vni none -> 5"), [NOTES[0], NOTES[4]]);
        let lines = shown("- tunnelZones/dc");
        assert!(lines[1].starts_with("8 notes are about other objects"), "{lines:?}");
    }

    #[test]
    fn notes_related_to_the_change_are_kept() {
        assert_eq!(shown("~ trunks/t allowed 10 -> 20")[0], NOTES[3]);
        assert_eq!(shown("+ accessPorts/p bridge b")[..2], [NOTES[1], NOTES[2]]);
    }
}
