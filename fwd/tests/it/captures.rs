//! Reads the captures in the folder that `SLUICE_CORPUS` names.

use std::path::{Path, PathBuf};

/// Returns the path and the frames of each Ethernet capture, in the order of the paths.
pub(crate) fn all() -> Vec<(PathBuf, Vec<Vec<u8>>)> {
    let folder = std::env::var_os("SLUICE_CORPUS").expect("SLUICE_CORPUS names a folder");
    let mut captures = Vec::new();
    read(Path::new(&folder), &mut captures);
    captures.retain(|(_, frames)| !frames.is_empty());
    captures.sort();
    assert!(!captures.is_empty(), "{} holds no capture", folder.display());
    captures
}

fn read(folder: &Path, captures: &mut Vec<(PathBuf, Vec<Vec<u8>>)>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            read(&path, captures);
        } else {
            let frames = oracle::captured_frames(&std::fs::read(&path).unwrap());
            captures.push((path, frames));
        }
    }
}
