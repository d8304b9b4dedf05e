//! Tests of the protobuf contract: it is documented, follows the naming style, and stays backward compatible.
//!
//! `contract.txt` lists everything that old clients and old logs rely on, and none of it may be removed. After
//! extending the contract, update the list:
//!
//! ```sh
//! SLUICE_CONTRACT=add cargo test -p proto contract
//! ```
//!
//! Anything that has not been released may still change: `SLUICE_CONTRACT=replace` rewrites the list.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;

use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    FileDescriptorSet,
};

/// One line per element that must stay compatible: kind, full name, number and type.
const GOLDEN: &str = include_str!("contract.txt");

/// Returns Sluice's own files in the descriptor set.
fn files() -> Vec<FileDescriptorProto> {
    let set = FileDescriptorSet::decode(proto::DESCRIPTORS).unwrap();
    let ours = |file: &FileDescriptorProto| file.package().starts_with("sluice.");
    let files: Vec<_> = set.file.into_iter().filter(ours).collect();
    assert!(files.len() >= 9, "{}", files.len());
    files
}

/// Formats a field's type as in a `.proto` file.
fn field_type(field: &FieldDescriptorProto) -> String {
    let rule = match field.label() {
        Label::Repeated => "repeated ",
        _ if field.proto3_optional() => "optional ",
        _ => "",
    };
    let kind = match field.r#type() {
        Type::Message | Type::Enum => field.type_name().trim_start_matches('.').to_owned(),
        other => other.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
    };
    format!("{rule}{kind}")
}

fn list_message(lines: &mut BTreeSet<String>, scope: &str, message: &DescriptorProto) {
    let name = format!("{scope}.{}", message.name());
    lines.insert(format!("message {name}"));
    for field in &message.field {
        let is_choice = field.oneof_index.is_some() && !field.proto3_optional();
        let choice =
            field.oneof_index.and_then(|at| message.oneof_decl.get(usize::try_from(at).ok()?));
        let choice = choice.filter(|_| is_choice).map(|oneof| format!(" in {}", oneof.name()));
        lines.insert(format!(
            "field {name}.{} = {}: {}{}",
            field.name(),
            field.number(),
            field_type(field),
            choice.unwrap_or_default()
        ));
    }
    message.nested_type.iter().for_each(|nested| list_message(lines, &name, nested));
    message.enum_type.iter().for_each(|nested| list_enum(lines, &name, nested));
}

fn list_enum(lines: &mut BTreeSet<String>, scope: &str, list: &EnumDescriptorProto) {
    for value in &list.value {
        let name = format!("{scope}.{}.{}", list.name(), value.name());
        lines.insert(format!("enum {name} = {}", value.number()));
    }
}

/// Lists every element of the current contract, in the format of `contract.txt`.
fn promises() -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for file in files() {
        let scope = file.package();
        file.message_type.iter().for_each(|message| list_message(&mut lines, scope, message));
        file.enum_type.iter().for_each(|list| list_enum(&mut lines, scope, list));
        for service in &file.service {
            for method in &service.method {
                let stream = |is: bool| if is { "stream " } else { "" };
                lines.insert(format!(
                    "rpc {scope}.{}.{}({}{}) returns ({}{})",
                    service.name(),
                    method.name(),
                    stream(method.client_streaming()),
                    method.input_type().trim_start_matches('.'),
                    stream(method.server_streaming()),
                    method.output_type().trim_start_matches('.'),
                ));
            }
        }
    }
    lines
}

/// Returns the lines of `promised` that are missing from `kept`.
fn broken<'p>(promised: &'p str, kept: &BTreeSet<String>) -> Vec<&'p str> {
    promised.lines().filter(|line| !kept.contains(*line)).collect()
}

#[test]
fn protobuf_schema_keeps_every_element_of_the_golden_list() {
    let now = promises();
    let wish = std::env::var("SLUICE_CONTRACT").unwrap_or_default();
    let is_broken = broken(GOLDEN, &now);
    if wish == "replace" || (wish == "add" && is_broken.is_empty()) {
        let mut text = String::new();
        for line in &now {
            writeln!(text, "{line}").unwrap();
        }
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/contract.txt");
        std::fs::write(path, text).unwrap();
        return;
    }
    assert!(
        is_broken.is_empty(),
        "old clients or old logs would be misread. Give the new meaning a new number, and keep these:\n{}",
        is_broken.join("\n")
    );
    assert!(GOLDEN.lines().count() > 500, "the list is not there");
}

#[test]
fn compatibility_check_flags_removed_or_changed_but_not_added_fields() {
    let field = |number: i32, kind: Type| FieldDescriptorProto {
        name: Some("vid".into()),
        number: Some(number),
        r#type: Some(kind.into()),
        ..Default::default()
    };
    let listed = |fields: Vec<FieldDescriptorProto>| {
        let message =
            DescriptorProto { name: Some("M".into()), field: fields, ..Default::default() };
        let mut lines = BTreeSet::new();
        list_message(&mut lines, "p", &message);
        lines
    };
    let promised = "message p.M\nfield p.M.vid = 2: uint32";
    let other = FieldDescriptorProto { name: Some("x".into()), ..field(3, Type::Bool) };

    assert!(broken(promised, &listed(vec![field(2, Type::Uint32)])).is_empty());
    assert!(broken(promised, &listed(vec![field(2, Type::Uint32), other])).is_empty());
    let lost = ["field p.M.vid = 2: uint32"];
    assert_eq!(broken(promised, &listed(vec![field(3, Type::Uint32)])), lost);
    assert_eq!(broken(promised, &listed(vec![field(2, Type::Uint64)])), lost);
    assert_eq!(broken(promised, &listed(Vec::new())), lost);
}

/// A declaration's source location path and its readable name.
struct Declaration {
    path: Vec<i32>,
    name: String,
}

fn collect_message(
    declarations: &mut Vec<Declaration>,
    at: Vec<i32>,
    scope: &str,
    message: &DescriptorProto,
) {
    let name = format!("{scope}.{}", message.name());
    // The entry message that the compiler generates for `map<>` has no source location.
    if message.options.as_ref().is_some_and(prost_types::MessageOptions::map_entry) {
        return;
    }
    let inner = |kind: i32, index: usize| {
        let mut path = at.clone();
        path.extend([kind, i32::try_from(index).unwrap()]);
        path
    };
    for (index, field) in message.field.iter().enumerate() {
        declarations
            .push(Declaration { path: inner(2, index), name: format!("{name}.{}", field.name()) });
    }
    for (index, nested) in message.nested_type.iter().enumerate() {
        collect_message(declarations, inner(3, index), &name, nested);
    }
    for (index, list) in message.enum_type.iter().enumerate() {
        collect_enum(declarations, &inner(4, index), &name, list);
    }
    for (index, oneof) in message.oneof_decl.iter().enumerate() {
        let is_written = message.field.iter().any(|field| {
            field.oneof_index == i32::try_from(index).ok() && !field.proto3_optional()
        });
        if is_written {
            declarations.push(Declaration {
                path: inner(8, index),
                name: format!("{name}.{}", oneof.name()),
            });
        }
    }
    declarations.push(Declaration { path: at, name });
}

fn collect_enum(
    declarations: &mut Vec<Declaration>,
    at: &[i32],
    scope: &str,
    list: &EnumDescriptorProto,
) {
    let name = format!("{scope}.{}", list.name());
    for (index, value) in list.value.iter().enumerate() {
        let mut path = at.to_vec();
        path.extend([2, i32::try_from(index).unwrap()]);
        declarations.push(Declaration { path, name: format!("{name}.{}", value.name()) });
    }
    declarations.push(Declaration { path: at.to_vec(), name });
}

/// Every message, field, enum, value, service and method of a file.
fn declarations(file: &FileDescriptorProto) -> Vec<Declaration> {
    let mut declarations = Vec::new();
    let index = |index: usize| i32::try_from(index).unwrap();
    for (at, message) in file.message_type.iter().enumerate() {
        collect_message(&mut declarations, vec![4, index(at)], file.package(), message);
    }
    for (at, list) in file.enum_type.iter().enumerate() {
        collect_enum(&mut declarations, &[5, index(at)], file.package(), list);
    }
    for (at, service) in file.service.iter().enumerate() {
        let name = service.name().to_owned();
        for (method_at, method) in service.method.iter().enumerate() {
            let path = vec![6, index(at), 2, index(method_at)];
            declarations.push(Declaration { path, name: format!("{name}.{}", method.name()) });
        }
        declarations.push(Declaration { path: vec![6, index(at)], name });
    }
    declarations
}

#[test]
fn every_protobuf_declaration_has_a_comment() {
    let mut bare = Vec::new();
    for file in files() {
        let source = file.source_code_info.clone().unwrap();
        let commented: BTreeSet<Vec<i32>> = source
            .location
            .iter()
            .filter(|location| !location.leading_comments().trim().is_empty())
            .map(|location| location.path.clone())
            .collect();
        assert!(!commented.is_empty(), "{}: the comments are not in the set", file.name());
        let found = declarations(&file)
            .into_iter()
            .filter(|declaration| !commented.contains(&declaration.path));
        bare.extend(found.map(|declaration| declaration.name));
    }
    assert!(bare.is_empty(), "without a comment: {bare:#?}");
}

fn is_snake(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_')
}

fn is_camel(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_uppercase())
        && name.chars().all(|c| c.is_ascii_alphanumeric())
        && !name.chars().all(|c| c.is_ascii_uppercase())
}

/// Converts an enum's name to the prefix of its values: `IpVersion` to `IP_VERSION`.
fn upper_snake(name: &str) -> String {
    let mut upper_snake = String::new();
    for (index, letter) in name.chars().enumerate() {
        if index > 0 && letter.is_ascii_uppercase() {
            upper_snake.push('_');
        }
        upper_snake.push(letter.to_ascii_uppercase());
    }
    upper_snake
}

fn style_of_enum(wrong: &mut Vec<String>, package: &str, list: &EnumDescriptorProto) {
    let name = list.name();
    let prefix = upper_snake(name);
    for value in &list.value {
        let is_upper_snake =
            value.name().chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_');
        if !is_upper_snake || !value.name().starts_with(&format!("{prefix}_")) {
            wrong.push(format!("{name}.{}: expected {prefix}_…", value.name()));
        }
    }
    let zero = list.value.iter().find(|value| value.number() == 0);
    let is_unspecified = zero.is_some_and(|zero| zero.name() == format!("{prefix}_UNSPECIFIED"));
    if package == "sluice.v1" && !is_unspecified {
        wrong.push(format!("{name}: its value 0 is not {prefix}_UNSPECIFIED"));
    }
}

fn style_of_message(wrong: &mut Vec<String>, package: &str, message: &DescriptorProto) {
    if !is_camel(message.name()) {
        wrong.push(format!("message {}", message.name()));
    }
    let fields = message.field.iter().filter(|field| !is_snake(field.name()));
    wrong.extend(fields.map(|field| format!("{}.{}", message.name(), field.name())));
    message.nested_type.iter().for_each(|nested| style_of_message(wrong, package, nested));
    message.enum_type.iter().for_each(|list| style_of_enum(wrong, package, list));
}

#[test]
fn contract_names_follow_the_protobuf_style() {
    let mut wrong = Vec::new();
    for file in files() {
        let package = file.package();
        file.message_type.iter().for_each(|message| style_of_message(&mut wrong, package, message));
        file.enum_type.iter().for_each(|list| style_of_enum(&mut wrong, package, list));
        let methods = file.service.iter().flat_map(|service| &service.method);
        let methods = methods.filter(|method| !is_camel(method.name()));
        wrong.extend(methods.map(|method| format!("rpc {}", method.name())));
        let services = file.service.iter().filter(|service| !is_camel(service.name()));
        wrong.extend(services.map(|service| format!("service {}", service.name())));
    }
    assert!(wrong.is_empty(), "not in style: {wrong:#?}");
}
