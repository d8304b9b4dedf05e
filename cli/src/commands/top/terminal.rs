//! Event loop of `top`: enters raw mode, feeds keys and samples to the state, and restores the terminal.

use std::io;
use std::mem::ManuallyDrop;
use std::time::Duration;

use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event as Input, KeyEvent, KeyEventKind};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::{self, Sender};
use tokio::time::{Instant, sleep, timeout};

use super::sample::Sample;
use super::screen;
use super::source::Source;
use super::state::{Mode, State};
use crate::failure::Failure;
use crate::output::{Colour, Progress};

/// The longest time between two attempts to reach a host, and between two redraws.
const RETRY: Duration = Duration::from_secs(1);

#[derive(Debug)]
enum Event {
    Sample(Box<Sample>),
    ReadFailed(String),
    Key(KeyEvent),
    Resize,
    /// A termination signal arrived, or the terminal was closed.
    End,
}

/// The terminal in raw mode, on its alternate screen. ratatui's panic hook restores it too.
struct Screen(ManuallyDrop<DefaultTerminal>);

impl Screen {
    fn enter() -> io::Result<Self> {
        let terminal = ratatui::try_init().inspect_err(|_| _ = ratatui::try_restore())?;
        Ok(Self(ManuallyDrop::new(terminal)))
    }
}

impl Drop for Screen {
    /// Replaces ratatui's own `drop`, which panics if the terminal has hung up.
    fn drop(&mut self) {
        _ = self.0.show_cursor();
        _ = ratatui::try_restore();
    }
}

/// Runs the full-screen view until the user quits or a signal arrives.
pub(super) async fn run(source: Source, mut state: State, colour: Colour) -> Result<(), Failure> {
    let _no_spinners = Progress::silent();
    let (sender, mut events) = mpsc::channel(16);
    forward_signals(&sender).map_err(Failure::Runtime)?;
    let mut terminal = Screen::enter().map_err(Failure::Output)?;
    forward_keys(sender.clone()).map_err(Failure::Runtime)?;
    let interval = state.interval;
    let show = async {
        let mut sampled = Instant::now();
        while state.mode != Mode::Quit {
            state.silence = sampled.elapsed();
            if events.is_empty() {
                terminal.0.draw(|frame| screen::draw(frame, &mut state, colour))?;
            }
            match timeout(RETRY, events.recv()).await {
                Ok(Some(Event::Sample(sample))) => {
                    sampled = Instant::now();
                    state.on_sample(*sample);
                }
                Ok(Some(Event::ReadFailed(why))) => state.error = Some(why),
                Ok(Some(Event::Key(key))) => state.on_key(key),
                Ok(Some(Event::End) | None) => break,
                Ok(Some(Event::Resize)) | Err(_) => {}
            }
        }
        Ok(())
    };
    tokio::select! {
        shown = show => shown.map_err(Failure::Output),
        () = forward_samples(source, interval, sender) => Ok(()),
    }
}

async fn forward_samples(mut source: Source, interval: Duration, events: Sender<Event>) {
    let mut wait = interval;
    while !events.is_closed() {
        match source.next(wait).await {
            Ok(sample) => {
                _ = events.send(Event::Sample(Box::new(sample))).await;
                wait = interval;
            }
            Err(failure) => {
                let why = failure.to_string().lines().next().unwrap_or_default().to_owned();
                _ = events.send(Event::ReadFailed(why)).await;
                wait = interval.min(RETRY);
                sleep(wait).await;
            }
        }
    }
}

/// Reads key events on a separate thread, which runs until the program exits.
fn forward_keys(events: Sender<Event>) -> io::Result<()> {
    let forward = move || {
        while let Ok(input) = event::read() {
            match input {
                Input::Key(key) if key.kind != KeyEventKind::Release => {
                    _ = events.blocking_send(Event::Key(key));
                }
                Input::Resize(..) => _ = events.blocking_send(Event::Resize),
                _ => {}
            }
        }
        _ = events.blocking_send(Event::End);
    };
    std::thread::Builder::new().spawn(forward).map(drop)
}

/// Turns termination signals into `Event::End`, so that the terminal is not left in raw mode.
fn forward_signals(events: &Sender<Event>) -> io::Result<()> {
    let kinds = [
        SignalKind::terminate(),
        SignalKind::interrupt(),
        SignalKind::hangup(),
        SignalKind::quit(),
    ];
    for kind in kinds {
        let (mut signal, events) = (signal(kind)?, events.clone());
        tokio::spawn(async move {
            signal.recv().await;
            _ = events.send(Event::End).await;
        });
    }
    Ok(())
}
