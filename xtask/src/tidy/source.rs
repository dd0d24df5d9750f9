//! Splits a Rust file into code and comments, and finds its tests, functions and modules.
//!
//! ```text
//! let a = "std::fs"; // a file          the file
//! let a =          ;                    code
//!                    // a file          comments
//! ```
//!
//! The code includes attributes and macros. Items within a macro are not found, because `syn` does not expand it.

use std::ops::Range;

use proc_macro2::{TokenStream, TokenTree};
use syn::spanned::Spanned;
use syn::visit::{self, Visit};

/// A Rust file. `lines`, `code`, `comments` and `is_test` have the same length. Lines are counted from 1.
#[derive(Debug, Default)]
pub(crate) struct Source {
    pub(crate) lines: Vec<String>,
    /// The lines without comments and literals.
    pub(crate) code: Vec<String>,
    /// The lines without code.
    pub(crate) comments: Vec<String>,
    /// Whether a line belongs to a test.
    pub(crate) is_test: Vec<bool>,
    pub(crate) functions: Vec<Function>,
    pub(crate) modules: Vec<Module>,
    /// The line and the text of a syntax error. Such a file has no items.
    pub(crate) error: Option<(usize, String)>,
}

/// A function with a body.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Function {
    pub(crate) name: String,
    pub(crate) line: usize,
    /// From `fn` to the closing brace, without blank lines and comments.
    pub(crate) lines_count: usize,
}

/// The declaration of a module that has its own file.
#[derive(Debug)]
pub(crate) struct Module {
    pub(crate) name: String,
    /// The line and the value of `#[path]`.
    pub(crate) path: Option<(usize, String)>,
}

impl Source {
    pub(crate) fn parse(path: &str, text: &str) -> Source {
        let is_test_file =
            path.split('/').any(|part| matches!(part, "tests" | "benches" | "examples"))
                || path.ends_with("/tests.rs");
        let split = |text: &str| text.split('\n').map(str::to_owned).collect::<Vec<_>>();
        let lines = split(text);
        let mut source =
            Source { is_test: vec![is_test_file; lines.len()], lines, ..Source::default() };
        let blank = text.bytes().map(|byte| if byte == b'\n' { byte } else { b' ' }).collect();
        let mut parts = Parts { code: blank, comments: text.into() };
        let file = text.parse::<TokenStream>().map_err(syn::Error::from).and_then(|tokens| {
            parts.add(text, tokens.clone());
            syn::parse2(tokens)
        });
        source.code = split(&String::from_utf8_lossy(&parts.code));
        source.comments = split(&String::from_utf8_lossy(&parts.comments));
        match file {
            Ok(file) => Items { source: &mut source, test_line: None }.visit_file(&file),
            Err(error) => source.error = Some((error.span().start().line, error.to_string())),
        }
        source
    }

    /// The lines of code with their numbers.
    pub(crate) fn code_lines(&self) -> impl Iterator<Item = (usize, &str)> {
        self.code.iter().enumerate().map(|(index, line)| (index + 1, line.as_str()))
    }

    /// Whether this line belongs to a test.
    pub(crate) fn is_test_line(&self, line: usize) -> bool {
        line.checked_sub(1).and_then(|index| self.is_test.get(index)).copied().unwrap_or(false)
    }
}

/// Whether a name may contain this character.
pub(crate) fn is_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Two texts with the length of the file. Comments are what is left of it without its tokens.
struct Parts {
    code: Vec<u8>,
    comments: Vec<u8>,
}

impl Parts {
    fn add(&mut self, text: &str, tokens: TokenStream) {
        for token in tokens {
            let range = token.span().byte_range();
            match token {
                // A doc comment becomes the tokens of an attribute, each with the span of the whole comment.
                _ if matches!(text[range.clone()].as_bytes(), [b'/', b'/' | b'*', ..]) => {}
                TokenTree::Group(group) => {
                    self.move_to_code(range.start..range.start + 1);
                    self.add(text, group.stream());
                    self.move_to_code(range.end - 1..range.end);
                }
                TokenTree::Literal(_) => {
                    self.comments[range.clone()].copy_from_slice(&self.code[range])
                }
                TokenTree::Ident(_) | TokenTree::Punct(_) => self.move_to_code(range),
            }
        }
    }

    fn move_to_code(&mut self, range: Range<usize>) {
        self.code[range.clone()].swap_with_slice(&mut self.comments[range]);
    }
}

/// Adds the items of a syntax tree to a [`Source`].
struct Items<'a> {
    source: &'a mut Source,
    /// Where the innermost node that is being visited says that it is for tests.
    test_line: Option<usize>,
}

impl Items<'_> {
    /// Marks the lines of a node if `visit` finds that it is for tests.
    fn mark_if_test<N: Spanned>(&mut self, node: &N, visit: impl FnOnce(&mut Self, &N)) {
        let outer = self.test_line.take();
        visit(self, node);
        if let Some(first) = std::mem::replace(&mut self.test_line, outer) {
            self.source.is_test[first - 1..node.span().end().line].fill(true);
        }
    }

    fn add_function(&mut self, signature: &syn::Signature, body: &syn::Block) {
        let line = signature.fn_token.span.start().line;
        let indexes = line - 1..body.brace_token.span.close().end().line;

        let Source { lines, comments, .. } = &self.source;
        let is_code = |index: &usize| lines[*index].trim() != comments[*index].trim();
        let lines_count = indexes.filter(is_code).count();

        self.source.functions.push(Function {
            name: signature.ident.to_string(),
            line,
            lines_count,
        });
    }
}

impl Visit<'_> for Items<'_> {
    fn visit_item(&mut self, item: &syn::Item) {
        self.mark_if_test(item, |items, item| visit::visit_item(items, item));
    }

    fn visit_impl_item(&mut self, item: &syn::ImplItem) {
        self.mark_if_test(item, |items, item| visit::visit_impl_item(items, item));
    }

    fn visit_stmt(&mut self, statement: &syn::Stmt) {
        self.mark_if_test(statement, |items, statement| visit::visit_stmt(items, statement));
    }

    fn visit_field(&mut self, field: &syn::Field) {
        self.mark_if_test(field, |items, field| visit::visit_field(items, field));
    }

    fn visit_attribute(&mut self, attribute: &syn::Attribute) {
        let is_test = match &attribute.meta {
            syn::Meta::List(list) if list.path.is_ident("cfg") => {
                let condition = list.tokens.to_string().replace(' ', "");
                condition == "test" || condition.starts_with("all(test,")
            }
            meta => meta.path().is_ident("test"),
        };
        if is_test {
            self.test_line.get_or_insert(attribute.pound_token.span.start().line);
        }
    }

    fn visit_macro(&mut self, call: &syn::Macro) {
        if call.path.segments.last().is_some_and(|last| last.ident == "proptest") {
            self.test_line.get_or_insert(call.bang_token.span.start().line);
        }
    }

    fn visit_item_fn(&mut self, function: &syn::ItemFn) {
        self.add_function(&function.sig, &function.block);
        visit::visit_item_fn(self, function);
    }

    fn visit_impl_item_fn(&mut self, function: &syn::ImplItemFn) {
        self.add_function(&function.sig, &function.block);
        visit::visit_impl_item_fn(self, function);
    }

    fn visit_trait_item_fn(&mut self, function: &syn::TraitItemFn) {
        if let Some(body) = &function.default {
            self.add_function(&function.sig, body);
        }
        visit::visit_trait_item_fn(self, function);
    }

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
            self.source.modules.push(Module { name, path: module.attrs.iter().find_map(path) });
        }
        visit::visit_item_mod(self, module);
    }
}

#[test]
fn literals_and_comments_are_not_code() {
    let text = "let a = \"std::fs\"; // std::net\nlet b = r#\"\"x\"#; /* tokio /* */ */ let c = '\"';\nfn d<'a>() {}";
    let source = Source::parse("a.rs", text);
    let code = source.code.join("\n");
    for hidden in ["std", "tokio", "x"] {
        assert!(!code.contains(hidden), "{code}");
    }
    assert!(code.contains("let c =") && code.contains("fn d<'a>() {}"), "{code}");
    assert!(source.comments[0].contains("// std::net"), "{:?}", source.comments);
}

#[test]
fn lines_of_tests_are_marked() {
    let text =
        "fn a() {\n}\n#[cfg(test)]\nmod tests {\n    fn b() {}\n}\nfn c() {}\n#[test]\nfn d() {\n}";
    let source = Source::parse("crates/a/src/lib.rs", text);
    assert_eq!(
        source.is_test.iter().map(|is| u8::from(*is)).collect::<Vec<_>>(),
        [0, 0, 1, 1, 1, 1, 0, 1, 1, 1]
    );
    assert!(Source::parse("crates/a/tests/b.rs", "fn a() {}").is_test_line(1));
}

#[test]
fn the_length_of_a_function_ends_at_its_closing_brace() {
    let text = "trait A {\n    fn a(&self) -> [u8; 2];\n    fn b(&self) {\n        if true {\n        }\n    }\n}";
    let functions = Source::parse("a.rs", text).functions;
    assert_eq!(functions, [Function { name: "b".to_owned(), line: 3, lines_count: 4 }]);
}

#[test]
fn the_length_of_a_function_counts_only_code() {
    let text = "fn a() {\n    b(); // Why.\n\n    // Why not.\n    \"text\"\n}";
    assert_eq!(Source::parse("a.rs", text).functions[0].lines_count, 4);
}
