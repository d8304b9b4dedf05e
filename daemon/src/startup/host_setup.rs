//! `sluiced --setup-host`: plans and applies the host setup on behalf of `sluice host setup`, which does not link DPDK.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;

use pmd_config::node::NodeFile;
use pmd_config::probe::Root;
use pmd_config::setup::{self, Plan, Request, Survey, SurveyError, SystemPrograms};

use crate::startup::args::Setup;
use crate::startup::exit::{Exit, FatalError};
use crate::startup::node_file;

/// Lock file held while a plan is applied.
const LOCK: &str = "/run/sluice-host-setup.lock";

/// Prints the plan, or applies it.
///
/// # Errors
/// No plan could be made, or a step failed.
pub fn run(config: &Path, args: &Setup) -> Result<Exit, FatalError> {
    let _lock = args.apply.as_ref().map(|_| lock()).transpose()?;
    let node = match node_file::read(config) {
        Ok(configured) => Some(configured.merged()),
        // A broken node file must not prevent undoing the setup.
        Err(_) if args.undo => NodeFile::parse(NodeFile::DEFAULT_PATH, "").ok(),
        Err(error)
            if error.exit == Exit::NotFound && config == Path::new(NodeFile::DEFAULT_PATH) =>
        {
            None
        }
        Err(error) => return Err(error),
    };
    let (root, environment) = (Root::default(), node_file::environment());
    let survey =
        Survey::take(&root, &environment, node.as_ref(), &mut SystemPrograms).map_err(|why| {
            let is_unfit = matches!(why, SurveyError::NoSystemd);
            FatalError::new(if is_unfit { Exit::Problems } else { Exit::Error }, &why)
        })?;
    let plan = if args.undo {
        setup::undo(&survey)
    } else {
        setup::plan(&survey, &Request { node: node.as_ref(), nics: &args.nic })
    };
    match &args.apply {
        Some(fingerprint) => apply(&plan, fingerprint, &survey),
        None => print(&plan),
    }
}

fn print(plan: &Plan) -> Result<Exit, FatalError> {
    let text =
        serde_json::to_string_pretty(plan).map_err(|why| FatalError::new(Exit::Error, &why))?;
    writeln!(io::stdout(), "{text}").map_err(|why| FatalError::new(Exit::Error, &why))?;
    Ok(if plan.is_refused() { Exit::Problems } else { Exit::Ok })
}

fn apply(plan: &Plan, fingerprint: &str, survey: &Survey) -> Result<Exit, FatalError> {
    if plan.is_refused() || plan.fingerprint() != fingerprint {
        let why = "the host has changed since the plan was shown, so nothing was done";
        return Err(FatalError::new(Exit::Conflict, &why));
    }
    let done = |step: &str| _ = writeln!(io::stderr(), "done  {step}");
    plan.apply(&survey.host, &mut SystemPrograms, done)
        .map_err(|why| FatalError::new(Exit::Error, &why))?;
    Ok(Exit::Ok)
}

fn lock() -> Result<File, FatalError> {
    if !nix::unistd::geteuid().is_root() {
        return Err(FatalError::new(Exit::Denied, &"only root can change the host: use sudo"));
    }
    let file = File::create(LOCK)
        .map_err(|why| FatalError::new(Exit::Error, &format!("cannot create {LOCK}: {why}")))?;
    file.try_lock().map_err(|_| FatalError::new(Exit::Conflict, &"another setup is running"))?;
    Ok(file)
}
