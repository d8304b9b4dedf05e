//! Generates completion scripts and manual pages from the clap definition.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use clap::CommandFactory;

use crate::args::Arguments;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;

/// Prints the completion script for `shell`.
pub(super) fn completion<W: Write>(
    shell: clap_complete::Shell,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Arguments::command(), "sluice", &mut script);
    out.bytes(&script)?;
    Ok(Exit::Ok)
}

/// Writes one page per command into `directory`.
pub(super) fn man(directory: &Path) -> Result<Exit, Failure> {
    let fail = |source| Failure::Write { path: directory.to_owned(), source };
    fs::create_dir_all(directory).map_err(fail)?;
    write_pages(directory).map_err(fail)?;
    Ok(Exit::Ok)
}

/// Generates the pages elsewhere first, because `clap_mangen` truncates the files that it finds.
fn write_pages(directory: &Path) -> io::Result<()> {
    let generated = tempfile::tempdir()?;
    clap_mangen::generate_to(Arguments::command(), generated.path())?;
    fs::read_dir(generated.path())?.try_for_each(|page| {
        let page = page?;
        atomic_file::publish(&directory.join(page.file_name()), &fs::read(page.path())?)
    })
}
