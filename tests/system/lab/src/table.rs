//! Figures: medians, and columns that line up.

use std::fmt::Display;

use anyhow::{Result, ensure};

/// The median; of an even number of values the mean of the middle two. NaN of none.
pub fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    match sorted.len() {
        0 => f64::NAN,
        n if n % 2 == 1 => sorted[n / 2],
        n => (sorted[n / 2 - 1] + sorted[n / 2]) / 2.0,
    }
}

/// The least and the greatest value.
pub fn range(values: &[f64]) -> (f64, f64) {
    values
        .iter()
        .fold((f64::INFINITY, f64::NEG_INFINITY), |(low, high), value| (low.min(*value), high.max(*value)))
}

/// This share of sorted values is not greater.
pub fn percentile(sorted: &[f64], share: f64) -> f64 {
    let last = sorted.len().wrapping_sub(1);
    sorted
        .get(((sorted.len() as f64 * share).ceil() as usize).saturating_sub(1).min(last))
        .copied()
        .unwrap_or(f64::NAN)
}

pub fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// The median of each figure over several runs.
pub fn medians<const N: usize>(runs: &[[f64; N]]) -> [f64; N] {
    std::array::from_fn(|at| median(&runs.iter().map(|run| run[at]).collect::<Vec<_>>()))
}

/// A number with so many decimals, or a dash where there is none.
pub fn number(value: impl Into<Option<f64>>, digits: usize) -> String {
    let value = value.into().filter(|value| value.is_finite());
    value.map_or_else(|| "-".to_owned(), |value| format!("{value:.digits$}"))
}

/// Rows of words under a heading. The first column is aligned left, the others right.
pub struct Table(Vec<Vec<String>>);

/// A table that gets its heading from [`Table::add`].
impl Default for Table {
    fn default() -> Self {
        Table::new(&[])
    }
}

impl Table {
    pub fn new(heading: &[&str]) -> Self {
        Table(vec![heading.iter().map(|word| (*word).to_owned()).collect()])
    }

    pub fn row(&mut self, cells: &[String]) {
        self.0.push(cells.to_vec());
    }

    /// Adds a row whose cells come with the names of their columns.
    pub fn add(&mut self, cells: &[(&str, &dyn Display)]) {
        self.0[0] = cells.iter().map(|(name, _)| (*name).to_owned()).collect();
        self.0.push(cells.iter().map(|(_, cell)| cell.to_string()).collect());
    }

    /// Adds a row with the median, the least and the greatest value of each series.
    pub fn spread(&mut self, name: &str, digits: usize, series: &[&[f64]]) {
        let figures = series.iter().flat_map(|values| [median(values), range(values).0, range(values).1]);
        self.0
            .push([name.to_owned()].into_iter().chain(figures.map(|value| number(value, digits))).collect());
    }

    pub fn markdown(&self) -> String {
        let mut lines: Vec<String> = self.0.iter().map(|row| format!("| {} |\n", row.join(" | "))).collect();
        lines.insert(1, format!("|{}\n", "---|".repeat(self.0[0].len())));
        lines.concat()
    }

    pub fn print(&self) {
        print!("{}", self.render());
    }

    fn render(&self) -> String {
        let aligned = |(column, cell): (usize, &String)| {
            let cells = self.0.iter().filter_map(|row| row.get(column));
            let width = cells.map(|cell| cell.chars().count()).max().unwrap_or(0);
            if column == 0 { format!("{cell:<width$}") } else { format!("  {cell:>width$}") }
        };
        let lines = self.0.iter().map(|row| row.iter().enumerate().map(aligned).collect::<String>());
        lines.map(|line| format!("{}\n", line.trim_end())).collect()
    }
}

/// Prints whether an aim was reached. A missed aim never fails a run.
pub fn aim(what: &str, measured: f64, unit: &str, limit: Limit) {
    let (reached, sign, bound) = match limit {
        Limit::AtLeast(bound) => (measured >= bound, ">=", bound),
        Limit::AtMost(bound) => (measured <= bound, "<=", bound),
    };
    let verdict = if reached { "reached" } else { "not reached" };
    println!("  {verdict:<11}  {what}: {measured:.2}{unit}, aim {sign} {bound}{unit}");
}

/// As [`aim`], but fails past `hard`, which is a ceiling or a floor as the aim is, and a named constant with its reason.
pub fn bounded(what: &str, measured: f64, unit: &str, limit: Limit, hard: f64) -> Result<()> {
    let is_within = match limit {
        Limit::AtLeast(_) => measured >= hard,
        Limit::AtMost(_) => measured <= hard,
    };
    aim(what, measured, unit, limit);
    ensure!(is_within, "{what}: {measured:.2}{unit} is past the hard limit of {hard}{unit}");
    Ok(())
}

pub enum Limit {
    AtLeast(f64),
    AtMost(f64),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_does_not_depend_on_order() {
        assert_eq!(median(&[9.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), 2.5);
        assert!(median(&[]).is_nan());
    }

    #[test]
    fn only_a_figure_past_the_hard_limit_fails() {
        let passes = |measured, limit, hard| bounded("a figure", measured, "", limit, hard).is_ok();
        assert!(passes(20.1, Limit::AtMost(20.0), 40.0) && passes(0.7, Limit::AtLeast(0.8), 0.4));
        assert!(!passes(41.0, Limit::AtMost(20.0), 40.0) && !passes(0.3, Limit::AtLeast(0.8), 0.4));
        assert!(!passes(f64::NAN, Limit::AtMost(20.0), 40.0));
    }

    #[test]
    fn columns_line_up() {
        let mut table = Table::new(&["what", "n"]);
        table.row(&["a".to_owned(), "100".to_owned()]);
        assert_eq!(table.render(), "what    n\na     100\n");
    }

    #[test]
    fn percentiles_are_values_that_were_measured() {
        let values = [1.0, 2.0, 3.0, 4.0];
        assert_eq!([0.5, 0.95, 1.0].map(|share| percentile(&values, share)), [2.0, 4.0, 4.0]);
        assert!(percentile(&[], 0.5).is_nan());
    }
}
