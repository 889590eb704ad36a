//! Requests that clients rarely send.

use rkv_etcd_api::server::kv_client::KvClient;
use rkv_etcd_api::store::PutRequest;
use rkv_tests::Cluster;
use tonic::Code;

#[tokio::test]
async fn a_request_over_the_limit_gets_a_grpc_status() {
    let cluster = Cluster::start(1).await;
    let mut client = KvClient::new(crate::endpoint(cluster.http_addr(1)).connect_lazy());
    let mut put = async |bytes: usize| {
        let put = PutRequest {
            key: b"key".to_vec(),
            value: vec![b'v'; bytes],
            ..PutRequest::default()
        };
        client.put(put).await
    };
    let over_the_limit_of_a_value = put(1537 << 10).await.expect_err("too large");
    assert_eq!(over_the_limit_of_a_value.code(), Code::InvalidArgument);
    let over_the_limit_of_a_request = put(3 << 20).await.expect_err("too large");
    assert_eq!(over_the_limit_of_a_request.code(), Code::ResourceExhausted);
    put(1536 << 10).await.expect("it fits");
}
