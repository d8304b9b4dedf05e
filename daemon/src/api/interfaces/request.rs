//! Parses interface requests with the node file's parser.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::FileTypeExt as _;

use bridge_model::text::Quoted;
use pmd_config::node::{Definition, Interface, Kind, NodeErrors, ObjectName};
use proto::failure::{BadField, Failure};
use proto::field::bad;
use proto::v1::{self, ErrorReason};

use super::errors;

/// Parses the interfaces to add. Fails if there are none.
pub(super) fn definitions(request: &v1::AddInterfacesRequest) -> Result<Vec<Definition>, Failure> {
    let definitions = match (request.interfaces.as_slice(), request.document.as_str()) {
        (specs, "") => parse_specs(specs)?,
        ([], document) => {
            let source = Some(request.source_name.as_str()).filter(|name| !name.is_empty());
            Definition::parse_all(source.unwrap_or("document"), document)
                .map_err(|errors| Failure::new(ErrorReason::FieldInvalid, errors.to_string()))?
        }
        _ => return Err(bad("document", &"set either `interfaces` or `document`").into()),
    };
    if definitions.is_empty() {
        return Err(bad("interfaces", &"the request names no interface").into());
    }
    Ok(definitions)
}

fn parse_specs(specs: &[v1::InterfaceSpec]) -> Result<Vec<Definition>, Failure> {
    let mut names = BTreeSet::new();
    if let Some(twice) = specs.iter().find(|spec| !names.insert(&spec.name)) {
        let why = format!("{} is named twice", Quoted(&twice.name));
        return Err(bad("interfaces", &why).into());
    }
    let sections = specs.iter().map(|spec| Definition::section_of(&spec.name, &spec.settings));
    Definition::parse_all("request", &sections.collect::<String>()).map_err(|e| without_lines(&e))
}

/// Converts parse errors without their lines and columns, which refer to generated text that the caller never saw.
fn without_lines(errors: &NodeErrors) -> Failure {
    let messages: Vec<_> =
        errors.iter().map(|one| format!("{} ({})", one.message, one.help)).collect();
    let failure = Failure::new(ErrorReason::FieldInvalid, messages.join("\n"));
    let field = |description| BadField { field: "interfaces".to_owned(), description };
    failure.with_fields(messages.into_iter().map(field))
}

/// Parses the names of the interfaces to remove. Fails if there are none.
pub(super) fn names(
    request: &v1::RemoveInterfacesRequest,
) -> Result<BTreeSet<ObjectName>, Failure> {
    if request.names.is_empty() {
        return Err(bad("names", &"the request names no interface").into());
    }
    let parse = |name: &String| name.strip_prefix("interfaces/").unwrap_or(name).parse();
    let names: Result<_, _> = request.names.iter().map(parse).collect();
    names.map_err(|error| bad("names", &error).into())
}

/// Refuses a socket path at which a non-socket exists, such as a symbolic link out of its directory.
pub(super) fn check_socket_path(interface: &Interface) -> Result<(), Failure> {
    let (Kind::Memif { socket, .. }
    | Kind::VhostUser { socket, .. }
    | Kind::VirtioUser { socket, .. }) = &interface.kind
    else {
        return Ok(());
    };
    if fs::symlink_metadata(socket).is_ok_and(|found| !found.file_type().is_socket()) {
        let why = format!("{} exists and is not a socket: choose another name", socket.display());
        return Err(errors::not_allowed(&interface.name, &why));
    }
    Ok(())
}
