//! The options `--man` and `--completion`, by which `sluiced` and `sluice-witness` describe their own command lines.

use std::io::{self, Write};
use std::ops::ControlFlow;
use std::process::ExitCode;

use clap::{Arg, ArgAction, ArgMatches, Command, Parser, value_parser};
use clap_complete::Shell;

const MAN: &str = "man";
const COMPLETION: &str = "completion";

/// The manual's section for daemons.
const SECTION: &str = "8";

/// Parses the arguments of this process. For `--man` or `--completion`, prints the output and breaks with the exit
/// code.
///
/// As with [`Parser::parse`], a usage error, `--help` and `--version` end the process.
pub fn parse<A: Parser>() -> ControlFlow<ExitCode, A> {
    let matches = command::<A>().get_matches();
    let Some(description) = Description::from_matches(&matches) else {
        let arguments = A::from_arg_matches(&matches);
        return ControlFlow::Continue(arguments.unwrap_or_else(|error| error.exit()));
    };
    match description.write(command::<A>(), &mut io::stdout()) {
        Ok(()) => ControlFlow::Break(ExitCode::SUCCESS),
        Err(error) => {
            // If writing to stderr fails too, the exit code still reports the failure.
            let _ = writeln!(io::stderr(), "cannot write to standard output: {error}");
            ControlFlow::Break(ExitCode::FAILURE)
        }
    }
}

/// Adds `--man` and `--completion` to the command of `A`. They cannot be fields of `A`, which cannot be built without
/// its required arguments.
fn command<A: Parser>() -> Command {
    let man = Arg::new(MAN).long(MAN).action(ArgAction::SetTrue).help("Print the manual page");
    let completion = Arg::new(COMPLETION)
        .long(COMPLETION)
        .value_name("SHELL")
        .value_parser(value_parser!(Shell))
        .help("Print a completion script for a shell");
    A::command().args([man.exclusive(true), completion.exclusive(true)])
}

#[derive(Clone, Copy, Debug)]
enum Description {
    Man,
    Completion(Shell),
}

impl Description {
    fn from_matches(matches: &ArgMatches) -> Option<Self> {
        let completion = matches.get_one(COMPLETION).copied().map(Self::Completion);
        completion.or(matches.get_flag(MAN).then_some(Self::Man))
    }

    fn write(self, mut command: Command, out: &mut impl Write) -> io::Result<()> {
        match self {
            Self::Man => clap_mangen::Man::new(command).section(SECTION).render(out),
            Self::Completion(shell) => {
                // Generate the script into a buffer first, because `generate` panics on a write error.
                let (name, mut script) = (command.get_name().to_owned(), Vec::new());
                clap_complete::generate(shell, &mut command, name, &mut script);
                out.write_all(&script)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::error::ErrorKind;

    use super::*;

    /// A test program.
    #[derive(Debug, Parser)]
    #[command(name = "served")]
    struct Served {
        /// Where to listen.
        #[arg(long)]
        listen: String,
    }

    fn described(words: &[&str]) -> Result<Option<String>, ErrorKind> {
        let matches = command::<Served>().no_binary_name(true).try_get_matches_from(words);
        let matches = matches.map_err(|error| error.kind())?;
        Ok(Description::from_matches(&matches).map(|description| {
            let mut text = Vec::new();
            description.write(command::<Served>(), &mut text).unwrap();
            String::from_utf8(text).unwrap()
        }))
    }

    #[test]
    fn man_and_completion_work_without_required_options_and_list_them() {
        let page = described(&["--man"]).unwrap().unwrap();
        assert!(page.contains(".TH served 8") && page.contains("Where to listen"), "{page}");

        let script = described(&["--completion", "bash"]).unwrap().unwrap();
        assert!(script.contains("_served") && script.contains("--listen"), "{script}");
    }

    #[test]
    fn required_options_are_enforced_and_conflict_with_the_man_flag() {
        assert_eq!(described(&["--listen", "here"]), Ok(None));
        assert_eq!(described(&[]), Err(ErrorKind::MissingRequiredArgument));
        assert_eq!(described(&["--man", "--listen", "here"]), Err(ErrorKind::ArgumentConflict));
    }
}
