//! Generates the OpenAPI 3.1 description of the REST API from the route table and the protobuf descriptors.

mod contract;

use bridge_model::topology::Kind;
use cluster_security::roles;
use proto::messages;
use serde_json::{Map, Value, json};

use self::contract::{Contract, Method};
use super::query::{self, HOST};
use super::routes::{self, Input, Operation, Route, Verb};

const ABOUT: &str = "The REST form of the gRPC package `sluice.v1`. Bodies are proto3 JSON, in which \
    64-bit numbers are strings. Requests also accept the spellings of the site file.";

/// Builds the OpenAPI document.
pub(super) fn document() -> Value {
    let mut contract = Contract::new();
    let mut paths = json!({});
    for route in routes::all() {
        let verb = match route.verb {
            Verb::Get => "get",
            Verb::Post => "post",
            Verb::Patch => "patch",
            Verb::Delete => "delete",
        };
        paths[route.path.replace("{*", "{")][verb] = operation(&route, &mut contract);
    }
    let mut schemas = contract.into_schemas();
    schemas.insert("Error".to_owned(), error_schema());
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Sluice", "version": env!("CARGO_PKG_VERSION"), "description": ABOUT },
        "security": [{ "token": [] }, { "certificate": [] }],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "responses": {
                "Error": answer("The request was refused, or has failed.", &json_of(&error_reference())),
            },
            "securitySchemes": {
                "token": { "type": "http", "scheme": "bearer", "description": "From `sluice cluster token --api ROLE`." },
                "certificate": { "type": "mutualTLS", "description": "From `sluice cluster certificate NAME --role ROLE`." },
            },
        },
    })
}

fn operation(route: &Route, contract: &mut Contract) -> Value {
    let mut operation = match route.operation {
        Operation::Rpc(grpc_path, input) => rpc(route, grpc_path, input, contract),
        Operation::Health => {
            let text = json!({ "text/plain": { "schema": { "type": "string" } } });
            json!({
                "operationId": "GetHealth",
                "summary": "Whether this host has no warning and no error.",
                "responses": {
                    "200": answer("It has none.", &text),
                    "503": answer("The reasons of its warnings and errors.", &text),
                },
            })
        }
        Operation::Description => json!({
            "operationId": "GetOpenApi",
            "summary": "This description.",
            "responses": { "200": answer("OpenAPI 3.1.", &json_of(&json!({ "type": "object" }))) },
        }),
    };
    operation["responses"]["default"] = json!({ "$ref": "#/components/responses/Error" });
    operation
}

fn rpc(route: &Route, grpc_path: &str, input: Input, contract: &mut Contract) -> Value {
    let name = grpc_path.trim_start_matches("/sluice.v1.");
    let (service, id) = name.split_once('/').unwrap_or_default();
    let method = contract.method(name);
    let role = roles::required_role(grpc_path).map(|role| role.to_string());
    let summary = method.comment.split("\n\n").next().unwrap_or_default().replace('\n', " ");
    let success = success(&method, contract);
    let mut operation = json!({
        "operationId": id,
        "tags": [service],
        "summary": summary,
        "description": method.comment,
        "x-sluice-role": role,
        "parameters": parameters(route, input, &method, contract),
        "responses": { "200": success },
    });
    let body = match input {
        Input::Query | Input::HostQuery => return operation,
        Input::Body | Input::Document => &method.request,
        Input::Resource => "sluice.v1.Resource",
    };
    let mut content = json_of(&contract.reference(body));
    if input == Input::Document {
        content["application/yaml"] = json!({ "schema": { "description": "A site document." } });
    }
    operation["requestBody"] = json!({ "required": input != Input::Body, "content": content });
    if (route.verb, input) == (Verb::Post, Input::Resource) {
        operation["responses"]["201"] = success;
        operation["responses"]["200"]["description"] = "The plan, with `validateOnly`.".into();
    }
    operation
}

fn success(method: &Method, contract: &mut Contract) -> Value {
    let schema = contract.reference(&method.answer);
    if !method.is_stream {
        return answer("Success.", &json_of(&schema));
    }
    let content = json!({
        "application/x-ndjson": { "schema": schema },
        "text/event-stream": { "schema": { "type": "string" } },
    });
    answer(
        "One message in each line or event. An error that ends the stream is the last.",
        &content,
    )
}

fn parameters(route: &Route, input: Input, method: &Method, contract: &mut Contract) -> Vec<Value> {
    let collections: Vec<_> = Kind::ALL.iter().map(|kind| kind.collection()).collect();
    let collection = json!({ "type": "string", "enum": collections });
    let text = |about: &str| json!({ "type": "string", "description": about });
    let mut all = Vec::new();
    let mut elsewhere: &[&str] = if input == Input::Document { &["document"] } else { &[] };
    if route.path.contains("{collection}") {
        elsewhere = &["kind", "name", "resource"];
        all.push(parameter("path", "collection", collection.clone()));
    }
    if route.path.contains("{*id}") {
        let about = "The rest of the resource name, such as `web` or `gw/100`. A slash may be percent-encoded.";
        all.push(parameter("path", "id", text(about)));
    }
    if matches!(route.verb, Verb::Patch | Verb::Delete) {
        all.push(parameter("header", "If-Match", text("The object's etag, in quotes.")));
    }
    if input == Input::HostQuery {
        all.push(parameter(
            "query",
            HOST,
            text("The member whose state is read. Default: this one."),
        ));
    }
    let fields = if input == Input::Body { &[] } else { messages::fields(&method.request) };
    let in_query = fields.iter().filter(|field| !elsewhere.contains(&field.name.as_str()));
    for outer in in_query {
        let message = outer.message.as_ref().unwrap_or(&method.request);
        for field in query::flatten_field(outer) {
            let mut schema = contract.field(message, &field.name);
            match (route.path, field.name.as_str()) {
                ("/v1:watch", "kinds") => schema["items"] = collection.clone(),
                (_, "update_mask") => {
                    schema = text("The fields to set, separated by commas. Default: all.");
                }
                _ => {}
            }
            all.push(parameter("query", &field.json, schema));
        }
    }
    all
}

fn parameter(location: &str, name: &str, mut schema: Value) -> Value {
    let mut parameter = Map::new();
    parameter.extend(schema.as_object_mut().and_then(|schema| schema.remove_entry("description")));
    parameter.insert("name".to_owned(), name.into());
    parameter.insert("in".to_owned(), location.into());
    parameter.insert("required".to_owned(), (location == "path").into());
    parameter.insert("schema".to_owned(), schema);
    parameter.into()
}

fn answer(description: &str, content: &Value) -> Value {
    json!({ "description": description, "content": content })
}

fn json_of(schema: &Value) -> Value {
    json!({ "application/json": { "schema": schema } })
}

fn error_reference() -> Value {
    json!({ "$ref": "#/components/schemas/Error" })
}

/// Returns the schema of the body that [`cluster_security::json::error_body`] writes.
fn error_schema() -> Value {
    let text = json!({ "type": "string" });
    let violation =
        json!({ "type": "object", "properties": { "field": text, "description": text } });
    let detail = json!({
        "type": "object",
        "description": "A `google.rpc.ErrorInfo`, `BadRequest` or `RetryInfo`, as `@type` says.",
        "properties": {
            "@type": text,
            "reason": { "type": "string", "description": "`sluice explain REASON` explains it." },
            "domain": text,
            "metadata": { "type": "object", "additionalProperties": text },
            "fieldViolations": { "type": "array", "items": violation },
            "retryDelay": text,
        },
    });
    let status = json!({
        "type": "object",
        "properties": {
            "code": { "type": "integer", "description": "The HTTP status." },
            "status": { "type": "string", "description": "The gRPC code, such as `NOT_FOUND`." },
            "message": { "type": "string", "description": "What happened and what to do." },
            "details": { "type": "array", "items": detail },
        },
    });
    json!({ "type": "object", "required": ["error"], "properties": { "error": status } })
}
