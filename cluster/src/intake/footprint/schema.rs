//! The request type of each gRPC method and the size of each list's elements, derived from the descriptors.

use std::collections::{BTreeMap, HashMap};
use std::sync::LazyLock;

use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet, MessageOptions};

/// The descriptors of every service that a member serves.
const DESCRIPTORS: [&[u8]; 4] = [
    proto::DESCRIPTORS,
    tonic_health::pb::FILE_DESCRIPTOR_SET,
    tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
    tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
];
/// Size of a pointer, and the largest alignment of a generated type.
const WORD: usize = 8;
/// Allowance for each element for the allocator, which rounds up the heap part of a string.
const ELEMENT_OVERHEAD: usize = 16;

pub(super) static SCHEMA: LazyLock<Schema> = LazyLock::new(Schema::new);

/// A gRPC method.
#[derive(Debug)]
pub(crate) struct Rpc {
    /// The full name of its request message.
    pub(crate) request: String,
    pub(crate) is_client_stream: bool,
}

impl Rpc {
    /// Returns the method with this gRPC path.
    pub(crate) fn find(path: &str) -> Option<&'static Self> {
        SCHEMA.rpcs.get(path)
    }
}

/// A field that can hold elements: a list, a map, or a message.
pub(super) struct Field {
    pub(super) number: u32,
    pub(super) name: String,
    pub(super) content: Content,
    /// Size of one element, or of a boxed message. 0 for a message that is part of its parent.
    pub(super) element_bytes: usize,
    pub(super) is_map: bool,
}

/// The encoding of a field's values.
#[derive(Clone, Copy)]
pub(super) enum Content {
    Varint,
    /// A number of this many bytes.
    Fixed(usize),
    /// A string or bytes.
    Bytes,
    /// The message with this index.
    Message(usize),
}

pub(super) struct Schema {
    rpcs: HashMap<String, Rpc>,
    /// The full names of all messages, sorted. A message's index is its position here.
    names: Vec<String>,
    fields: Vec<Vec<Field>>,
}

impl Schema {
    fn new() -> Self {
        // Decoding cannot fail: the protobuf compiler generated the constants.
        let decode = |bytes: &[u8]| FileDescriptorSet::decode(bytes).unwrap_or_default().file;
        let files: Vec<_> = DESCRIPTORS.into_iter().flat_map(decode).collect();
        let (mut rpcs, mut messages) = (HashMap::new(), Messages::default());
        for file in &files {
            messages.add(file.package(), &file.message_type);
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    let request = method.input_type().trim_start_matches('.').to_owned();
                    rpcs.insert(path, Rpc { request, is_client_stream: method.client_streaming() });
                }
            }
        }
        let mut schema =
            Self { rpcs, names: messages.0.keys().cloned().collect(), fields: Vec::new() };
        for (name, message) in &messages.0 {
            let convert = |field| schema.field(name, field, &messages);
            let fields = message.field.iter().filter_map(convert).collect();
            schema.fields.push(fields);
        }
        schema
    }

    pub(super) fn index_of(&self, message: &str) -> Option<usize> {
        self.names.binary_search_by(|name| name.as_str().cmp(message)).ok()
    }

    pub(super) fn fields(&self, message: usize) -> &[Field] {
        &self.fields[message]
    }

    fn field(
        &self,
        owner: &str,
        field: &FieldDescriptorProto,
        messages: &Messages<'_>,
    ) -> Option<Field> {
        let content = match field.r#type() {
            Type::Message => Content::Message(self.index_of(type_name(field))?),
            Type::String | Type::Bytes => Content::Bytes,
            Type::Fixed32 | Type::Sfixed32 | Type::Float => Content::Fixed(4),
            Type::Fixed64 | Type::Sfixed64 | Type::Double => Content::Fixed(8),
            _ => Content::Varint,
        };
        let is_on_heap = field.label() == Label::Repeated || messages.leads_to(field, owner, &[]);
        let element_bytes = match content {
            _ if is_on_heap => messages.value_size(field, &[]) + ELEMENT_OVERHEAD,
            Content::Message(_) => 0,
            _ => return None,
        };
        let (number, name) = (field.number().unsigned_abs(), field.name().to_owned());
        Some(Field { number, name, content, element_bytes, is_map: messages.is_map(field) })
    }
}

fn type_name(field: &FieldDescriptorProto) -> &str {
    field.type_name().trim_start_matches('.')
}

/// The descriptors of messages, by full name.
#[derive(Default)]
struct Messages<'a>(BTreeMap<String, &'a DescriptorProto>);

impl<'a> Messages<'a> {
    fn add(&mut self, scope: &str, messages: &'a [DescriptorProto]) {
        for message in messages {
            let name = format!("{scope}.{}", message.name());
            self.add(&name, &message.nested_type);
            self.0.insert(name, message);
        }
    }

    fn is_map(&self, field: &FieldDescriptorProto) -> bool {
        let options = self.0.get(type_name(field)).and_then(|message| message.options.as_ref());
        options.is_some_and(MessageOptions::map_entry)
    }

    /// Whether the singular `field` is or embeds the message `target`. prost boxes a field that leads to its own
    /// message. `parents` are the messages that were already entered.
    fn leads_to(&self, field: &FieldDescriptorProto, target: &str, parents: &[&str]) -> bool {
        let name = type_name(field);
        if field.label() == Label::Repeated || parents.contains(&name) {
            return false;
        }
        let parents = [parents, &[name]].concat();
        let mut fields = self.0.get(name).into_iter().flat_map(|message| &message.field);
        name == target || fields.any(|inner| self.leads_to(inner, target, &parents))
    }

    /// Returns an upper bound on the size of one value of `field` in the generated code, without its heap part.
    /// `parents` are the enclosing messages; a field that leads back to one is a pointer.
    fn value_size(&self, field: &FieldDescriptorProto, parents: &[&str]) -> usize {
        let name = type_name(field);
        match (field.r#type(), self.0.get(name)) {
            (Type::Bool, _) => 1,
            (Type::Enum | Type::Int32 | Type::Uint32, _) => 4,
            (Type::String, _) => size_of::<String>(),
            (Type::Bytes, _) => size_of::<prost::bytes::Bytes>(),
            (_, Some(message)) if !parents.contains(&name) => {
                self.message_size(message, &[parents, &[name]].concat())
            }
            _ => WORD,
        }
    }

    fn message_size(&self, message: &DescriptorProto, parents: &[&str]) -> usize {
        // The members of a oneof share their space and a discriminant. An `optional` field is a oneof of one.
        let (mut plain, mut oneofs) = (0_usize, BTreeMap::<i32, usize>::new());
        for field in &message.field {
            let size = match (field.label(), field.r#type()) {
                _ if self.is_map(field) => size_of::<HashMap<String, String>>(),
                (Label::Repeated, _) => size_of::<Vec<u8>>(),
                (_, Type::Message) => WORD + self.value_size(field, parents),
                _ => self.value_size(field, parents),
            };
            match field.oneof_index {
                Some(oneof) => {
                    let largest = oneofs.entry(oneof).or_default();
                    *largest = (size.min(WORD) + size).max(*largest);
                }
                None => plain += size,
            }
        }
        (oneofs.values().sum::<usize>() + plain).next_multiple_of(WORD)
    }
}
