//! Checks that `cargo install` compiles each crate once: a program alone must get the features of all three together.

use std::collections::BTreeSet;
use std::process::Command;

use crate::tree::{self, TreeError};

/// The packages of the README's `cargo install`.
const PROGRAMS: [&str; 3] = ["daemon", "cli", "cluster"];

/// The dependencies that are linked, and then all. `cargo tree` does not mark the copy of a crate that is built for
/// macros and build scripts, so in the second list that copy could hide a difference.
const EDGES: [&str; 2] = ["normal,no-proc-macro", "normal,build"];

/// Returns the crates that the programs would compile with different features.
pub(crate) fn findings() -> Result<Vec<String>, TreeError> {
    let mut found = BTreeSet::new();
    for edges in EDGES {
        let together = cargo_tree(&PROGRAMS, edges)?;
        for program in PROGRAMS {
            found.extend(differences(program, &cargo_tree(&[program], edges)?, &together));
        }
    }
    Ok(found.into_iter().collect())
}

/// Returns a line `CRATE|FEATURES|` for each dependency of the packages.
fn cargo_tree(packages: &[&str], edges: &str) -> Result<String, TreeError> {
    let output = Command::new("cargo")
        .args(["tree", "--locked", "--prefix=none", "--format={p}|{f}|", "--edges", edges])
        .args(packages.iter().flat_map(|package| ["--package", package]))
        // `cargo install` ignores this setting, which would hide every difference.
        .env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION")
        .current_dir(tree::root())
        .output()
        .map_err(|error| TreeError::Features(error.to_string()))?;
    if !output.status.success() {
        return Err(TreeError::Features(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn crates(tree: &str) -> BTreeSet<(&str, &str)> {
    tree.lines().filter_map(|line| line.rsplit_once('|')?.0.rsplit_once('|')).collect()
}

fn differences(program: &str, alone: &str, together: &str) -> Vec<String> {
    let together = crates(together);
    let describe = |&(name, features): &(&str, &str)| {
        let wanted: Vec<_> = together.iter().filter(|it| it.0 == name).map(|it| it.1).collect();
        format!(
            "{name} is compiled twice by cargo install: {program} has the features [{features}], all programs have \
             [{}]; add the rest to packaging/shared-features/Cargo.toml",
            wanted.join("] or [")
        )
    };
    crates(alone).difference(&together).map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_may_lack_a_crate_but_not_a_feature() {
        let together = "nix v1|fs,net|\nlog v1||\n\nnix v1|fs,net| (*)\n";
        assert!(differences("cli", "nix v1|fs,net| (*)\n", together).is_empty());

        let found = differences("cli", "log v1||\nnix v1|fs|\n", together);
        assert_eq!(found.len(), 1);
        assert!(found[0].contains("cli has the features [fs], all programs have [fs,net]"));
    }
}
