//! Converts the protobuf messages and their comments to JSON Schema, following the proto3 JSON mapping.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    FileDescriptorSet, MessageOptions,
};
use serde_json::{Map, Value, json};

const PACKAGE: &str = "sluice.v1";

// A comment's path consists of indices and of these field numbers of descriptor.proto.
const FILE_MESSAGES: i32 = 4;
const FILE_ENUMS: i32 = 5;
const FILE_SERVICES: i32 = 6;
const NESTED_MESSAGES: i32 = 3;
const NESTED_ENUMS: i32 = 4;
/// The field number shared by a message's fields, an enum's values and a service's methods.
const MEMBERS: i32 = 2;

/// A service method. Its messages are given by their fully qualified names.
#[derive(Clone, Debug, Default)]
pub(super) struct Method {
    pub(super) comment: String,
    pub(super) request: String,
    pub(super) answer: String,
    pub(super) is_stream: bool,
}

/// All declarations of the package by full name, and the set of those referenced so far.
#[derive(Debug, Default)]
pub(super) struct Contract {
    messages: BTreeMap<String, DescriptorProto>,
    enums: BTreeMap<String, EnumDescriptorProto>,
    /// The methods, keyed by `Service/Method`.
    methods: BTreeMap<String, Method>,
    comments: BTreeMap<String, String>,
    referred: BTreeSet<String>,
}

/// A declaration in a `.proto` file, with its source location path.
struct Scope<'a> {
    file: &'a FileDescriptorProto,
    name: String,
    path: Vec<i32>,
}

impl Scope<'_> {
    fn child(&self, list: i32, index: i32, name: &str) -> Self {
        let path = self.path.iter().copied().chain([list, index]).collect();
        Self { file: self.file, name: format!("{}.{name}", self.name), path }
    }

    fn comment(&self) -> String {
        let mut locations = self.file.source_code_info.iter().flat_map(|info| &info.location);
        let found = locations.find(|location| location.path == self.path);
        let lines = found.into_iter().flat_map(|location| location.leading_comments().lines());
        lines.map(str::trim).collect::<Vec<_>>().join("\n")
    }
}

impl Contract {
    pub(super) fn new() -> Self {
        // Decoding cannot fail: the protobuf compiler generated the constant.
        let set = FileDescriptorSet::decode(proto::DESCRIPTORS).unwrap_or_default();
        let mut contract = Self::default();
        for file in set.file.iter().filter(|file| file.package() == PACKAGE) {
            let root = Scope { file, name: PACKAGE.to_owned(), path: Vec::new() };
            for (index, message) in (0..).zip(&file.message_type) {
                contract.add_message(&root.child(FILE_MESSAGES, index, message.name()), message);
            }
            for (index, one) in (0..).zip(&file.enum_type) {
                contract.add_enum(&root.child(FILE_ENUMS, index, one.name()), one);
            }
            for (index, service) in (0..).zip(&file.service) {
                let scope = root.child(FILE_SERVICES, index, service.name());
                for (index, method) in (0..).zip(&service.method) {
                    let found = Method {
                        comment: scope.child(MEMBERS, index, method.name()).comment(),
                        request: method.input_type().trim_start_matches('.').to_owned(),
                        answer: method.output_type().trim_start_matches('.').to_owned(),
                        is_stream: method.server_streaming(),
                    };
                    contract.methods.insert(format!("{}/{}", service.name(), method.name()), found);
                }
            }
        }
        contract
    }

    fn add_message(&mut self, scope: &Scope<'_>, message: &DescriptorProto) {
        self.add_comments(scope, message.field.iter().map(FieldDescriptorProto::name));
        for (index, nested) in (0..).zip(&message.nested_type) {
            self.add_message(&scope.child(NESTED_MESSAGES, index, nested.name()), nested);
        }
        for (index, nested) in (0..).zip(&message.enum_type) {
            self.add_enum(&scope.child(NESTED_ENUMS, index, nested.name()), nested);
        }
        self.messages.insert(scope.name.clone(), message.clone());
    }

    fn add_enum(&mut self, scope: &Scope<'_>, one: &EnumDescriptorProto) {
        self.add_comments(scope, one.value.iter().map(prost_types::EnumValueDescriptorProto::name));
        self.enums.insert(scope.name.clone(), one.clone());
    }

    fn add_comments<'m>(&mut self, scope: &Scope<'_>, members: impl Iterator<Item = &'m str>) {
        self.comments.insert(scope.name.clone(), scope.comment());
        for (index, name) in (0..).zip(members) {
            let member = scope.child(MEMBERS, index, name);
            let comment = member.comment();
            self.comments.insert(member.name, comment);
        }
    }

    fn comment(&self, name: &str) -> String {
        self.comments.get(name).cloned().unwrap_or_default()
    }

    /// Looks up a method by `Service/Method`.
    pub(super) fn method(&self, name: &str) -> Method {
        self.methods.get(name).cloned().unwrap_or_default()
    }

    /// Returns a `$ref` to a message or enum, which [`Contract::into_schemas`] later defines.
    pub(super) fn reference(&mut self, name: &str) -> Value {
        self.referred.insert(name.to_owned());
        json!({ "$ref": format!("#/components/schemas/{}", short(name)) })
    }

    /// The schema of a field of `message`.
    pub(super) fn field(&mut self, message: &str, name: &str) -> Value {
        let mut fields = self.messages.get(message).into_iter().flat_map(|found| &found.field);
        let field = fields.find(|field| field.name() == name).cloned().unwrap_or_default();
        let entry = self.messages.get(field.type_name().trim_start_matches('.'));
        let entry =
            entry.filter(|entry| entry.options.as_ref().is_some_and(MessageOptions::map_entry));
        let mut schema = match entry.and_then(|entry| entry.field.last().cloned()) {
            Some(value) => json!({ "type": "object", "additionalProperties": self.value(&value) }),
            None if field.label() == Label::Repeated => {
                json!({ "type": "array", "items": self.value(&field) })
            }
            None => self.value(&field),
        };
        schema["description"] = self.comment(&format!("{message}.{name}")).into();
        schema
    }

    /// The schema of one value of a field.
    fn value(&mut self, field: &FieldDescriptorProto) -> Value {
        let formatted = |kind: &str, format: &str| json!({ "type": kind, "format": format });
        match field.r#type() {
            Type::Bool => json!({ "type": "boolean" }),
            Type::String => json!({ "type": "string" }),
            Type::Bytes => json!({ "type": "string", "contentEncoding": "base64" }),
            Type::Double | Type::Float => formatted("number", "double"),
            Type::Int32 | Type::Sint32 | Type::Sfixed32 => formatted("integer", "int32"),
            Type::Uint32 | Type::Fixed32 => json!({ "type": "integer", "minimum": 0 }),
            Type::Int64 | Type::Sint64 | Type::Sfixed64 => {
                json!({ "type": "string", "pattern": "^-?[0-9]+$" })
            }
            Type::Uint64 | Type::Fixed64 => json!({ "type": "string", "pattern": "^[0-9]+$" }),
            Type::Message | Type::Group | Type::Enum => {
                match field.type_name().trim_start_matches('.') {
                    "google.protobuf.Timestamp" => formatted("string", "date-time"),
                    "google.protobuf.Duration" => {
                        json!({ "type": "string", "pattern": r"^-?[0-9]+(\.[0-9]+)?s$" })
                    }
                    // `pbjson_types` serialises a field mask as a plain message, not as the usual string.
                    "google.protobuf.FieldMask" => json!({
                        "type": "object",
                        "properties": { "paths": { "type": "array", "items": { "type": "string" } } },
                    }),
                    name => self.reference(name),
                }
            }
        }
    }

    /// Returns the schemas of all referenced types, including those referenced transitively.
    pub(super) fn into_schemas(mut self) -> Map<String, Value> {
        let mut schemas = Map::new();
        while let Some(name) = self.referred.pop_first() {
            if !schemas.contains_key(short(&name))
                && let Some(schema) = self.enum_schema(&name).or_else(|| self.message_schema(&name))
            {
                schemas.insert(short(&name).to_owned(), schema);
            }
        }
        schemas
    }

    fn enum_schema(&self, name: &str) -> Option<Value> {
        let mut description = self.comment(name) + "\n";
        let mut words = Vec::new();
        for value in &self.enums.get(name)?.value {
            let word = value.name();
            _ = write!(description, "\n* `{word}`: {}", self.comment(&format!("{name}.{word}")));
            words.push(word);
        }
        Some(json!({ "type": "string", "enum": words, "description": description }))
    }

    fn message_schema(&mut self, name: &str) -> Option<Value> {
        let fields = self.messages.get(name)?.field.clone();
        let mut properties = Map::new();
        for field in fields {
            properties.insert(field.json_name().to_owned(), self.field(name, field.name()));
        }
        Some(
            json!({ "type": "object", "properties": properties, "description": self.comment(name) }),
        )
    }
}

/// Strips the package from a full name.
fn short(name: &str) -> &str {
    name.strip_prefix(PACKAGE).map_or(name, |rest| rest.trim_start_matches('.'))
}
