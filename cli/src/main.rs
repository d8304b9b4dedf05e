//! `sluice`, the operator's CLI. It talks to the daemon only through the `sluice.v1` API.
//!
//! Results go to stdout, everything else to stderr, and the exit code says what happened
//! (`docs/reference/exit-codes.md`).
//!
//! **Architecture invariant:** the CLI knows nothing of the gateway's internals. Its output comes from the API, from
//! the catalogues in `bridge-model`, or from a file that it was given.
#![forbid(unsafe_code)]

mod args;
mod client;
mod commands;
mod endpoint;
mod exit;
mod explain;
mod failure;
mod kind;
mod output;

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use clap::ColorChoice;
use shared_features as _; // only for the Cargo features that it turns on

use crate::args::Arguments;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Colour, Output, Tone};

fn main() -> ExitCode {
    let (words, note) = args::habits::translate(std::env::args_os().collect());
    if let Some(note) = note {
        output::print_note(&note);
    }
    let arguments = match args::parse(words) {
        Ok(arguments) => arguments,
        Err(error) => {
            // Clap also returns help and version as errors. A failure to print them, such as a closed pipe, is ignored.
            _ = error.print();
            let exit = if error.use_stderr() { Exit::Usage } else { Exit::Ok };
            return exit.code().into();
        }
    };
    let choice = arguments.global.color;
    match run(arguments) {
        Ok(exit) => exit.code().into(),
        Err(failure) => {
            print_error(choice, &failure);
            failure.exit().code().into()
        }
    }
}

fn run(arguments: Arguments) -> Result<Exit, Failure> {
    if arguments.global.no_headers {
        output::hide_headings();
    }
    let stdout = io::stdout();
    let colour = colour(arguments.global.color, stdout.is_terminal());
    output::detect_width(arguments.global.output, stdout.is_terminal());
    let output = Output::new(stdout.lock(), arguments.global.output, colour);
    commands::run(arguments, output)
}

/// Decides on colour. `NO_COLOR` applies when it is set and not empty (no-color.org).
fn colour(choice: ColorChoice, is_terminal: bool) -> Colour {
    let no_color = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    Colour::choose(choice, no_color, is_terminal)
}

fn print_error(choice: ColorChoice, failure: &Failure) {
    let stderr = io::stderr();
    let label = colour(choice, stderr.is_terminal()).paint(Tone::Bad, "error:");
    let failure = output::escaped_lines(&failure.shown(), Colour::Off);
    // A closed stderr cannot be reported anywhere.
    _ = writeln!(stderr.lock(), "{label} {failure}");
}
