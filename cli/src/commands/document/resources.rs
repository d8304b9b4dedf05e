//! Converts the output of `sluice get -o yaml` or `-o json` into a site document.

use bridge_model::site;
use bridge_model::text::Shortened;
use bridge_model::topology::Topology;
use proto::v1::Resource;
use serde::Deserialize as _;
use serde_json::Value;

/// Converts `get` output into a site document; `None` if `text` is not such output. Statuses and etags are ignored.
pub(super) fn to_site(text: &str) -> Option<Result<String, String>> {
    // Avoid parsing a large site document twice.
    if !text.contains("resources") && !text.contains("etag") {
        return None;
    }
    // Lift the YAML parser's limits on events, nodes and documents, which the text's size already bounds. The limits on
    // depth and aliases still apply.
    let budget = serde_saphyr::budget! {
        max_events: usize::MAX,
        max_nodes: usize::MAX,
        max_documents: usize::MAX,
    };
    let options = serde_saphyr::options! { budget: budget };
    let documents: Vec<Value> = serde_saphyr::from_multiple_with_options(text, options).ok()?;
    let is_output = |value: &Value| value.get("resources").or(value.get("etag")).is_some();
    documents.iter().any(is_output).then(|| convert(documents))
}

fn convert(documents: Vec<Value>) -> Result<String, String> {
    let mut site = Topology::default();
    for mut document in documents {
        let resources = match document.get_mut("resources").map(Value::take) {
            Some(Value::Array(resources)) => resources,
            Some(_) => return Err("`resources` is not a list".to_owned()),
            None => vec![document],
        };
        for resource in resources {
            let name = resource.get("name").and_then(Value::as_str).unwrap_or("an entry");
            let name = Shortened(name).to_string();
            add(&mut site, resource).map_err(|why| format!("{name}: {why}"))?;
        }
    }
    // Return empty text for an empty site. `apply --prune` refuses empty text, whereas `{}` would remove every object.
    Ok(if site == Topology::default() { String::new() } else { site::to_yaml(&site) })
}

fn add(site: &mut Topology, mut given: Value) -> Result<(), String> {
    if let Some(fields) = given.as_object_mut() {
        fields.retain(|key, _| key != "status" && key != "etag");
    }
    let resource = Resource::deserialize(&given).map_err(|error| error.to_string())?;
    let understood = serde_json::to_value(&resource).map_err(|error| error.to_string())?;
    if let Some(path) = unknown_field(&given, &understood) {
        return Err(format!("there is no field `{}`", Shortened(&path)));
    }
    let object = proto::resource::read("resource", &resource).map_err(|bad| {
        format!("{}: {}", bad.field.trim_start_matches("resource."), bad.description)
    })?;
    if site.object(&object.reference()).is_some() {
        return Err("it is listed twice".to_owned());
    }
    site.put(object);
    Ok(())
}

/// Returns the path of a field that deserialisation ignored. The JSON mapping skips unknown fields, which would hide
/// typos.
fn unknown_field(given: &Value, understood: &Value) -> Option<String> {
    match given {
        Value::Object(fields) => fields.iter().find_map(|(key, value)| match understood.get(key) {
            Some(known) => unknown_field(value, known).map(|inner| format!("{key}.{inner}")),
            None => (!value.is_null()).then(|| key.clone()),
        }),
        Value::Array(items) => {
            items.iter().zip(understood.as_array()?).find_map(|(a, b)| unknown_field(a, b))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::ListResourcesResponse;

    use super::*;

    const SITE: &str = "\
bridges: [{name: '010', vni: 7, ageing: 61, description: \"a\\n b \", labels: {n: '04', y: 'no', z: 'null'}}]
trunks: [{name: t, gatewayBridge: gw, allowed: [], stormControl: {broadcast: 5}, lldp: false}]
staticMacs: [{bridge: web, mac: '52:54:00:00:00:01', port: t, vid: 1, addresses: ['fd00::1']}]
failover: {multiplier: 9}";

    fn listing() -> ListResourcesResponse {
        let objects = site::parse_objects("test", SITE).unwrap().all_objects();
        let resources = objects.iter().map(Resource::from).collect();
        ListResourcesResponse { resources, ..Default::default() }
    }

    #[test]
    fn get_output_round_trips_from_yaml_and_json() {
        let list = listing();
        let singles = list.resources.iter().map(|one| serde_saphyr::to_string(one).unwrap());
        let expected = site::to_yaml(&site::parse_objects("test", SITE).unwrap());
        for text in [
            serde_saphyr::to_string(&list).unwrap(),
            serde_json::to_string_pretty(&list).unwrap(),
            singles.collect::<Vec<_>>().join("\n---\n"),
        ] {
            assert_eq!(to_site(&text), Some(Ok(expected.clone())), "{text}");
        }
    }

    #[test]
    fn site_document_is_not_converted_and_empty_list_gives_empty_text() {
        assert_eq!(to_site("bridges: [{name: resources, description: etag}]"), None);
        assert_eq!(to_site("resources: []\nrevision: '7'"), Some(Ok(String::new())));
    }

    #[test]
    fn misspelled_or_invalid_fields_are_rejected() {
        let text = serde_saphyr::to_string(&listing()).unwrap();
        for (wrong, words) in [
            (text.replace("vni:", "vin:"), "bridges/010: there is no field `bridge.vin`"),
            (text.replace("ADMIN_STATE_UP", "down"), "ADMIN_STATE_DOWN"),
            (text.replace("vni: 7", "vni: 99999999"), "bridges/010: bridge.vni: "),
            (format!("{text}\n---\n{text}"), "it is listed twice"),
            (format!("{text}\n---\nbridges: []"), "an entry: there is no field `bridges`"),
        ] {
            let error = to_site(&wrong).unwrap().unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }
}
