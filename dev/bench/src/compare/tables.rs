//! The results as Markdown tables.

use super::scenarios::{Figure, Server, Target};
use super::{Measured, Results};
use crate::report::units;

const COLUMNS: [Figure; 6] = [
    Figure::Rate,
    Figure::P50,
    Figure::Cpu,
    Figure::SystemCalls,
    Figure::ContextSwitches,
    Figure::Allocations,
];

const OVERVIEW_COLUMNS: [Figure; 3] = [Figure::Rate, Figure::P50, Figure::Cpu];

const OVERVIEW_LOADS: [&str; 6] = [
    "Kubernetes, 1,000 writes/s",
    "Kubernetes, 200 writes/s",
    "Kubernetes, highest rate",
    "put, one client",
    "put",
    "get",
];

/// The servers that get a row of their own below a load.
const OTHERS: [Server; 2] = [Server::Rocks, Server::Bare];

const SLOW_SYNC_COLUMNS: [Figure; 3] = [Figure::P50, Figure::Syncs, Figure::Cpu];

/// A result and its target.
struct Judged {
    text: String,
    /// What was not measured is neither.
    is_met: Option<bool>,
}

impl Results {
    /// The part of the main table that `performance.md` shows.
    pub(crate) fn overview(&self) -> String {
        self.table(OVERVIEW_COLUMNS, &[], |ours| OVERVIEW_LOADS.contains(&ours.case.name))
    }

    /// The main table.
    pub(crate) fn figures(&self) -> String {
        self.table(COLUMNS, &OTHERS, |ours| ours.figure(Figure::Syncs).is_none())
    }

    /// The table of the loads with slow syncs.
    pub(crate) fn slow_syncs(&self) -> String {
        self.table(SLOW_SYNC_COLUMNS, &OTHERS, |ours| ours.figure(Figure::Syncs).is_some())
    }

    /// The figures of MetaStore, with those of etcd in parentheses.
    fn table<const N: usize>(
        &self,
        columns: [Figure; N],
        others: &[Server],
        is_shown: fn(&&Measured) -> bool,
    ) -> String {
        if !self.ours().any(|ours| is_shown(&ours)) {
            return String::new();
        }
        let names = columns.map(Figure::name);
        let mut table = format!("| load | {} |\n|{}\n", names.join(" | "), "---|".repeat(N + 1));
        for ours in self.ours().filter(is_shown) {
            let cell = |figure: Figure| match self
                .of(ours.case, Server::Etcd)
                .and_then(|it| it.figure(figure))
            {
                Some(etcd) => {
                    format!("{} ({})", figure.text(ours.figure(figure)), figure.text(Some(etcd)))
                }
                None => figure.text(ours.figure(figure)),
            };
            table += &format!("| {} | {} |\n", ours.case.name, columns.map(cell).join(" | "));
            for other in others.iter().filter_map(|it| self.of(ours.case, *it)) {
                let cells = columns.map(|figure| figure.text(other.figure(figure)));
                table += &format!("| … {} | {} |\n", other.server.name(), cells.join(" | "));
            }
        }
        table
    }

    /// The results that have no column in [`figures`](Self::figures): disk writes and memory.
    pub(crate) fn resources(&self) -> String {
        let mut table = "| what | ratio to etcd |\n|---|---|\n".to_owned();
        for ours in self.ours() {
            let figures = ours.case.targets.iter().map(|(figure, _)| *figure);
            for figure in figures.filter(|figure| !COLUMNS.contains(figure)) {
                let ratio = units::ratio(self.ratio(ours, figure).unwrap_or(f64::NAN));
                let (load, name) = (ours.case.name, figure.name());
                table += &format!("| {load}: {name} | {ratio} |\n");
            }
        }
        table
    }

    /// The results that have targets, and how many miss them.
    pub(crate) fn targets(&self) -> (String, usize) {
        let mut rows: Vec<(String, Vec<Judged>)> = Vec::new();
        for ours in self.ours().filter(|ours| !ours.case.targets.is_empty()) {
            let judged = ours.case.targets.iter().map(|&(figure, target)| {
                let value = match target {
                    Target::AtMost(_) => ours.figure(figure),
                    Target::RatioMax(_) | Target::RatioMin(_) => self.ratio(ours, figure),
                };
                judge(figure.name(), value, target)
            });
            rows.push((ours.case.name.to_owned(), judged.collect()));
        }
        let mut table =
            "| load | result (target); × is the ratio to etcd |\n|---|---|\n".to_owned();
        for (name, judged) in &rows {
            let texts: Vec<&str> = judged.iter().map(|judged| judged.text.as_str()).collect();
            table += &format!("| {name} | {} |\n", texts.join(", "));
        }
        let all = rows.iter().flat_map(|(_, judged)| judged);
        (table, all.filter(|judged| judged.is_met == Some(false)).count())
    }
}

fn judge(name: &str, value: Option<f64>, target: Target) -> Judged {
    let ratio = || value.map_or_else(|| number(None), |ratio| format!("{ratio:.2}×"));
    let (shown, wanted, is_met) = match target {
        Target::AtMost(most) => (number(value), format!("≤{most}"), value.map(|it| it <= most)),
        Target::RatioMax(most) => (ratio(), format!("≤{most}"), value.map(|it| it <= most)),
        Target::RatioMin(least) => (ratio(), format!("≥{least}"), value.map(|it| it >= least)),
    };
    // Rounded, a narrow miss would look like the target itself.
    let shown = match (value, target) {
        (Some(value), Target::AtMost(most))
            if is_met == Some(false) && shown == number(Some(most)) =>
        {
            format!("{value:.2}")
        }
        (Some(value), Target::RatioMax(limit) | Target::RatioMin(limit))
            if is_met == Some(false) && shown == format!("{limit:.2}×") =>
        {
            format!("{value:.4}×")
        }
        _ => shown,
    };
    let bold = if is_met == Some(false) { "**" } else { "" };
    Judged { text: format!("{name} {bold}{shown}{bold} ({wanted})"), is_met }
}

/// Two digits at least, and commas between thousands. A dash means that it was not measured.
fn number(value: Option<f64>) -> String {
    match value {
        None => "–".to_owned(),
        Some(value) if value < 0.995 => format!("{value:.2}"),
        Some(value) if value < 9.95 => format!("{value:.1}"),
        Some(value) => units::with_commas(&format!("{value:.0}")),
    }
}

impl Figure {
    fn name(self) -> &'static str {
        match self {
            Figure::Rate => "rate",
            Figure::P50 => "p50",
            Figure::Cpu => "CPU",
            Figure::SystemCalls => "system calls",
            Figure::ContextSwitches => "context switches",
            Figure::Allocations => "allocations",
            Figure::Syncs => "syncs",
            Figure::DiskBytes => "bytes to disk",
            Figure::Memory => "memory",
        }
    }

    fn text(self, value: Option<f64>) -> String {
        let Some(value) = value else { return number(None) };
        match self {
            Figure::Rate => units::rate(value),
            Figure::P50 | Figure::Cpu => units::time(value / 1e6),
            _ => units::with_unit(value, ""),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_two_digits_and_commas() {
        let texts = [0.031, 0.999, 4.26, 9.96, 999.4, 1000.0, 1_234_567.0].map(Some).map(number);
        assert_eq!(texts, ["0.03", "1.0", "4.3", "10", "999", "1,000", "1,234,567"]);
    }

    #[test]
    fn a_miss_is_bold_and_what_was_not_measured_is_no_success() {
        let judged = |value, target| {
            let Judged { text, is_met } = judge("CPU", value, target);
            (text, is_met)
        };
        let (most, least) = (Target::RatioMax(0.4), Target::RatioMin(3.0));
        assert_eq!(judged(Some(0.4), most), ("CPU 0.40× (≤0.4)".to_owned(), Some(true)));
        assert_eq!(judged(Some(2.9), least), ("CPU **2.90×** (≥3)".to_owned(), Some(false)));
        assert_eq!(judged(Some(0.401), most).0, "CPU **0.4010×** (≤0.4)");
        assert_eq!(judged(None, Target::AtMost(30.0)), ("CPU – (≤30)".to_owned(), None));
    }
}
