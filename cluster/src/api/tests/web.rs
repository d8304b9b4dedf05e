//! Tests of serving the web page's files. The lab test `operate_web` runs them in a browser.

use super::super::testing::serve;

#[tokio::test]
async fn every_web_file_is_served_with_a_content_security_policy() {
    let served = serve().await;
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/api/web");

    for entry in std::fs::read_dir(folder).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let path = if name == "index.html" { "/".to_owned() } else { format!("/web/{name}") };
        let (code, headers, _) = served.http(&format!("GET {path}"), "").await;

        assert_eq!(code, 200, "{path}");
        assert!(headers.contains("content-security-policy: default-src 'none'"), "{headers}");
    }
    assert_eq!(served.http("GET /web/other.js", "").await.0, 404);
    assert_eq!(served.http("POST /", "").await.0, 405);
}

#[tokio::test]
async fn cross_site_browser_requests_cannot_make_changes() {
    let served = serve().await;
    let body = r#"{"name": "bridges/web", "bridge": {}}"#;

    for site in ["cross-site", "same-site"] {
        for target in ["/v1/bridges", "/sluice.v1.GatewayConfig/Apply"] {
            let head = format!("POST {target}\nsec-fetch-site: {site}");
            let (code, _, refused) = served.http(&head, body).await;
            assert_eq!(code, 401, "{head}: {refused}");
        }
    }

    assert_eq!(served.http("GET /v1/bridges/web\nsec-fetch-site: cross-site", "").await.0, 404);
    assert_eq!(served.http("POST /v1/bridges\nsec-fetch-site: same-origin", body).await.0, 201);
}
