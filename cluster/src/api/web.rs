//! Serves the static files of the web page. They hold no data and need no credential, because a browser needs them to
//! ask the user for a token. The page then reads everything over REST, with that user's role.

use axum::Router;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::routing::get;

use super::rest;

/// The content security policy: load only Sluice's own files, and let no string become markup or script (Trusted
/// Types).
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

struct File {
    path: &'static str,
    media_type: &'static str,
    text: &'static str,
}

macro_rules! embed {
    ($name:literal) => {
        embed!($name, "text/javascript; charset=utf-8")
    };
    ($name:literal, $media_type:literal) => {
        File {
            path: concat!("/web/", $name),
            media_type: $media_type,
            text: include_str!(concat!("web/", $name)),
        }
    };
}

const FILES: &[File] = &[
    File { path: "/", ..embed!("index.html", "text/html; charset=utf-8") },
    embed!("style.css", "text/css; charset=utf-8"),
    embed!("icon.svg", "image/svg+xml"),
    embed!("api.js"),
    embed!("app.js"),
    embed!("changes.js"),
    embed!("dom.js"),
    embed!("drops.js"),
    embed!("fabric.js"),
    embed!("failovers.js"),
    embed!("format.js"),
    embed!("macs.js"),
    embed!("overview.js"),
    embed!("ports.js"),
    embed!("site.js"),
    embed!("topology.js"),
    embed!("traffic.js"),
    embed!("vlans.js"),
    embed!("widgets.js"),
];

/// Builds a router with one route per file.
pub(super) fn router() -> Router {
    let router = FILES.iter().fold(Router::new(), |router, file| {
        let headers = [
            (CONTENT_TYPE, file.media_type),
            (CONTENT_SECURITY_POLICY, POLICY),
            (X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (REFERRER_POLICY, "no-referrer"),
            // After an upgrade, a browser must not mix old and new files.
            (CACHE_CONTROL, "no-cache"),
        ];
        router.route(file.path, get((headers, file.text)))
    });
    router.method_not_allowed_fallback(rest::wrong_method)
}
