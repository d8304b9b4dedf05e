//! UI state of `top`, and its key handling.

use std::collections::VecDeque;
use std::time::Duration;

use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use super::panel::{Order, Panel};
use super::sample::{Sample, Traffic};
use crate::args::Sort;

/// Number of samples kept for the graphs: one per column in a third of a very wide terminal.
const HISTORY_MAX: usize = 300;
const FILTER_LEN_MAX: usize = 64;
/// Data counts as stale after two update intervals plus this time without a sample.
const GRACE: Duration = Duration::from_secs(2);

/// Input mode, which determines how keys are handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Tables,
    /// The filter is being typed.
    Filter,
    Help,
    Quit,
}

/// Scroll position of a panel.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Scroll {
    /// Index of the first visible row; clamped when the panel is drawn.
    pub(super) first: usize,
    /// Number of rows that fitted at the last draw.
    pub(super) page: usize,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) sample: Sample,
    /// The total rates of recent samples, newest first, for the graphs.
    pub(super) history: VecDeque<Traffic>,
    /// The error of the last reading, if it failed.
    pub(super) error: Option<String>,
    /// The time since the host last gave a sample.
    pub(super) silence: Duration,
    pub(super) interval: Duration,
    pub(super) order: Order,
    pub(super) filter: String,
    pub(super) focus: Panel,
    pub(super) scrolls: [Scroll; Panel::ALL.len()],
    pub(super) mode: Mode,
    pub(super) is_zoomed: bool,
    pub(super) is_paused: bool,
}

impl State {
    pub(super) fn new(mut sample: Sample, order: Order, interval: Duration) -> Self {
        order.apply(&mut sample);
        Self {
            history: VecDeque::from([sample.total]),
            sample,
            error: None,
            silence: Duration::ZERO,
            interval,
            order,
            filter: String::new(),
            focus: Panel::Ports,
            scrolls: Default::default(),
            mode: Mode::Tables,
            is_zoomed: false,
            is_paused: false,
        }
    }

    pub(super) fn on_sample(&mut self, mut sample: Sample) {
        self.error = None;
        if self.is_paused {
            return;
        }
        self.order.apply(&mut sample);
        self.history.push_front(sample.total);
        self.history.truncate(HISTORY_MAX);
        self.sample = sample;
    }

    /// Whether the figures are old because the host does not answer.
    pub(super) fn is_stale(&self) -> bool {
        self.error.is_some() || self.silence > self.interval * 2 + GRACE
    }

    pub(super) fn on_key(&mut self, key: KeyEvent) {
        if key.modifiers.contains(KeyModifiers::CONTROL) {
            if key.code == KeyCode::Char('c') {
                self.mode = Mode::Quit;
            }
            return;
        }
        match self.mode {
            Mode::Tables => self.on_table_key(key.code),
            Mode::Filter => self.on_filter_key(key.code),
            Mode::Help => self.mode = Mode::Tables,
            Mode::Quit => {}
        }
    }

    fn on_table_key(&mut self, key: KeyCode) {
        let panels = Panel::ALL.len();
        let focus = self.focus as usize;
        let scroll = &mut self.scrolls[focus];
        match key {
            KeyCode::Char('q' | 'Q') => self.mode = Mode::Quit,
            KeyCode::Char('?' | 'h') | KeyCode::F(1) => self.mode = Mode::Help,
            KeyCode::Char('/') => self.mode = Mode::Filter,
            KeyCode::Char(' ') => self.is_paused = !self.is_paused,
            KeyCode::Char('z') | KeyCode::Enter => self.is_zoomed = !self.is_zoomed,
            KeyCode::Esc if self.filter.is_empty() => self.is_zoomed = false,
            KeyCode::Esc => self.filter.clear(),
            KeyCode::Char('s') => {
                self.sort(Order { key: next_key(self.order.key), reversed: false });
            }
            KeyCode::Char('r') => self.sort(Order { reversed: !self.order.reversed, ..self.order }),
            KeyCode::Tab | KeyCode::Right => self.focus = Panel::ALL[(focus + 1) % panels],
            KeyCode::BackTab | KeyCode::Left => {
                self.focus = Panel::ALL[(focus + panels - 1) % panels];
            }
            KeyCode::Char(digit @ '1'..='4') => {
                self.focus = Panel::ALL[digit as usize - '1' as usize];
            }
            KeyCode::Down | KeyCode::Char('j') => scroll.first = scroll.first.saturating_add(1),
            KeyCode::Up | KeyCode::Char('k') => scroll.first = scroll.first.saturating_sub(1),
            KeyCode::PageDown => scroll.first = scroll.first.saturating_add(scroll.page),
            KeyCode::PageUp => scroll.first = scroll.first.saturating_sub(scroll.page),
            KeyCode::Home | KeyCode::Char('g') => scroll.first = 0,
            KeyCode::End | KeyCode::Char('G') => scroll.first = usize::MAX,
            _ => {}
        }
    }

    fn on_filter_key(&mut self, key: KeyCode) {
        match key {
            KeyCode::Enter => self.mode = Mode::Tables,
            KeyCode::Esc => {
                self.filter.clear();
                self.mode = Mode::Tables;
            }
            KeyCode::Backspace => _ = self.filter.pop(),
            KeyCode::Char(c) if self.filter.len() < FILTER_LEN_MAX => self.filter.push(c),
            _ => {}
        }
        self.scrolls = Default::default();
    }

    fn sort(&mut self, order: Order) {
        self.order = order;
        order.apply(&mut self.sample);
        self.scrolls = Default::default();
    }
}

const fn next_key(key: Sort) -> Sort {
    match key {
        Sort::Bps => Sort::Pps,
        Sort::Pps => Sort::Drops,
        Sort::Drops => Sort::Name,
        Sort::Name => Sort::Bps,
    }
}
