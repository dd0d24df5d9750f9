//! The length of the random searches in tests. This is the only file of a pure crate that reads the environment.

/// The variable. `make test-all` sets it to 10.
const VARIABLE: &str = "METASTORE_SEARCH_SCALE";

/// The factor by which a test multiplies its number of seeds, cases or requests. The default is 1.
///
/// # Panics
/// If the variable is not a positive whole number.
pub fn search_scale() -> u32 {
    let Some(text) = std::env::var_os(VARIABLE) else { return 1 };
    let scale = text.to_str().and_then(|text| text.parse().ok()).filter(|scale| *scale > 0);
    scale.unwrap_or_else(|| panic!("{VARIABLE} must be a positive whole number, not {text:?}"))
}
