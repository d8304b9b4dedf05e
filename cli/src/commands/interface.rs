//! `sluice interface` and `sluice get interfaces`: the interfaces of one host.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write;

use proto::v1::interface::Source;
use proto::v1::interface_change::Action;
use proto::v1::{
    self, AddInterfacesRequest, InterfaceChange, InterfaceSpec, ListInterfacesRequest,
    ReloadInterfacesRequest, RemoveInterfacesRequest,
};

use super::Document;
use crate::args::{Interface, InterfaceAdd, InterfaceReload, InterfaceRemove, Setting};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Format, Output, Report, Table};

/// Lists, adds, removes or reloads interfaces.
pub(super) async fn run<W: Write>(
    client: &Client,
    given: Interface,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    match given {
        Interface::List { name } => return get(client, name, out).await,
        Interface::Add(given) => add(client, given, out).await?,
        Interface::Remove(given) => remove(client, given, out).await?,
        Interface::Reload(given) => reload(client, given, out).await?,
    }
    Ok(Exit::Ok)
}

async fn add<W: Write>(
    client: &Client,
    given: InterfaceAdd,
    out: &mut Output<W>,
) -> Result<(), Failure> {
    let mut request = AddInterfacesRequest {
        replace: given.replace,
        validate_only: given.dry_run,
        ..Default::default()
    };
    let task = if let Some(path) = &given.file {
        let Document { name, text, .. } = Document::read(path)?;
        (request.source_name, request.document) = (name, text);
        format!("add the interfaces of {}", request.source_name)
    } else {
        let spec = spec(&given)?;
        let task = format!("add interface {}", spec.name);
        request.interfaces.push(spec);
        task
    };
    let answer = client.call(&task, client.interfaces().add_interfaces(request)).await?;
    let text = lines(&answer.changes, given.dry_run);
    out.report(&Report { value: &answer, names: names(&answer.changes), text })
}

/// Builds the interface spec. The daemon validates the keys with its node file parser.
fn spec(given: &InterfaceAdd) -> Result<InterfaceSpec, Failure> {
    let options = [("kind", &given.kind), ("socket", &given.socket)];
    let options = options.into_iter().filter_map(|(key, value)| Some((key, value.as_ref()?)));
    let others = given.settings.iter().map(|Setting { key, value }| (key.as_str(), value));
    let mut settings = BTreeMap::new();
    for (key, value) in options.chain(others) {
        if settings.insert(key.to_owned(), value.clone()).is_some() {
            return Err(Failure::Usage(format!("{key:?} is given twice: leave one out")));
        }
    }
    Ok(InterfaceSpec { name: given.name.clone().unwrap_or_default(), settings })
}

async fn remove<W: Write>(
    client: &Client,
    given: InterfaceRemove,
    out: &mut Output<W>,
) -> Result<(), Failure> {
    let InterfaceRemove { names: targets, force, allow_missing, dry_run } = given;
    let task = match targets.as_slice() {
        [name] => format!("remove interface {name}"),
        _ => format!("remove {} interfaces", targets.len()),
    };
    let request =
        RemoveInterfacesRequest { names: targets, allow_missing, force, validate_only: dry_run };
    let answer = client.call(&task, client.interfaces().remove_interfaces(request)).await?;
    let line = |change: &InterfaceChange| match change.action() {
        Action::Unchanged => format!("no interface {}\n", change.name),
        _ => line(change, dry_run),
    };
    let text = answer.changes.iter().map(line).collect();
    out.report(&Report { value: &answer, names: names(&answer.changes), text })
}

async fn reload<W: Write>(
    client: &Client,
    given: InterfaceReload,
    out: &mut Output<W>,
) -> Result<(), Failure> {
    let request = ReloadInterfacesRequest { force: given.force, validate_only: given.dry_run };
    let task = "reload the node file";
    let answer = client.call(task, client.interfaces().reload_interfaces(request)).await?;
    let mut text = lines(&answer.changes, given.dry_run);
    if answer.changes.is_empty() {
        text.push_str("no interface has changed\n");
    }
    if !answer.restart_keys.is_empty() {
        _ = writeln!(text, "these keys need a restart: {}", answer.restart_keys.join(", "));
    }
    out.report(&Report { value: &answer, names: names(&answer.changes), text })
}

fn names(changes: &[InterfaceChange]) -> Vec<String> {
    changes.iter().map(|change| change.name.clone()).collect()
}

fn lines(changes: &[InterfaceChange], dry_run: bool) -> String {
    changes.iter().map(|change| line(change, dry_run)).collect()
}

fn line(change: &InterfaceChange, dry_run: bool) -> String {
    let verb = |done, planned| if dry_run { planned } else { done };
    let name = &change.name;
    let mut text = match change.action() {
        Action::Added => format!("{} interface {name}", verb("added", "would add")),
        Action::Changed | Action::Unspecified => {
            format!("{} interface {name}", verb("changed", "would change"))
        }
        Action::Removed => format!("{} interface {name}", verb("removed", "would remove")),
        Action::Unchanged => format!("interface {name} is unchanged"),
        Action::Forgotten => {
            let verb = verb("forgot", "would forget");
            return format!("{verb} the added interface {name}, which was not in use\n");
        }
    };
    if !change.ports.is_empty() {
        let is_gone = change.action() == Action::Removed;
        let relation = if is_gone { "left without an interface:" } else { "used by" };
        _ = write!(text, "   {relation} {}", change.ports.join(", "));
    }
    if !change.absent_reason.is_empty() {
        _ = write!(text, "\n  not open yet, sluiced keeps trying: {}", change.absent_reason);
    }
    if let Some(warning) = &change.warning {
        _ = write!(text, "\n  warning: {warning}");
    }
    text + "\n"
}

/// Shows one interface or all, with their source and settings.
pub(super) async fn get<W: Write>(
    client: &Client,
    name: Option<String>,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let request = ListInterfacesRequest::default();
    let answer =
        client.call("list the interfaces", client.state().list_interfaces(request)).await?;
    if let Some(name) = name {
        let Some(one) = answer.interfaces.iter().find(|one| one.name == name) else {
            let message =
                format!("this host has no interface {name:?}\n  see `sluice get interfaces`");
            return Err(Failure::NotFound { message });
        };
        let text = table(std::slice::from_ref(one), out.format).text();
        out.report(&Report { value: one, names: vec![name], text })?;
    } else {
        let names = answer.interfaces.iter().map(|one| one.name.clone()).collect();
        let text = table(&answer.interfaces, out.format).text();
        out.report(&Report { value: &answer, names, text })?;
    }
    Ok(Exit::Ok)
}

fn table(interfaces: &[v1::Interface], format: Format) -> Table {
    let mut headings = vec!["NAME", "KIND", "SOURCE", "LINK", "PORTS", "SETTINGS"];
    if format == Format::Wide {
        headings.push("ABSENT BECAUSE");
    }
    let mut table = Table::new(&headings);
    for interface in interfaces {
        let source = match interface.source() {
            Source::NodeFile => "node-file",
            Source::Api => "api",
            Source::Unspecified => "",
        };
        let link = match (interface.present, interface.link_up) {
            (false, _) => "absent",
            (true, true) => "up",
            (true, false) => "down",
        };
        let settings = interface.settings.iter().filter(|(key, _)| *key != "kind");
        let settings: Vec<_> = settings.map(|(key, value)| format!("{key}={value}")).collect();
        let mut cells = vec![
            interface.name.clone(),
            interface.kind.clone(),
            source.to_owned(),
            link.to_owned(),
            interface.ports.join(","),
            settings.join(" "),
        ];
        if format == Format::Wide {
            cells.push(interface.absent_reason.clone());
        }
        table.row(cells);
    }
    table
}
