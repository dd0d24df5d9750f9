//! The values of all servers as lines of the table.

use anyhow::Result;

use crate::report::{Report, Row, units};
use crate::servers::Subject;

pub(crate) struct Comparison<'a> {
    pub(crate) reference: Option<&'a Subject>,
    pub(crate) servers: &'a [Subject],
    pub(crate) report: Report<'a>,
}

/// The value of one server.
pub(crate) struct Measured {
    /// Lower is better if there is a limit. NaN, if it could not be measured, exceeds every limit.
    pub(crate) value: f64,
    /// The text in the table.
    pub(crate) text: String,
    /// The text in the manual, if the manual has this row.
    pub(crate) shown: Option<String>,
}

/// The limit for all servers but the reference.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Limit {
    None,
    /// The maximum ratio to the reference for each engine.
    OfReference {
        memory: Option<f64>,
        rocksdb: Option<f64>,
    },
    /// The maximum value, which is a ratio to another value of the same server.
    Itself(f64),
    /// The maximum value. It gets no ratio, because that of the reference may be 0.
    AtMost(f64),
}

impl<'a> Comparison<'a> {
    /// All servers, the reference first.
    pub(crate) fn subjects(&self) -> impl Iterator<Item = &'a Subject> + use<'a> {
        self.reference.into_iter().chain(self.servers)
    }

    /// Adds a line for each server, in the order of [`subjects`](Self::subjects).
    pub(crate) fn add(&mut self, what: &str, limit: Limit, measured: &[Measured]) -> Result<()> {
        let reference = self.reference.map(|_| measured[0].value);
        assert_eq!(measured.len(), self.subjects().count(), "{what}: a server is missing");
        for (i, (subject, measured)) in self.subjects().zip(measured).enumerate() {
            let is_reference = i == 0 && reference.is_some();
            let compares = !is_reference && !matches!(limit, Limit::Itself(_) | Limit::AtMost(_));
            let compared = reference.filter(|_| compares).map(|of| measured.value / of);
            let cells = vec![
                what.to_owned(),
                subject.name.clone(),
                measured.text.clone(),
                compared.map_or_else(String::new, |ratio| format!("{ratio:.3}×")),
            ];
            let mut row = Row::of(cells);
            if let Some(shown) = &measured.shown {
                row = row.shown_in(what, &subject.name, units::compared(shown, compared));
            }
            let is_rocksdb = subject.program.is_rocksdb();
            let row = match (limit, compared) {
                (Limit::Itself(most), _) if !is_reference => {
                    row.limited(measured.value, most, &format!("≤ {most}× itself"))
                }
                (Limit::AtMost(most), _) if !is_reference => {
                    row.limited(measured.value, most, &format!("≤ {most}"))
                }
                (Limit::OfReference { memory, rocksdb }, Some(ratio)) => {
                    match if is_rocksdb { rocksdb } else { memory } {
                        Some(most) => row.limited(ratio, most, &format!("≤ {most}× the other's")),
                        None => row,
                    }
                }
                _ => row,
            };
            self.report.add(&row)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Table;

    fn table(reference: Option<&Subject>, limit: Limit, values: &[f64]) -> (String, usize) {
        let servers = ["m=bin/a", "r=bin/a --engine=rocksdb"].map(|text| text.parse());
        let servers = servers.map(|subject: Result<Subject>| subject.expect("a server"));
        let (mut table, mut shown) = (Vec::new(), Table::default());
        let report = Report::with_columns(&mut table, &mut shown, &["a"]).expect("memory");
        let mut comparison = Comparison { reference, servers: &servers, report };
        let measured: Vec<Measured> = values
            .iter()
            .map(|&value| Measured { value, text: format!("{value} s"), shown: None })
            .collect();
        comparison.add("x", limit, &measured).expect("memory");
        let missed = comparison.report.missed();
        (String::from_utf8(table).expect("text"), missed)
    }

    #[test]
    fn each_engine_has_its_own_limit_and_the_reference_has_none() {
        let etcd: Subject = "etcd=etcd".parse().expect("a server");
        let limit = Limit::OfReference { memory: Some(0.6), rocksdb: None };
        let (text, missed) = table(Some(&etcd), limit, &[10.0, 7.0, 7.0]);
        assert_eq!(missed, 1, "{text}");
        let lines = [
            "| x | etcd | 10 s |  |  |  |",
            "| x | m | 7 s | 0.700× | ≤ 0.6× the other's | **no** |",
            "| x | r | 7 s | 0.700× |  |  |",
        ];
        assert!(text.ends_with(&format!("{}\n", lines.join("\n"))), "{text}");
    }

    #[test]
    fn a_limit_of_the_value_itself_needs_no_reference() {
        let (text, missed) = table(None, Limit::Itself(1.5), &[1.5, 1.6]);
        assert_eq!(missed, 1, "{text}");
        let limit = Limit::OfReference { memory: Some(1.0), rocksdb: Some(1.0) };
        let (text, missed) = table(None, limit, &[9.0, 9.0]);
        assert_eq!(missed, 0, "{text}");
    }

    #[test]
    fn a_value_that_was_not_measured_exceeds_the_limit() {
        let (text, missed) = table(None, Limit::Itself(1.5), &[f64::NAN, 1.0]);
        assert_eq!(missed, 1, "{text}");
    }
}
