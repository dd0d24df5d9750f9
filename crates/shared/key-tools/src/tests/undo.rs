//! Undo, the order of a preview, and the changes that a state lacks.

use super::{Model, delete, numbered, put, text};
use crate::changes::missing_at;
use crate::excerpt::Excerpt;
use crate::restore::{Kind, Restore, Step};
use crate::store::{Selection, Store as _};
use crate::undo::{Revisions, Undo};
use crate::writes::Write;

fn all() -> Selection {
    Selection::Prefix("".into())
}

async fn plan(model: &Model, revisions: &str, only_deletions: bool) -> Result<Vec<Step>, String> {
    let (revisions, preview_revision) =
        (Revisions::parse(revisions).expect("revisions"), model.data().revision());
    let undo = Undo {
        revisions,
        keys: all().into(),
        only_deletions,
        preview_revision,
        allows_permanent: false,
        includes_leased: true,
    };
    let (mut plan, mut steps) = (undo.plan(model, |_| Ok(())).await?, Vec::new());
    while let Some(part) = plan.next().await? {
        steps.extend(part);
    }
    Ok(steps)
}

fn writes(steps: &[Step]) -> Vec<Write> {
    steps.iter().filter_map(Step::write).collect()
}

#[tokio::test]
async fn an_undo_leaves_other_keys_and_later_changes_alone() {
    let model = Model::default();
    model.data().leases.insert(1);
    model.data().commit(["a", "b", "c", "d", "e", "m"].map(|key| put(key, "old", 0)));
    model.data().commit([put("x", "old", 1), put("y", "old", 2)]);
    let deletions = ["a", "b", "c", "x", "y"].map(delete);
    model.data().commit(deletions.into_iter().chain(["d", "e", "f"].map(|key| put(key, "bad", 0))));
    model.data().commit(["b", "c", "e", "m", "n"].map(|key| put(key, "new", 0)));
    model.data().commit([delete("c")]);
    let steps = plan(&model, "4", false).await.expect("it is stored");
    let kinds: Vec<_> = steps.iter().map(|it| format!("{}:{:?}", text(&it.key), it.kind)).collect();
    assert_eq!(kinds.join(" "), "a:Create b:Keep c:Keep d:Change e:Keep f:Delete x:Create y:Skip");
    model.data().commit([put("a", "late", 0)]);
    assert_eq!(model.write(&writes(&steps)).await.0.rejected.len(), 1);
    assert_eq!(model.contents(), "a=late@0 b=new@0 d=old@0 e=new@0 m=new@0 n=new@0 x=old@1");
    for compacted in [4, 5] {
        model.data().compacted = compacted;
        assert!(plan(&model, "4", false).await.is_err_and(|it| it.contains("compacted")));
    }
}

#[tokio::test]
async fn an_undo_of_deletions_keeps_the_puts_between_them() {
    for (only_deletions, expected) in
        [(true, "a=old@0 b=new@0 c=new@0"), (false, "a=old@0 b=old@0")]
    {
        let model = Model::default();
        model.data().commit([put("a", "old", 0), put("b", "old", 0)]);
        for event in [delete("a"), put("b", "new", 0), put("c", "new", 0), delete("b")] {
            model.data().commit([event]);
        }
        let steps = plan(&model, "3-6", only_deletions).await.expect("it is stored");
        assert_eq!(model.write(&writes(&steps)).await.1, Ok(()));
        assert_eq!(model.contents(), expected);
    }
}

#[tokio::test]
async fn the_reads_for_an_undo_of_deletions_do_not_grow_with_their_number() {
    let mut reads = Vec::new();
    for count in [10, 500] {
        let model = Model::default();
        model.data().commit(numbered("a/", count).step_by(2).map(|key| put(&key, "v", 0)));
        // Every second key exists for only one revision.
        for (index, key) in numbered("a/", count).enumerate() {
            if index % 2 == 1 {
                model.data().commit([put(&key, "v", 0)]);
            }
            model.data().commit([delete(&key)]);
        }

        let revisions = format!("3-{}", model.data().revision());
        let steps = plan(&model, &revisions, true).await.expect("it is stored");
        assert_eq!(writes(&steps).len(), count);
        reads.push(model.data().reads);
    }
    assert_eq!(reads, [8, 8]);
}

#[tokio::test]
async fn in_every_short_history_a_deleted_key_gets_its_last_value() {
    const CHANGES: u32 = 6;
    for history in 0..4_u32.pow(CHANGES) {
        let model = Model::default();
        model.data().commit([put("a", "old", 0), put("b", "old", 0)]);
        let mut values = ["old", "old"].map(str::to_owned);
        for index in 0..CHANGES {
            let choice = (history >> (2 * index)) as usize;
            let key = ["a", "b"][choice & 1];
            if choice & 2 == 0 && model.contents().contains(key) {
                model.data().commit([delete(key)]);
            } else {
                values[choice & 1] = index.to_string();
                model.data().commit([put(key, &index.to_string(), 0)]);
            }
        }

        let steps = plan(&model, "3-8", true).await.expect("it is stored");
        assert_eq!(model.write(&writes(&steps)).await.1, Ok(()));
        assert_eq!(model.contents(), format!("a={}@0 b={}@0", values[0], values[1]), "{history}");
    }
}

#[tokio::test]
async fn changes_are_undone_one_after_the_other() {
    for (undos, expected) in [
        ("5 4 3", "a=2@0"),
        ("5 4 3 2", ""),
        ("5 3-4", "a=2@0"),
        // A value from the middle of the revisions may be somebody's repair.
        ("5 4 3-4", "a=3@0"),
        ("5 2-5", "a=4@0"),
        ("5 4 7", "a=4@0"),
        ("5 3", "a=4@0"),
        ("4", ""),
    ] {
        let model = Model::default();
        for event in [put("a", "2", 0), put("a", "3", 0), put("a", "4", 0), delete("a")] {
            model.data().commit([event]);
        }

        for revisions in undos.split(' ') {
            let steps = plan(&model, revisions, false).await.expect("it is stored");
            assert_eq!(model.write(&writes(&steps)).await.1, Ok(()));
        }
        assert_eq!(model.contents(), expected, "{undos}");
    }
}

#[tokio::test]
async fn the_same_value_with_another_lease_or_of_another_key_is_a_later_change() {
    let model = Model::default();
    model.data().commit([put("a", "1", 1), put("b", "2", 0), put("c", "3", 0)]);
    model.data().commit([put("a", "1", 2), put("b", "3", 0), put("c", "2", 0)]);

    let steps = plan(&model, "2", false).await.expect("it is stored");
    assert_eq!(steps.iter().map(|it| it.kind).collect::<Vec<_>>(), [Kind::Keep; 3]);
}

#[tokio::test]
async fn a_second_undo_of_scattered_keys_does_only_what_an_interrupted_one_has_left() {
    let model = Model::default();
    model.data().commit(numbered("a/", 1000).map(|key| put(&key, "v", 0)));
    let before = model.contents();
    model.data().commit(numbered("a/", 1000).step_by(5).map(|key| delete(&key)));
    for (fails_at, left) in [(Some(5), 200), (None, 150), (None, 0)] {
        model.data().fails_at = fails_at;
        let steps = plan(&model, "3", false).await.expect("it is stored");
        assert_eq!(steps.iter().map(|it| it.kind).collect::<Vec<_>>(), vec![Kind::Create; left]);
        assert_eq!(model.write(&writes(&steps)).await.1.is_err(), fails_at.is_some());
    }
    assert_eq!(model.contents(), before);
}

#[tokio::test]
async fn a_preview_begins_with_the_newest_values_that_would_be_lost() {
    let model = Model::default();
    model.data().commit(["a", "b", "c", "d"].map(|key| put(key, "old", 0)));
    model.data().commit([delete("a"), put("b", "bad", 0), put("c", "bad", 0)]);
    model.data().commit([put("e", "new", 0)]);
    model.data().commit([put("d", "new", 0)]);
    let restore = Restore {
        keys: all(),
        preview_revision: 5,
        allows_permanent: false,
        includes_leased: false,
    };
    let steps = restore.plan(&model, model.list(&all(), 2, true)).next().await;
    let mut excerpt = Excerpt::new(2);
    for step in steps.expect("it is stored").expect("keys differ") {
        excerpt.add(&step, text(&step.key).to_owned());
    }
    assert_eq!(excerpt.lines(), ["d", "e", "b", "a"]);
    assert_eq!(excerpt.omitted(), 1);
}

#[tokio::test]
async fn a_state_inside_a_series_lacks_that_change() {
    let model = Model::default();
    model.data().commit([put("x", "", 0)]);
    numbered("a/", 12).for_each(|key| _ = model.data().commit([delete(&key)]));
    for (revision, begun_by, expected) in
        [(2, 2, None), (1, 2, Some(2)), (4, 4, Some(3)), (14, 14, None)]
    {
        let missing = missing_at(&model, &all(), revision, begun_by).await.expect("it is stored");
        assert_eq!(missing.map(|it| it.first_revision), expected, "{revision}");
    }
}
