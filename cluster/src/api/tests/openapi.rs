//! Checks the OpenAPI description against the running server.

use std::collections::BTreeSet;

use serde_json::Value;

use super::super::testing::{TestServer, serve};

async fn description(served: &TestServer) -> Value {
    let (code, _, description) = served.http("GET /openapi.json", "").await;
    assert_eq!(code, 200);
    description
}

fn paths(description: &Value) -> impl Iterator<Item = (String, &Value)> {
    let example = |path: &str| path.replace("{collection}", "bridges").replace("{id}", "web");
    description["paths"].as_object().unwrap().iter().map(move |(path, item)| (example(path), item))
}

#[tokio::test]
async fn openapi_matches_server_methods_and_query_parameters() {
    let served = serve().await;
    let description = description(&served).await;
    let mut operations = 0;

    for (path, item) in paths(&description) {
        for verb in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
            let operation = &item[verb.to_lowercase()];
            let is_yaml = operation["requestBody"]["content"]["application/yaml"].is_object();
            let kind = if is_yaml { "\ncontent-type: application/yaml" } else { "" };
            let head = format!("{verb} {path}?zzzzzzzzzzzzzzzz{kind}");
            let (code, _, answer) = served.http(&head, "").await;
            assert_eq!(code == 405, operation.is_null(), "{head}: {answer}");
            operations += usize::from(code != 405);

            let parameters = operation["parameters"].as_array().into_iter().flatten();
            let in_query = parameters.filter(|parameter| parameter["in"] == "query");
            let mut described: Vec<_> = in_query.map(|one| one["name"].as_str().unwrap()).collect();
            described.sort_unstable();
            // The error for an unknown parameter lists the known ones.
            let message = answer["error"]["message"].as_str().unwrap_or_default();
            let known = message.split_once("expected one of [").map_or("", |(_, list)| list);
            assert_eq!(known.trim_end_matches(']'), described.join(", "), "{head}");
        }
    }

    assert_eq!(operations, super::super::rest::route_count());
}

#[tokio::test]
async fn openapi_refs_resolve_and_operations_have_role_and_summary() {
    let description = description(&serve().await).await;

    let text = description.to_string();
    let targets = text.split("\"$ref\":\"#").skip(1).map(|rest| rest.split('"').next().unwrap());
    for target in targets.collect::<BTreeSet<_>>() {
        assert!(description.pointer(target).is_some(), "{target}");
    }
    for (path, item) in paths(&description).filter(|(path, _)| path.starts_with("/v1")) {
        for operation in item.as_object().unwrap().values() {
            assert!(operation["x-sluice-role"].is_string(), "{path}");
            assert_ne!(operation["summary"], "", "{path}");
        }
    }
    let port = &description["components"]["schemas"]["Port"]["properties"];
    assert_eq!(port["linkUp"]["description"], "The interface has a carrier.");
    assert_eq!(port["droppedPackets"]["type"], "string");
    assert_eq!(port["forwardingVids"]["items"]["$ref"], "#/components/schemas/VidRange");
}
