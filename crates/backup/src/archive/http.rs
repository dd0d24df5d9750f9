//! The HTTP client for S3: that of hyper, with the authorities that the system trusts.

use std::time::Duration;

use http::{Request, Response};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector as TcpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequestBody, HttpResponseBody,
    HttpService,
};

/// A connection whose other side is gone is noticed after about this time.
const KEEPALIVE: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Connector {
    /// The longest time until an answer begins, and between two parts of it.
    pub(super) answer_max: Duration,
}

#[derive(Debug)]
struct Service {
    client: Client<HttpsConnector<TcpConnector>, HttpRequestBody>,
    answer_max: Duration,
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        let mut tcp = TcpConnector::new();
        tcp.enforce_http(false);
        tcp.set_keepalive(Some(KEEPALIVE));
        let provider = tls::all_algorithms();
        let https = HttpsConnectorBuilder::new().with_provider_and_native_roots(provider);
        let https = https.map_err(|error| object_store::Error::Generic {
            store: "S3",
            source: Box::new(error),
        })?;
        let connector = https.https_or_http().enable_http1().wrap_connector(tcp);
        let client =
            Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(connector);
        Ok(HttpClient::new(Service { client, answer_max: self.answer_max }))
    }
}

#[async_trait::async_trait]
impl HttpService for Service {
    async fn call(
        &self,
        request: Request<HttpRequestBody>,
    ) -> Result<Response<HttpResponseBody>, HttpError> {
        let answer = tokio::time::timeout(self.answer_max, self.client.request(request)).await;
        let answer = answer.map_err(|late| HttpError::new(HttpErrorKind::Timeout, late))?;
        let answer = answer.map_err(|error| {
            let kind =
                if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Request };
            HttpError::new(kind, error)
        })?;
        Ok(answer.map(|body| limited(body, self.answer_max)))
    }
}

/// Ends a body with an error if its next part is late.
fn limited(body: Incoming, part_max: Duration) -> HttpResponseBody {
    let parts = futures_util::stream::try_unfold(body, move |mut body| async move {
        let part = tokio::time::timeout(part_max, body.frame()).await;
        let part = part.map_err(|late| HttpError::new(HttpErrorKind::Timeout, late))?;
        let part = part.transpose();
        let part = part.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error))?;
        Ok::<_, HttpError>(part.map(|part| (part, body)))
    });
    HttpResponseBody::new(StreamBody::new(parts))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_store_that_stops_in_the_middle_of_an_answer_is_not_waited_for() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a connection");
            let length = stream.read(&mut [0; 4096]).await.expect("a request");
            assert!(length > 0, "the client has closed the connection");
            let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhel";
            stream.write_all(answer).await.expect("the connection is open");
            // It stays open.
            stream
        });
        let connector = Connector { answer_max: Duration::from_millis(200) };
        let client = connector.connect(&ClientOptions::default()).expect("a client");
        let request = Request::get(format!("http://{address}/")).body(HttpRequestBody::empty());
        let answer = client.execute(request.expect("a valid request")).await.expect("a head");
        let error = answer.into_body().bytes().await.expect_err("the body is not whole");
        assert_eq!(error.kind(), HttpErrorKind::Timeout);
        drop(server.await);
    }
}
