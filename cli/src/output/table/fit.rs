//! Decides which columns of a table leave its grid so that the rest fits the terminal. No cell is ever cut.

use super::{EMPTY, Table};
use crate::output::width::columns;

/// Blanks between columns.
const GAP: u8 = 3;
const NARROW_GAP: u8 = 2;

/// Where the cells of a column are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    Grid,
    /// On a line below each row.
    Below,
    /// Once below the table, because all rows have the same value.
    Shared,
    /// Only with `-o wide`.
    Hidden,
}

#[derive(Debug)]
pub(super) struct Layout {
    /// The position of each column.
    pub(super) positions: Vec<Position>,
    pub(super) gap: u8,
}

impl Layout {
    pub(super) fn new(table: &Table, limit: Option<usize>) -> Self {
        let mut positions = vec![Position::Grid; table.headings.len()];
        let Some(limit) = limit else { return Self { positions, gap: GAP } };
        let width = |(column, heading): (usize, &String)| {
            cells(table, column).map(columns).fold(columns(heading), usize::max)
        };
        let widths: Vec<usize> = table.headings.iter().enumerate().map(width).collect();
        let fits = |positions: &[Position], gap: u8| {
            let gap = usize::from(gap);
            let grid = widths.iter().zip(positions).filter(|(_, at)| **at == Position::Grid);
            grid.map(|(width, _)| width + gap).sum::<usize>() <= limit + gap
        };
        let mut moved = Vec::new();
        for (column, position) in candidates(table, &widths, limit) {
            if positions[column] == Position::Grid && !fits(&positions, NARROW_GAP) {
                positions[column] = position;
                moved.extend((position != Position::Hidden).then_some(column));
            }
        }
        // Moving a wide column may have made room for narrow ones that were moved before it.
        for column in moved.into_iter().rev() {
            let position = std::mem::replace(&mut positions[column], Position::Grid);
            if !fits(&positions, NARROW_GAP) {
                positions[column] = position;
            }
        }
        let gap = if fits(&positions, GAP) { GAP } else { NARROW_GAP };
        Self { positions, gap }
    }

    /// Selects from a row, or from the headings, the cells at `position`.
    pub(super) fn select<'a>(&self, cells: &'a [String], position: Position) -> Vec<&'a str> {
        let selected = cells.iter().zip(&self.positions).filter(|(_, at)| **at == position);
        selected.map(|(cell, _)| cell.as_str()).collect()
    }
}

fn cells(table: &Table, column: usize) -> impl Iterator<Item = &str> {
    table.rows.iter().filter_map(move |row| row.get(column)).map(String::as_str)
}

/// Lists the moves that narrow the grid, the least harmful first.
fn candidates(table: &Table, widths: &[usize], limit: usize) -> Vec<(usize, Position)> {
    let from_right = || (table.key_count..widths.len()).rev();
    let is_all = |column: usize, value: &str| cells(table, column).all(|cell| cell == value);
    let optional = table.optional.iter();
    let optional = optional.filter_map(|name| table.headings.iter().position(|one| one == name));
    let empty = from_right().filter(|column| is_all(*column, EMPTY));
    let uniform = from_right()
        .filter(|column| cells(table, *column).next().is_some_and(|first| is_all(*column, first)));
    let long = from_right().filter(|column| widths[*column] > limit / 3);
    let shared = if table.rows.len() > 1 { Position::Shared } else { Position::Below };
    optional
        .map(|column| (column, Position::Hidden))
        .chain(empty.chain(uniform).map(|column| (column, shared)))
        .chain(long.chain(from_right()).map(|column| (column, Position::Below)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(table: &Table, limit: usize) -> String {
        table.render(Some(limit), |_, line| line.to_owned(), |_| String::new())
    }

    fn trunks(conditions: [&str; 2]) -> Table {
        let mut table = Table::new(&["NAME", "TPID", "RX", "CONDITION"]).right(&[2]);
        table.row(["t1", "0x8100", "1204", conditions[0]].map(str::to_owned));
        table.row(["t2", "0x8100", "7", conditions[1]].map(str::to_owned));
        table
    }

    #[test]
    fn gaps_shrink_before_a_column_moves() {
        let table = trunks(["", "DOWN"]);

        assert_eq!(text(&table, 32), table.text());
        assert_eq!(
            text(&table, 29),
            "NAME  TPID      RX  CONDITION\nt1    0x8100  1204  -\nt2    0x8100     7  DOWN\n"
        );
    }

    #[test]
    fn value_of_all_rows_is_printed_once() {
        assert_eq!(
            text(&trunks(["", "DOWN"]), 28),
            "NAME     RX   CONDITION\nt1     1204   -\nt2        7   DOWN\n\
             in every row:  TPID: 0x8100\n"
        );
    }

    #[test]
    fn long_text_moves_below_its_row_and_other_columns_stay() {
        assert_eq!(
            text(&trunks(["", "LINK_DOWN: eth1 has no carrier"]), 28),
            "NAME   TPID       RX\nt1     0x8100   1204\nt2     0x8100      7\n    \
             CONDITION: LINK_DOWN: eth1 has no carrier\n"
        );
    }

    #[test]
    fn optional_column_is_left_out_first_and_named() {
        assert_eq!(
            text(&trunks(["", "DOWN"]).optional(&["RX"]), 28),
            "NAME   TPID     CONDITION\nt1     0x8100   -\nt2     0x8100   DOWN\n\
             -o wide adds RX\n"
        );
    }

    #[test]
    fn host_and_name_never_leave_the_grid() {
        let table = trunks(["", "DOWN"]);
        let mut all = table.with_leading_column("HOST");
        all.append("gw-a", &table);

        assert!(text(&all, 4).starts_with("HOST  NAME\ngw-a  t1\n    RX: 1204\n"));
    }
}
