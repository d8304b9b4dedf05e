//! Suggests corrections for mistyped keys, fields, names and commands.

/// Words that differ in more than a third of their letters are not alike.
const LIKENESS_DIVISOR: usize = 3;
/// Longer input is not treated as a typo.
const LETTERS_MAX: usize = 64;

/// The candidate with the fewest edits to `word`, if it is close enough. Case is ignored, and swapping adjacent letters
/// is one edit.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if word.chars().count() > LETTERS_MAX {
        return None;
    }
    let given = word.to_lowercase();
    let given_letters = given.chars().count();
    candidates
        .into_iter()
        .filter_map(|candidate| {
            let letters = candidate.chars().count();
            let allowed = (letters.max(given_letters) / LIKENESS_DIVISOR).max(1);
            // Each letter of difference in length is an edit, which rules out most candidates cheaply.
            if letters.abs_diff(given_letters) > allowed {
                return None;
            }
            let edits = strsim::osa_distance(&given, &candidate.to_lowercase());
            (edits <= allowed).then_some((edits, candidate))
        })
        .min_by_key(|(edits, _)| *edits)
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nearest_matches_typos_but_not_unrelated_words() {
        let words = ["vlan_unknown", "vlan_reserved", "hairpin"];
        assert_eq!(nearest("vlan_unkown", words), Some("vlan_unknown"));
        assert_eq!(nearest("VLAN_UNKNOWN", words), Some("vlan_unknown"));
        assert_eq!(nearest("hiarpin", words), Some("hairpin"));
        assert_eq!(nearest("zebra", words), None);
        let keys = ["name", "gatewayBridge", "interface"];
        assert_eq!(nearest("gatewaybridge", keys), Some("gatewayBridge"));
        assert_eq!(nearest("intreface", keys), Some("interface"));
        assert_eq!(nearest("nmae", keys), Some("name"));
        assert_eq!(nearest("", words), None);
        assert_eq!(nearest(&"x".repeat(1000), words), None);
    }
}
