//! The limit on the headers of an HTTP/2 request: `--max-header-bytes`.
//!
//! The library refuses too large headers without telling anybody, so an operator would not see why a client with a long token fails. So the library
//! gets a higher limit, which bounds the memory, and the member refuses and counts the requests in between.

use http::{Request, Version};

/// What HTTP/2 adds for each field to the size of headers.
const FIELD_OVERHEAD_BYTES: usize = 32;

/// The limit for the library.
pub(super) fn library_limit(bytes_max: u32) -> u32 {
    bytes_max.saturating_mul(2)
}

/// Whether the fields and the path of an HTTP/2 request are larger than allowed.
pub(super) fn exceeds<B>(request: &Request<B>, bytes_max: u32) -> bool {
    let fields = request.headers().iter();
    let fields =
        fields.map(|(name, value)| name.as_str().len() + value.len() + FIELD_OVERHEAD_BYTES);
    let path = request.uri().path_and_query().map_or(0, |path| path.as_str().len());
    request.version() == Version::HTTP_2 && path + fields.sum::<usize>() > bytes_max as usize
}
