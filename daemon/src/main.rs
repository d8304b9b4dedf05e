//! sluiced, the gateway daemon.

use std::io::Write as _;
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::time::Duration;

use bridge_model::text::{cut_long_words, escape_lines};
use cluster::logging;
use daemon::drivers::link_watchdog;
use daemon::startup::args::Args;
use daemon::startup::exit::Exit;
use daemon::startup::{host_setup, host_test, lifecycle, node_file, reset};

/// Uses mimalloc as the allocator. A change to a large site allocates and frees some hundred thousand small objects,
/// which takes 50% longer with the C library's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let args: Args = match cluster::command_line::parse() {
        ControlFlow::Continue(args) => args,
        ControlFlow::Break(exit) => return exit,
    };
    if args.guard_carrier {
        link_watchdog::watch();
        return ExitCode::SUCCESS;
    }
    let result = if args.check_host {
        node_file::check_host(&args.config, args.output).map(|(text, exit)| {
            // If stdout is closed, the exit code still reports the result.
            let _ = writeln!(std::io::stdout(), "{text}");
            exit
        })
    } else if args.reset.reset_cluster {
        reset::run(&args.config, &args.reset).map(|report| {
            let _ = writeln!(std::io::stdout(), "{report}");
            Exit::Ok
        })
    } else if args.setup.setup_host {
        host_setup::run(&args.config, &args.setup)
    } else if let [first, second] = &args.test_ports[..] {
        host_test::run(&args.config, [first, second], Duration::from_millis(args.test_milliseconds))
    } else {
        let _log = logging::start();
        lifecycle::run(&args.config).map(|()| Exit::Ok)
    };
    match result {
        Ok(exit) => exit.into(),
        Err(error) => {
            let message = escape_lines(&cut_long_words(&error.to_string()));
            let _ = writeln!(std::io::stderr(), "sluiced: {message}");
            error.exit.into()
        }
    }
}
