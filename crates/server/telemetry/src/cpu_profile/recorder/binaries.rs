//! The program and its shared libraries: where their code is, how to unwind it, and the names of its functions.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::ops::Range;

use framehop::{ExplicitModuleSectionInfo, Module};
use object::read::ReadCache;
use object::read::elf::ElfFile64;
use object::{Endianness, Object as _, ObjectSection as _, ObjectSymbol as _, SymbolKind};

/// Where the package `metastore-dbgsym` installs its files.
const DEBUG_DIRECTORY: &str = "/usr/lib/debug";

type Elf<'a> = ElfFile64<'a, Endianness, &'a ReadCache<File>>;

pub(super) struct Binary {
    pub(super) path: String,
    /// The addresses of the code in this process.
    pub(super) code: Range<u64>,
    /// The position of the code in the file.
    pub(super) offset: u64,
}

impl Binary {
    /// The program comes first, as pprof expects.
    pub(super) fn all() -> io::Result<Vec<Binary>> {
        let maps = fs::read("/proc/self/maps")?;
        let mut binaries: Vec<Binary> =
            String::from_utf8_lossy(&maps).lines().filter_map(Binary::parse).collect();
        binaries.sort_by_key(|binary| !binary.is_program());
        Ok(binaries)
    }

    fn parse(line: &str) -> Option<Binary> {
        let fields: Vec<&str> = line.splitn(6, ' ').collect();
        let [range, "r-xp", offset, _, _, path] = fields[..] else { return None };
        let number = |text: &str| u64::from_str_radix(text, 16).ok();
        let (start, end) = range.split_once('-')?;
        Some(Binary {
            path: path.trim().to_owned(),
            code: number(start)?..number(end)?,
            offset: number(offset)?,
        })
    }

    fn is_program(&self) -> bool {
        self.code.contains(&((Binary::all as *const ()).addr() as u64))
    }

    pub(super) fn unwind_tables(&self) -> Option<Module<Vec<u8>>> {
        self.read(|elf, base| {
            let range = |name: &str| {
                elf.section_by_name(name).map(|it| it.address()..it.address() + it.size())
            };
            let data = |name: &str| elf.section_by_name(name)?.data().ok().map(<[u8]>::to_vec);
            let sections = ExplicitModuleSectionInfo::<Vec<u8>> {
                text_svma: range(".text"),
                got_svma: range(".got"),
                eh_frame_svma: range(".eh_frame"),
                eh_frame: data(".eh_frame"),
                eh_frame_hdr_svma: range(".eh_frame_hdr"),
                eh_frame_hdr: data(".eh_frame_hdr"),
                ..ExplicitModuleSectionInfo::default()
            };
            Module::new(self.path.clone(), self.code.clone(), base, sections)
        })
    }

    /// The mangled names of the functions at those of `addresses` that have a symbol here.
    pub(super) fn names(&self, addresses: &BTreeSet<u64>) -> Option<BTreeMap<u64, String>> {
        self.read(|elf, base| {
            let file = self.symbol_file(elf, DEBUG_DIRECTORY);
            let symbols = file.as_ref().and_then(|file| Elf::parse(file).ok());
            names_in(symbols.as_ref().unwrap_or(elf), base, addresses)
        })
    }

    /// A release has its symbols in a file alongside the program, or at the same path below
    /// `debug_directory`. A file of another build would give wrong names.
    fn symbol_file(&self, elf: &Elf<'_>, debug_directory: &str) -> Option<ReadCache<File>> {
        // Linux adds this to the path of a program that was installed again while it runs.
        let path = self.path.trim_end_matches(" (deleted)");

        ["", debug_directory].into_iter().find_map(|root| {
            let file = ReadCache::new(File::open(format!("{root}{path}.debug")).ok()?);
            let is_same_build = Elf::parse(&file).ok()?.build_id().ok() == elf.build_id().ok();
            is_same_build.then_some(file)
        })
    }

    /// pprof finds the symbols of a stripped program by this ID.
    pub(super) fn build_id(&self) -> Option<String> {
        self.read(|elf, _| {
            let id = elf.build_id().ok().flatten().unwrap_or_default();
            format!("{:x}", bytes::Bytes::copy_from_slice(id))
        })
    }

    /// Calls `work` with the file, and with what the loader has added to its addresses.
    fn read<T>(&self, work: impl FnOnce(&Elf<'_>, u64) -> T) -> Option<T> {
        // An upgrade may have replaced the file at the path.
        let path = if self.is_program() { "/proc/self/exe" } else { self.path.as_str() };
        let file = ReadCache::new(File::open(path).ok()?);
        let elf = Elf::parse(&file).ok()?;
        let text = elf.section_by_name(".text")?;
        let loaded = self.code.start + text.file_range()?.0.checked_sub(self.offset)?;
        Some(work(&elf, loaded.checked_sub(text.address())?))
    }
}

fn names_in(elf: &Elf<'_>, base: u64, addresses: &BTreeSet<u64>) -> BTreeMap<u64, String> {
    let mut names = BTreeMap::new();
    for symbol in elf.symbols().filter(|symbol| symbol.kind() == SymbolKind::Text) {
        let start = base.saturating_add(symbol.address());
        for address in addresses.range(start..start.saturating_add(symbol.size())) {
            names.extend(symbol.name().ok().map(|name| (*address, name.to_owned())));
        }
    }
    names
}

#[test]
fn symbols_are_found_alongside_the_program_and_where_the_package_puts_them() {
    let program = std::env::current_exe().expect("the test has a file");
    let file = ReadCache::new(File::open(&program).expect("open the test"));
    let elf = Elf::parse(&file).expect("the test is a program");

    let folder = tempfile::tempdir().expect("create a folder");
    let root = folder.path().to_str().expect("text");
    fs::create_dir_all(format!("{root}/usr/bin")).expect("create a folder");
    std::os::unix::fs::symlink(program, format!("{root}/usr/bin/same.debug")).expect("a link");
    std::os::unix::fs::symlink("/bin/sh", format!("{root}/usr/bin/other.debug")).expect("a link");

    let has_symbols = |path: &str| {
        Binary { path: path.to_owned(), code: 0..0, offset: 0 }.symbol_file(&elf, root).is_some()
    };
    assert!(has_symbols(&format!("{root}/usr/bin/same")));
    assert!(has_symbols("/usr/bin/same"));
    assert!(has_symbols("/usr/bin/same (deleted)"));
    assert!(!has_symbols("/usr/bin/other"));
}
