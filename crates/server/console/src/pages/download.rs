//! Files: a value, an export and a snapshot. An error in the middle breaks the connection, so the browser reports it.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::stream::try_unfold;
use http::{Version, header};
use key_tools::json_line::JsonLine;
use tonic::Status;

use super::listing::{self, Scope};
use crate::{Problem, Result, Visit};

const EXPORT_STEP_BYTES: usize = 64 << 10;

/// `name` is ours, and never that of a key.
fn file(name: &str, body: Body) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::CONTENT_DISPOSITION, &format!("attachment; filename=\"{name}\"")),
    ];
    (headers, body).into_response()
}

/// HTTP/1.0 ends a body of unknown length by closing the connection, which an error does too.
fn check_version(visit: &Visit) -> Result<()> {
    let why = visit.t(
        "The proxy uses HTTP/1.0, with which a download that breaks off looks complete. For nginx, set proxy_http_version 1.1.",
        "代理使用的是 HTTP/1.0，中断的下载会看起来像是完整的。如果使用 nginx，请设置 proxy_http_version 1.1。",
    );

    (visit.version > Version::HTTP_10).then_some(()).ok_or_else(|| Problem::invalid(why))
}

pub(crate) async fn value(visit: &Visit) -> Result<Response> {
    let kv = listing::get(visit, &visit.bytes("key"), visit.revision()?).await?;
    let kv =
        kv.ok_or_else(|| Problem::not_found(visit.t("This key does not exist.", "此键不存在。")))?;
    Ok(file(&format!("value-{}", kv.mod_revision), kv.value.into()))
}

/// The lines that `metastorectl import` reads.
pub(crate) async fn export(visit: &Visit) -> Result<Response> {
    check_version(visit)?;

    let scope =
        Scope { prefix: visit.bytes("prefix"), start: Bytes::new(), revision: visit.revision()? };
    let lines = try_unfold(Some(scope.open(visit).await?), async |list| {
        let Some(mut list) = list else { return Ok::<_, Status>(None) };
        tokio::task::yield_now().await;
        let chunk = list.next(EXPORT_STEP_BYTES).await?;
        let kvs = chunk.kvs.into_iter().map(listing::decode);
        let lines = kvs.map(|kv| format!("{}\n", JsonLine::of(&kv)));
        Ok(Some((lines.collect::<String>(), chunk.end.is_none().then_some(list))))
    });
    Ok(file("export.jsonl", Body::from_stream(lines)))
}

pub(crate) async fn snapshot(visit: &Visit) -> Result<Response> {
    check_version(visit)?;

    let parts = try_unfold(visit.api.snapshot(&visit.caller).await?, async |mut reader| {
        Ok::<_, Status>(reader.next().await?.map(|part| (part.bytes, reader)))
    });
    Ok(file("snapshot.db", Body::from_stream(parts)))
}
