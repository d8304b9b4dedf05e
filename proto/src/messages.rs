//! The fields of each protobuf message, read from the descriptors so that no separate list has to be maintained.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet, MessageOptions,
};

/// One field of a message.
#[derive(Clone, Debug, Default)]
pub struct Field {
    /// The protobuf name, such as `native_vid`.
    pub name: String,
    /// The JSON name, such as `nativeVid`.
    pub json: String,
    /// The field number.
    pub number: u32,
    /// The full name of the field's message type if that is one of Sluice's, and `None` otherwise.
    pub message: Option<String>,
    /// Whether the field is repeated.
    pub is_list: bool,
    /// The type of the field's values.
    pub field_type: FieldType,
}

/// The type of a field, as far as it affects the JSON representation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum FieldType {
    /// A `bool`.
    Bool,
    /// An integer of any width.
    Integer,
    /// A `string`.
    Text,
    /// A `google.protobuf.Duration`.
    Duration,
    /// An enum, with the names of its values in the order of the contract.
    Enum(Vec<String>),
    /// A `map<K, V>`.
    Map,
    /// A message, bytes or a float.
    #[default]
    Other,
}

/// The messages and enums of the contract, by full name.
#[derive(Default)]
struct Declared<'a> {
    messages: BTreeMap<String, &'a DescriptorProto>,
    enums: BTreeMap<String, &'a EnumDescriptorProto>,
}

impl<'a> Declared<'a> {
    fn add(
        &mut self,
        scope: &str,
        messages: &'a [DescriptorProto],
        enums: &'a [EnumDescriptorProto],
    ) {
        self.enums.extend(enums.iter().map(|one| (format!("{scope}.{}", one.name()), one)));
        for message in messages {
            let name = format!("{scope}.{}", message.name());
            self.add(&name, &message.nested_type, &message.enum_type);
            self.messages.insert(name, message);
        }
    }

    fn field(&self, field: &FieldDescriptorProto) -> Field {
        let message = field.type_name().trim_start_matches('.');
        let is_ours = field.r#type() == Type::Message && message.starts_with("sluice.");
        Field {
            name: field.name().to_owned(),
            json: field.json_name().to_owned(),
            number: field.number().unsigned_abs(),
            message: is_ours.then(|| message.to_owned()),
            is_list: field.label() == Label::Repeated,
            field_type: self.field_type(field.r#type(), message),
        }
    }

    fn field_type(&self, wire: Type, name: &str) -> FieldType {
        let options = self.messages.get(name).and_then(|message| message.options.as_ref());
        match wire {
            Type::Bool => FieldType::Bool,
            Type::String => FieldType::Text,
            Type::Enum => {
                let values = self.enums.get(name).into_iter().flat_map(|one| &one.value);
                FieldType::Enum(values.map(|value| value.name().to_owned()).collect())
            }
            Type::Message if name == "google.protobuf.Duration" => FieldType::Duration,
            Type::Message if options.is_some_and(MessageOptions::map_entry) => FieldType::Map,
            Type::Message | Type::Group | Type::Bytes | Type::Float | Type::Double => {
                FieldType::Other
            }
            _ => FieldType::Integer,
        }
    }
}

/// The fields of each message, by full name.
static MESSAGES: LazyLock<BTreeMap<String, Vec<Field>>> = LazyLock::new(|| {
    // Decoding cannot fail: the protobuf compiler generated the constant.
    let set = FileDescriptorSet::decode(crate::DESCRIPTORS).unwrap_or_default();
    let mut declared = Declared::default();
    for file in &set.file {
        declared.add(file.package(), &file.message_type, &file.enum_type);
    }
    let fields = |message: &DescriptorProto| {
        message.field.iter().map(|field| declared.field(field)).collect()
    };
    declared.messages.iter().map(|(name, message)| (name.clone(), fields(message))).collect()
});

/// Returns the fields of the message with this full name, such as `sluice.v1.Trunk`. Empty if there is no such message.
pub fn fields(message: &str) -> &'static [Field] {
    MESSAGES.get(message).map_or(&[], Vec::as_slice)
}
