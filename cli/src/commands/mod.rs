//! One module per command, or per family of commands.

mod apply;
mod assignment;
mod backup;
mod bundle;
mod capture;
mod change;
mod check;
mod clear;
mod cluster;
mod confirm;
mod create;
mod delete;
mod describe;
mod document;
mod drill;
mod drops;
mod edit;
mod events;
mod explain;
mod fabric;
mod fdb;
mod findings;
mod frr;
mod get;
mod history;
mod host;
mod host_setup;
mod hosts;
mod import;
mod interface;
mod lags;
mod linux_vtep;
mod lldp;
mod notes;
mod offline;
mod ping;
mod plan;
mod port_host;
mod ports;
mod ready;
mod rebalance;
mod redundancy;
mod request;
mod set;
mod status;
mod subject;
mod suppression;
mod top;
mod trace;
mod tunnels;
mod underlay;
mod version;
mod vlan_names;
mod vlan_range;
mod wait;

use std::io::{self, Read, Write};
use std::path::Path;

use bridge_model::text::Quoted;
use bridge_model::types::Name;

use crate::args::{Arguments, Command, Drill, Get, Global, Host, Listed, habits};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Format, Output};

/// Maximum size of an input document, equal to the API's limit.
const DOCUMENT_BYTES_MAX: u64 = bridge_model::preflight::capacity::DOCUMENT_BYTES as u64;

/// The first bytes of a ZIP archive (.xlsx, .ods) and of a compound file (.xls).
const WORKBOOK_SIGNATURES: [&[u8]; 2] = [b"PK\x03\x04", b"\xd0\xcf\x11\xe0"];

/// Dispatches the parsed command.
pub(crate) fn run<W: Write>(arguments: Arguments, mut output: Output<W>) -> Result<Exit, Failure> {
    let out = &mut output;
    let has_csv = matches!(
        arguments.command,
        Command::Get(Get { kind: Listed::Vlans(_), watch: false, export: false, .. })
    );
    if out.format == Format::Csv && !has_csv {
        let why = "only `sluice get vlans` has -o csv, without --watch and --export: use -o json";
        return Err(Failure::Usage(why.to_owned()));
    }
    match arguments.command {
        Command::Explain(given) => explain::run(&given, out),
        Command::Show { words } => Err(Failure::Usage(format!(
            "{}: expected one of these, or a kind of object:{}",
            Quoted(format!("show {}", words.join(" ")).trim_end()),
            habits::overview()
        ))),
        Command::Check(given) => check::run(&given, out),
        Command::Host(Host::Setup(given)) => host_setup::run(&given, out),
        Command::Host(Host::Test(given)) => host::test(&given, out),
        Command::Completion { shell } => offline::completion(shell, out),
        Command::Man { directory } => offline::man(&directory),
        online => {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .map_err(Failure::Runtime)?;
            runtime.block_on(run_online(online, &arguments.global, out))
        }
    }
}

/// Runs a command that needs a daemon.
async fn run_online<W: Write>(
    command: Command,
    global: &Global,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    if let Command::Version = command {
        return version::run(global, out).await;
    }
    if let Command::SupportBundle(given) = &command {
        return bundle::run(global, given, out).await;
    }
    let client = Client::connect(&global.access, global.timeout).await?;
    match command {
        Command::Status(given) => status::run(&client, &given, out).await,
        Command::Get(given) => get::run(&client, given, out).await,
        Command::Describe(given) => describe::run(&client, given, out).await,
        Command::Fdb(given) => fdb::run(&client, given, out).await,
        Command::Suppression(given) => suppression::run(&client, given, out).await,
        Command::Interface(given) => interface::run(&client, given, out).await,
        Command::Ports(given) => ports::run(&client, given, out).await,
        Command::Top(given) => top::run(&client, &given, out).await,
        Command::Tunnels(given) => tunnels::run(&client, given, out).await,
        Command::Underlay(given) => underlay::run(&client, &given, out).await,
        Command::Ping(given) => ping::run(&client, &given, out).await,
        Command::Drops(given) => drops::run(&client, given, out).await,
        Command::Trace(given) => trace::run(&client, &given, out).await,
        Command::Events(given) => events::run(&client, given, out).await,
        Command::Capture(given) => capture::run(&client, &given, out).await,
        Command::Apply(given) => apply::apply(&client, &given, out).await,
        Command::Set(given) => set::run(&client, &given, out).await,
        Command::Create(given) => create::run(&client, &given, out).await,
        Command::Edit(given) => edit::run(&client, &given, out).await,
        Command::Fabric(given) => fabric::run(&client, given, out).await,
        Command::Lags(given) => lags::run(&client, given, out).await,
        Command::Lldp(given) => lldp::run(&client, given, out).await,
        Command::Clear(given) => clear::run(&client, given, out).await,
        Command::Diff(given) => apply::diff(&client, &given, out).await,
        Command::Export(given) => apply::export(&client, &given, out).await,
        Command::Wait(given) => wait::run(&client, given, out).await,
        Command::Delete(given) => delete::run(&client, &given, out).await,
        Command::History(given) => history::history(&client, &given, out).await,
        Command::Rollback(given) => history::rollback(&client, &given, out).await,
        Command::Undo(given) => history::undo(&client, &given, out).await,
        Command::Confirm(given) => history::confirm(&client, &given, out).await,
        Command::Drain(given) => redundancy::drain(&client, given, out).await,
        Command::Undrain(given) => redundancy::undrain(&client, given, out).await,
        Command::Rebalance(given) => rebalance::run(&client, given, out).await,
        Command::Drill(Drill::Failover(given)) => drill::failover(&client, given, out).await,
        Command::Cluster(given) => cluster::run(&client, given, out).await,
        Command::Version
        | Command::SupportBundle(_)
        | Command::Explain(_)
        | Command::Show { .. }
        | Command::Check(_)
        | Command::Host(_)
        | Command::Completion { .. }
        | Command::Man { .. } => Err(Failure::Usage("this command needs no daemon".to_owned())),
    }
}

/// A document's text, and its name for error messages.
#[derive(Debug)]
struct Document {
    name: String,
    text: String,
    /// The gateway bridges outside the document, which its `vlans` may rely on.
    gateways: Vec<Name>,
}

impl Document {
    const fn new(name: String, text: String) -> Self {
        Self { name, text, gateways: Vec::new() }
    }

    /// Reads `path`; `-` is stdin.
    fn read(path: &Path) -> Result<Self, Failure> {
        let fail = |source| Failure::Read { path: path.to_owned(), source };
        let mut bytes = Vec::new();
        if path == Path::new("-") {
            io::stdin()
                .lock()
                .take(DOCUMENT_BYTES_MAX + 1)
                .read_to_end(&mut bytes)
                .map_err(fail)?;
        } else {
            let file = std::fs::File::open(path).map_err(fail)?;
            file.take(DOCUMENT_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(fail)?;
        }
        if bytes.len() as u64 > DOCUMENT_BYTES_MAX {
            let limit = crate::output::byte_size(DOCUMENT_BYTES_MAX);
            let text = format!(
                "{} is longer than {limit}, the limit for a site document\n  \
                 check that it is the right file, or apply it in parts",
                path.display()
            );
            return Err(Failure::Site(text));
        }
        let name =
            if path == Path::new("-") { "stdin".to_owned() } else { path.display().to_string() };
        if WORKBOOK_SIGNATURES.iter().any(|signature| bytes.starts_with(signature)) {
            return Err(Failure::Site(format!(
                "{name} is a workbook (Excel or OpenDocument) or an archive, not text\n  \
                 save the sheet as \"CSV UTF-8\", and import that with `sluice create vlans -f FILE`"
            )));
        }
        let text = bridge_model::text::decode(&bytes)
            .map_err(|why| Failure::NotText { path: path.to_owned(), why })?;
        Ok(Self::new(name, text))
    }
}
