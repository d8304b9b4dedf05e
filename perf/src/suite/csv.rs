//! The figures as a table for spreadsheets (RFC 4180).

use std::fmt::Write as _;

use super::figure::RunResult;

const HEAD: &str =
    "row,series,at,unit,median,min,max,samples,target,reached,beside,beside_median,note";

/// Formats the results as CSV, with one line per measured figure.
pub fn table(result: &RunResult) -> String {
    let mut text = format!("{HEAD}\r\n");
    for (row, figure) in result.figures() {
        let summary = &figure.summary;
        let number =
            |number: Option<f64>| number.map_or(String::new(), |number| number.to_string());
        let fields = [
            row.id.clone(),
            figure.series.clone(),
            figure.at.clone(),
            figure.unit.name().to_owned(),
            summary.median.to_string(),
            summary.min.to_string(),
            summary.max.to_string(),
            summary.samples.len().to_string(),
            number(figure.target),
            figure.is_reached().map_or("", |reached| if reached { "yes" } else { "no" }).to_owned(),
            figure.beside.as_ref().map_or(String::new(), |beside| beside.name.clone()),
            number(figure.beside.as_ref().map(|beside| beside.summary.median)),
            figure.note.clone().unwrap_or_default(),
        ];
        let _ = write!(text, "{}\r\n", fields.map(|field| quoted(&field)).join(","));
    }
    text
}

/// Quotes a field that contains a comma, a quote or a line break.
fn quoted(field: &str) -> String {
    if field.contains([',', '"', '\n', '\r']) {
        format!("\"{}\"", field.replace('"', "\"\""))
    } else {
        field.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::quoted;

    #[test]
    fn csv_fields_with_commas_or_quotes_are_quoted() {
        assert_eq!(quoted("a"), "a");
        assert_eq!(quoted("a, b"), "\"a, b\"");
        assert_eq!(quoted("a \"b\""), "\"a \"\"b\"\"\"");
    }
}
