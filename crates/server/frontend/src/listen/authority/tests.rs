//! What the library gets to read, from bytes as clients have sent them.

use super::*;
use crate::listen::frames::PREFACE;

/// The headers of a request as far as the authority, and its first bytes: `endpoint status` of etcdctl 3.4 with
/// `--endpoints http://127.0.0.1:24790`, `Put` of the Go client 3.5.0, `put` of etcdctl 3.4.
const URL: &[u8] =
    b"\x83\x86\x45\x97\x60\xa9\x24\x88\x2d\x9d\xcb\x65\x71\xaf\xa0\x66\xa9\x25\xa8\x75\x10\xac\x6e\
    \x48\xd3\x6a\x3f\x41\x90\x9d\x29\xae\xe3";
const INITIALLY: &[u8] =
    b"\x83\x86\x45\x8f\x60\xa9\x24\x88\x2d\x9d\xcb\x65\x71\xaf\x9b\x8b\x1a\xed\x4f\x41\x9c\xff\
    \xa3\x54\x64";
const HOST_AND_PORT: &[u8] =
    b"\x83\x86\x45\x8f\x60\xa9\x24\x88\x2d\x9d\xcb\x65\x71\xaf\x9b\x8b\x1a\xed\x4f\x41\x8b\
    \x08\x9d\x5c\x0b";

fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a small frame").to_be_bytes();
    [&length[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
}

/// What the library reads if the bytes arrive in pieces of so many, and whether more would be looked at.
fn rewritten(bytes: &[u8], piece_bytes: usize) -> (Vec<u8>, bool) {
    let (mut bytes, mut frames) = (bytes.to_vec(), Frames::default());
    let goes_on = bytes.chunks_mut(piece_bytes).all(|piece| frames.rewrite(piece));
    (bytes, goes_on)
}

/// The headers with the authority's name changed.
fn renamed(headers: &[u8]) -> Vec<u8> {
    let mut headers = headers.to_vec();
    let authority = headers.iter().position(|byte| *byte == AUTHORITY).expect("there is one");
    headers[authority] = HOST;
    headers
}

#[test]
fn an_authority_that_the_library_refuses_is_renamed_in_every_request() {
    for headers in [URL, INITIALLY] {
        let connection = |headers: &[u8]| {
            [
                PREFACE,
                &frame(4, 0, &[]),
                &frame(HEADERS, 4, headers),
                // A message that looks like headers.
                &frame(0, 1, URL),
                // Headers that the client has sent before.
                &frame(HEADERS, 4, &[0x83, 0x86, 0xbf, 0xbe]),
                &frame(HEADERS, 4, headers),
            ]
            .concat()
        };
        let (sent, expected) = (connection(headers), connection(&renamed(headers)));
        for piece_bytes in 1..=sent.len() {
            let found = rewritten(&sent, piece_bytes);
            assert_eq!(found, (expected.clone(), true), "in pieces of {piece_bytes}");
        }
    }
}

#[test]
fn a_client_that_sends_host_and_port_is_not_followed() {
    let second = frame(HEADERS, 4, URL);
    let sent = [PREFACE, &frame(HEADERS, 4, HOST_AND_PORT), &second].concat();
    let expected = [PREFACE, &frame(HEADERS, 4, &renamed(HOST_AND_PORT)), &second].concat();
    assert_eq!(rewritten(&sent, sent.len()), (expected, false));
}

#[test]
fn an_authority_before_other_pseudo_headers_is_overwritten() {
    for (sent, expected) in [
        ("10.0.0.1:1,10.0.0.2:1", "10.0.0.1:1-----------"),
        ("[fe80::1%25eth0]:1,[::1]:2", "[fe80::1%25eth0]:1--------"),
        ("run%2Fetcd.sock", "run------------"),
        ("/a", "--"),
    ] {
        // The name as text, and by its number with and without an entry in the table.
        for name in [&b"\x40\x0a:authority"[..], b"\x41", b"\x01"] {
            let connection = |authority: &str| {
                let length = [u8::try_from(authority.len()).expect("it is short")];
                let path = b"\x40\x0a:authoritx\x02/,";
                let headers = [path, name, &length, authority.as_bytes(), b"\x83\x86"].concat();
                [PREFACE, &frame(HEADERS, 4, &headers).repeat(2)].concat()
            };
            for piece_bytes in 1..100 {
                let found = rewritten(&connection(sent), piece_bytes);
                assert_eq!(
                    found,
                    (connection(expected), true),
                    "{sent} in pieces of {piece_bytes}"
                );
            }
        }
    }
}

#[test]
fn an_authority_that_is_valid_or_cannot_be_changed_is_left_alone() {
    for headers in [
        // `:authority: a:1` as the third; one that is Huffman-coded; none at all.
        &b"\x83\x86\x41\x03a:1\x84"[..],
        b"\x83\x86\x41\x83a,/\x84",
        b"\x83\x86\x84",
    ] {
        let sent = [PREFACE, &frame(HEADERS, 4, headers), &frame(HEADERS, 4, URL)].concat();
        assert_eq!(rewritten(&sent, sent.len()), (sent, false));
    }
    let sent = b"PRI /http://a HTTP/1.1\r\n".to_vec();
    assert_eq!(rewritten(&sent, sent.len()), (sent, false));
}

#[test]
fn headers_before_the_authority_may_have_any_form() {
    for before in [
        // The name as text, by a long number, with an empty value; a size of the table.
        &b"\x40\x02//\x01/\x83\x86"[..],
        b"\x7f\x80\x01\x02/:\x0f\x00\x00\x83",
        b"\x3f\xe1\x1f\x00\x00\x00\x10\x01/\x00\x83",
    ] {
        let headers = |name: &[u8]| [before, name, b"\x08http://a"].concat();
        let sent = [PREFACE, &frame(HEADERS, 4, &headers(&[AUTHORITY]))].concat();
        let expected = [PREFACE, &frame(HEADERS, 4, &headers(&[HOST]))].concat();
        assert_eq!(rewritten(&sent, sent.len()), (expected, true), "{before:x?}");
    }
}

#[test]
fn no_bytes_make_it_panic_or_change_anything_else() {
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..20_000 {
        let headers: Vec<u8> = (0..random.usize(0..40)).map(|_| random.u8(..)).collect();
        let sent = [PREFACE, &frame(HEADERS, random.u8(..), &headers), URL].concat();
        let (found, _) = rewritten(&sent, random.usize(1..20));
        for (before, after) in sent.iter().zip(&found) {
            let is_renamed = (*before, *after) == (AUTHORITY, HOST);
            assert!(before == after || is_renamed || *after == b'-', "{sent:x?}");
        }
    }
}
