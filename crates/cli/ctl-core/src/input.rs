//! Input from people: lines with quoted words, values from standard input, passwords.

use std::ffi::OsString;
use std::io::{BufRead as _, IsTerminal as _, Read as _};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use conventions::text_file;

use crate::failure::{Exit, Failure};
use crate::output::{ESCAPES, say};

/// How far the input after a password is searched for more of it. The input need not end: `yes`
/// writes forever, and a program may keep its pipe open.
const LINES_MAX: usize = 100;
const FURTHER_LINES_WAIT_MAX: Duration = Duration::from_secs(2);

/// The bytes of an argument.
pub fn bytes(argument: OsString) -> Vec<u8> {
    argument.into_encoded_bytes()
}

/// An argument that must be text, such as a name.
pub fn text(argument: OsString) -> Result<String, Failure> {
    argument
        .into_string()
        .map_err(|argument| Failure::arguments(format!("{} is not UTF-8", argument.display())))
}

/// Checks the number of the arguments.
pub fn exactly<T, const N: usize>(arguments: Vec<T>, usage: &str) -> Result<[T; N], Failure> {
    arguments.try_into().map_err(|_| Failure::arguments(usage))
}

/// Everything on standard input.
pub fn read_all() -> std::io::Result<Vec<u8>> {
    let mut value = Vec::new();
    std::io::stdin().read_to_end(&mut value)?;
    Ok(value)
}

/// The first word of standard input.
pub fn read_word() -> Result<String, Failure> {
    let mut line = String::new();
    std::io::stdin().read_line(&mut line).map_err(|error| Failure::io("read the input", &error))?;
    Ok(line.split_whitespace().next().unwrap_or_default().to_owned())
}

/// Asks for a password, which is not shown.
pub fn password(prompt: &str) -> Result<String, Failure> {
    rpassword::prompt_password(prompt)
        .map_err(|error| Failure::arguments(format!("failed to ask password: {error}")))
}

/// The line on standard input, read as in a password file. It may be repeated, as for a prompt.
pub fn piped_password() -> Result<String, Failure> {
    let failed = |error: std::io::Error| Failure::io("read the input", &error);
    let input = read_lines().map_err(failed)?;
    let text = text_file::secret(&input).map_err(std::io::Error::other).map_err(failed)?;

    let mut lines = text.lines().map(str::trim_end).filter(|line| !line.is_empty());
    let password = lines.next().unwrap_or_default();
    if lines.any(|line| line != password) {
        let failure = Failure::arguments("the password on standard input has several lines");
        return Err(failure.advise("Nothing was changed. Pass one line, as `head -n 1` does."));
    }

    let whole = text_file::decode(&input).unwrap_or_default();
    if whole.lines().any(|line| line.ends_with([' ', '\t'])) {
        say("Warning: the spaces around the password are left out, as in a password file.");
    }
    Ok(password.to_owned())
}

/// One line of a terminal, or what other input has soon after its first line that is not blank.
fn read_lines() -> std::io::Result<Vec<u8>> {
    let lines_max = if std::io::stdin().is_terminal() { 1 } else { LINES_MAX };
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || {
        let read = || {
            let mut line = Vec::new();
            let result = std::io::stdin().lock().read_until(b'\n', &mut line);
            result.map(|size| (size > 0).then_some(line)).transpose()
        };
        std::iter::from_fn(read).take(lines_max).try_for_each(|line| sender.send(line))
    });

    let mut input = Vec::new();
    while text_file::secret(&input).is_ok_and(|text| text.is_empty())
        && let Ok(line) = lines.recv()
    {
        input.extend(line?);
    }

    let deadline = Instant::now() + FURTHER_LINES_WAIT_MAX;
    while let Ok(line) = lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
        input.extend(line?);
    }
    Ok(input)
}

/// The password that a person sees in a file.
pub fn password_file(path: &str) -> Result<String, Failure> {
    let failed = |error: std::io::Error| Failure::io(&format!("read {path}"), &error);
    let file = std::fs::read(path).map_err(failed)?;

    let password = text_file::secret(&file).map_err(std::io::Error::other).map_err(failed)?;
    if password.is_empty() {
        return Err(Failure::arguments(format!("the password in {path} is empty")));
    }

    Ok(password)
}

/// Asks twice for a new password.
pub fn new_password(user: &str) -> Result<String, Failure> {
    let first = password(&format!("Password of {user}: "))?;
    if first.is_empty() {
        return Err(Failure::arguments("empty password"));
    }
    let second = password(&format!("Type password of {user} again for confirmation: "))?;
    if first != second {
        return Err(Failure::arguments("given passwords are different"));
    }
    Ok(first)
}

/// Splits a line into words. Single quotes enclose text as it is, double quotes text with escapes such as `\n` and `\x00`.
pub fn words(line: &str) -> Result<Vec<OsString>, Failure> {
    let invalid = || Failure::new(Exit::InvalidInput, format!("a quote does not end: {line}"));
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let (word, tail) = match first {
            '\'' => {
                let (word, tail) = rest[1..].split_once('\'').ok_or_else(invalid)?;
                (word.as_bytes().to_vec(), tail)
            }
            '"' => unquote(rest).ok_or_else(invalid)?,
            _ => {
                let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
                (rest.as_bytes()[..end].to_vec(), &rest[end..])
            }
        };
        words.push(os_string(word));
        rest = tail.trim_start();
    }
    Ok(words)
}

#[cfg(unix)]
fn os_string(bytes: Vec<u8>) -> OsString {
    std::os::unix::ffi::OsStringExt::from_vec(bytes)
}

#[cfg(not(unix))]
fn os_string(bytes: Vec<u8>) -> OsString {
    String::from_utf8_lossy(&bytes).into_owned().into()
}

/// Reads a text in double quotes with the escapes of Go, and returns the rest of the line.
pub fn unquote(text: &str) -> Option<(Vec<u8>, &str)> {
    let mut rest = text.strip_prefix('"')?;
    let mut value = Vec::new();
    loop {
        let character = rest.chars().next()?;
        rest = &rest[character.len_utf8()..];
        match character {
            '"' => return Some((value, rest)),
            '\\' => rest = unescape(rest, &mut value)?,
            character => push(&mut value, character),
        }
    }
}

/// Reads an escape after its backslash, and returns the rest.
fn unescape<'a>(text: &'a str, value: &mut Vec<u8>) -> Option<&'a str> {
    let kind = text.chars().next()?;
    let rest = &text[kind.len_utf8()..];
    let hexadecimal = |digits: usize| u32::from_str_radix(rest.get(..digits)?, 16).ok();
    let simple = match kind {
        '\'' => kind,
        'x' => {
            value.push(u8::try_from(hexadecimal(2)?).ok()?);
            return rest.get(2..);
        }
        'u' | 'U' => {
            let digits = if kind == 'u' { 4 } else { 8 };
            push(value, char::from_u32(hexadecimal(digits)?)?);
            return rest.get(digits..);
        }
        '0'..='7' => {
            value.push(u8::from_str_radix(text.get(..3)?, 8).ok()?);
            return text.get(3..);
        }
        _ => ESCAPES.iter().find(|(_, letter)| *letter == kind)?.0,
    };
    push(value, simple);
    Some(rest)
}

fn push(value: &mut Vec<u8>, character: char) {
    value.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
}

#[test]
fn a_line_is_split_as_in_a_shell() {
    let split = |line| words(line).expect("well formed");
    assert_eq!(split(r#" put 'a b'  "c\td\x41" "" ü"#), ["put", "a b", "c\tdA", "", "ü"]);
    assert_eq!(split(""), [""; 0]);
    for line in ["put 'a", "put \"a", r#"put "\q""#] {
        assert!(words(line).is_err(), "{line}");
    }
}

#[test]
fn escapes_are_those_of_go() {
    let (value, rest) = unquote(r#""\u00e4\101\xff\\" more"#).expect("well formed");
    assert_eq!((value.as_slice(), rest), (&b"\xc3\xa4A\xff\\"[..], " more"));
    assert_eq!(unquote("none"), None);
    assert_eq!(unquote(r#""\x4"#), None);
}
