//! A real member with a listener on a free port, for tests of what clients see.

use std::ops::Deref;
use std::sync::Arc;

use api::ClusterApi;
use api::access::jwt::JwtTokens;
use config::Config;
use member::testing::TestMember;

use crate::grpc::Services;
use crate::http::{Origins, router};
use crate::listen::{Bound, Endpoint, Frontend, ListenSettings, Routes};

/// Dropping it stops the listener and the member.
pub(crate) struct TestServer {
    pub(crate) port: u16,
    pub(crate) frontend: Option<Frontend>,
    member: TestMember,
}

impl TestServer {
    pub(crate) async fn start() -> TestServer {
        TestServer::with(|_| {}).await
    }

    /// Starts a member with default flags but for what `change` does.
    pub(crate) async fn with(change: impl FnOnce(&mut Config)) -> TestServer {
        let member = TestMember::with(change).await;
        let config = member.handle.config();
        let any = config::BindAddress::Tcp(([127, 0, 0, 1], 0).into());
        let bound = Bound::bind(&any, false).expect("a free port");
        let port = bound.port().expect("it has a port");
        let jwt = config.auth.jwt.clone().map(|jwt| JwtTokens::new(jwt).expect("a good key"));
        let api =
            Arc::new(ClusterApi::new(member.handle.clone(), jwt.map(Arc::new)).expect("threads"));
        let grpc = Some(Services::new(Arc::clone(&api), member.shutdown.clone()));
        let routes = Routes { http: router(api, Origins::all(), grpc.clone()), grpc };
        let settings = ListenSettings {
            threads: 2,
            ..ListenSettings::new(&config, member.handle.admission())
        };
        let endpoints =
            vec![Endpoint { bound, routes, tls: None, plain_routes: None, tenants: None }];
        let frontend = Frontend::start(endpoints, &member.shutdown, &settings);
        TestServer { port, frontend: Some(frontend.expect("threads can be started")), member }
    }

    pub(crate) async fn channel(&self) -> tonic::transport::Channel {
        let endpoint =
            tonic::transport::Endpoint::from_shared(format!("http://127.0.0.1:{}", self.port));
        endpoint.expect("a URL").connect().await.expect("the member listens")
    }
}

impl Deref for TestServer {
    type Target = TestMember;

    fn deref(&self) -> &TestMember {
        &self.member
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        self.shutdown.draining.cancel();
        self.shutdown.closed.cancel();
        if let Some(frontend) = self.frontend.take() {
            frontend.join();
        }
    }
}
