//! Finds the code and the modules of a Rust file.
//!
//! ```text
//! let a = "std::fs"; // a file          the file
//! let a =          ;                    code
//! ```
//!
//! The code includes attributes and macros. Items within a macro are not found, because `syn` does not expand it.

use proc_macro2::{TokenStream, TokenTree};
use syn::visit::{self, Visit};

/// A Rust file. Lines are counted from 1.
#[derive(Debug, Default)]
pub(crate) struct Source {
    /// The lines without comments and literals.
    pub(crate) code: Vec<String>,
    pub(crate) modules: Vec<Module>,
    /// The line and the text of a syntax error. Such a file has no items.
    pub(crate) error: Option<(usize, String)>,
}

/// The declaration of a module that has its own file.
#[derive(Debug)]
pub(crate) struct Module {
    pub(crate) name: String,
    /// The line and the value of `#[path]`.
    pub(crate) path: Option<(usize, String)>,
}

impl Source {
    pub(crate) fn parse(text: &str) -> Source {
        let mut code =
            text.bytes().map(|it| if it == b'\n' { it } else { b' ' }).collect::<Vec<_>>();
        let file = text.parse::<TokenStream>().map_err(syn::Error::from).and_then(|tokens| {
            copy_code(text.as_bytes(), tokens.clone(), &mut code);
            syn::parse2(tokens)
        });

        let code = String::from_utf8_lossy(&code).split('\n').map(str::to_owned).collect();
        let mut source = Source { code, ..Source::default() };
        match file {
            Ok(file) => source.visit_file(&file),
            Err(error) => source.error = Some((error.span().start().line, error.to_string())),
        }
        source
    }

    /// The lines of code with their numbers.
    pub(crate) fn code_lines(&self) -> impl Iterator<Item = (usize, &str)> {
        self.code.iter().enumerate().map(|(index, line)| (index + 1, line.as_str()))
    }
}

/// Whether a name may contain this character.
pub(crate) fn is_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Copies the tokens of `text`, except literals, to the same places of `code`.
fn copy_code(text: &[u8], tokens: TokenStream, code: &mut [u8]) {
    for token in tokens {
        let range = token.span().byte_range();
        match token {
            // A doc comment becomes the tokens of an attribute, each with the span of the whole comment.
            _ if matches!(text[range.clone()], [b'/', b'/' | b'*', ..]) => {}
            TokenTree::Group(group) => {
                code[range.start] = text[range.start];
                code[range.end - 1] = text[range.end - 1];
                copy_code(text, group.stream(), code);
            }
            TokenTree::Literal(_) => {}
            TokenTree::Ident(_) | TokenTree::Punct(_) => {
                code[range.clone()].copy_from_slice(&text[range]);
            }
        }
    }
}

impl Visit<'_> for Source {
    fn visit_item_mod(&mut self, module: &syn::ItemMod) {
        let path =
            |attribute: &syn::Attribute| match &attribute.meta.require_name_value().ok()?.value {
                syn::Expr::Lit(syn::ExprLit { lit: syn::Lit::Str(path), .. })
                    if attribute.path().is_ident("path") =>
                {
                    Some((path.span().start().line, path.value()))
                }
                _ => None,
            };
        if module.content.is_none() {
            let name = module.ident.to_string().trim_start_matches("r#").to_owned();
            self.modules.push(Module { name, path: module.attrs.iter().find_map(path) });
        }
        visit::visit_item_mod(self, module);
    }
}

#[test]
fn literals_and_comments_are_not_code() {
    let text = "let a = \"std::fs\"; // std::net\nlet b = r#\"\"x\"#; /* tokio /* */ */ let c = '\"';\nfn d<'a>() {}";
    let source = Source::parse(text);
    let code = source.code.join("\n");
    for hidden in ["std", "tokio", "x"] {
        assert!(!code.contains(hidden), "{code}");
    }
    assert!(code.contains("let c =") && code.contains("fn d<'a>() {}"), "{code}");
}
