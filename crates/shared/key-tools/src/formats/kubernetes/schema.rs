//! The fields of Kubernetes' objects, from the table that `kubernetes/generate.go` writes.
//!
//! ```text
//! apps/v1/Deployment Deployment                                a kind, and its message
//! DeploymentSpec 1:replicas:!i 3:template:PodTemplateSpec …    a message: number, name and type of each field
//! ```
//!
//! A type is `s` for text, `i` for an integer, `b` for a boolean, another word in lower case for a message that JSON shows in a form
//! of its own, or the name of a message. `[` in front makes it a list, `{` a map, and `!` a field that is shown even if it is empty
//! or zero. The fields of a message without a name are shown in its place.

use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The rest of each line, by its first word.
static TABLE: LazyLock<BTreeMap<&str, &str>> = LazyLock::new(|| {
    let lines = include_str!("../../../kubernetes/fields.txt").lines();
    let lines = lines.filter(|line| !line.starts_with('#'));
    lines.map(|line| line.split_once(' ').unwrap_or((line, ""))).collect()
});

#[derive(Clone, Copy)]
pub(super) struct Schema(&'static str);

#[derive(Clone, Copy)]
pub(super) struct Definition {
    pub(super) name: &'static str,
    pub(super) field_type: &'static str,
}

impl Schema {
    pub(super) const UNKNOWN: Schema = Schema("");

    /// Of an unknown kind, only the metadata is known.
    pub(super) fn of_kind(version: &str, kind: &str) -> Schema {
        let message = TABLE.get(format!("{version}/{kind}").as_str());
        message.and_then(|it| Schema::of_message(it)).unwrap_or(Schema("1:metadata:ObjectMeta"))
    }

    pub(super) fn of_message(name: &str) -> Option<Schema> {
        TABLE.get(name).copied().map(Schema)
    }

    pub(super) fn field(self, wanted: u32) -> Option<Definition> {
        self.fields().find(|(number, _)| *number == wanted).map(|(_, definition)| definition)
    }

    fn fields(self) -> impl Iterator<Item = (u32, Definition)> {
        self.0.split(' ').filter_map(|field| {
            let (number, rest) = field.split_once(':')?;
            let (name, field_type) = rest.split_once(':')?;
            Some((number.parse().ok()?, Definition { name, field_type }))
        })
    }
}

#[test]
fn every_type_in_the_table_is_known() {
    let own = ["s", "i", "b", "time", "duration", "quantity", "intOrString", "json", "strings"];
    for (name, rest) in TABLE.iter() {
        let types: Vec<&str> = match name.contains('/') {
            true => vec![rest],
            false => Schema(rest).fields().map(|(_, it)| it.field_type).collect(),
        };
        assert_eq!(types.len(), rest.split_whitespace().count(), "{name}");
        for field_type in types.iter().map(|it| it.trim_start_matches(['!', '{', '['])) {
            assert!(own.contains(&field_type) || TABLE.contains_key(field_type), "{field_type}");
        }
    }
}
