//! A member that does not know the site says so.

use prost::Message as _;
use prost_types::FileDescriptorSet;
use proto::v1::{self, ErrorReason};
use tonic::{Code, Request};
use tonic_prost::ProstCodec;

use super::super::Backend as _;
use super::super::testing::{document, failure, serve};

#[tokio::test]
async fn without_a_store_only_the_methods_about_the_host_itself_are_answered() {
    let served = serve().await;
    *served.member.has_no_store.lock() = true;
    let mut client = tonic::client::Grpc::new(served.channel.clone());
    let mut answered = Vec::new();

    let files = FileDescriptorSet::decode(proto::DESCRIPTORS).unwrap().file;
    for service in files.iter().filter(|it| it.package() == "sluice.v1").flat_map(|it| &it.service)
    {
        for method in &service.method {
            let path = format!("/sluice.v1.{}/{}", service.name(), method.name()).parse().unwrap();
            client.ready().await.unwrap();
            let answer = client
                .server_streaming(Request::new(()), path, ProstCodec::<(), ()>::default())
                .await;
            match answer {
                // The services of the daemon are not served here.
                Err(status) if status.code() == Code::Unimplemented => {}
                Err(status) if status.message() == "the store is damaged" => {}
                _ => answered.push(method.name()),
            }
        }
    }

    answered.sort_unstable();
    assert_eq!(answered, ["GetCluster", "GetCredentials", "GetHostReadiness", "JoinCluster"]);
    for target in ["/v1:export", "/v1/bridges", "/v1/revisions", "/v1/status?host=gw-b"] {
        let (code, _, body) = served.http(&format!("GET {target}"), "").await;
        assert_eq!(code, 503, "{target}: {body}");
    }
}

#[tokio::test]
async fn store_that_trails_the_running_site_is_not_read_and_the_running_site_is_exported() {
    let mut served = serve().await;
    let before = served.member.state();
    served.apply(document("bridges: [{name: web}]")).await.unwrap();
    *served.host.running.lock() = Some(std::sync::Arc::clone(&served.member.state().topology));
    *served.member.lagging.lock() = Some(before);
    *served.member.cut_off.lock() = true;

    let web = v1::GetResourceRequest { name: "bridges/web".to_owned() };
    let refused = failure(served.config.get_resource(web.clone()).await.unwrap_err());

    assert_eq!(refused.reason, ErrorReason::NoLeader);
    assert!(refused.message.contains("runs revision 2 from its site file"), "{refused}");
    let export = served.config.export(v1::ExportRequest {}).await.unwrap().into_inner();
    assert!(export.revision == 2 && export.document.contains("web"), "{export:?}");
    *served.member.lagging.lock() = None;
    served.config.get_resource(web).await.expect("a read needs no leader");
}
