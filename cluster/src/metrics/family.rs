//! A family of metrics: its description and the function that reads it, declared in one place.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use bridge_model::types::Name;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeLabel as _, EncodeLabelSet,
    EncodeMetric as _, LabelSetEncoder, MetricEncoder, NoLabelSet, prometheus_text,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A value that only increases. Its name ends in `_total`.
    Counter,
    /// A value that can increase and decrease.
    Gauge,
    /// Observations in buckets.
    Histogram,
}

impl From<Kind> for MetricType {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Counter => Self::Counter,
            Kind::Gauge => Self::Gauge,
            Kind::Histogram => Self::Histogram,
        }
    }
}

/// The user-facing description of a metric family.
#[derive(Clone, Copy, Debug)]
pub struct Description {
    /// The metric name, as used in queries.
    pub name: &'static str,
    pub kind: Kind,
    /// The label names, besides `host`.
    pub labels: &'static [&'static str],
    /// The help text.
    pub help: &'static str,
}

/// Writes the series of one family from a sample.
type Read<S> = fn(&S, &mut Series<'_>) -> fmt::Result;

/// A family whose series are read from a sample `S`.
#[derive(Debug)]
pub struct Family<S> {
    pub description: Description,
    read: Read<S>,
}

impl<S> Family<S> {
    /// A family of counters.
    pub const fn counter(
        name: &'static str,
        labels: &'static [&'static str],
        help: &'static str,
        read: Read<S>,
    ) -> Self {
        Self { description: Description { name, kind: Kind::Counter, labels, help }, read }
    }

    /// A family of gauges.
    pub const fn gauge(
        name: &'static str,
        labels: &'static [&'static str],
        help: &'static str,
        read: Read<S>,
    ) -> Self {
        Self { description: Description { name, kind: Kind::Gauge, labels, help }, read }
    }

    /// A family of histograms.
    pub const fn histogram(
        name: &'static str,
        labels: &'static [&'static str],
        help: &'static str,
        read: Read<S>,
    ) -> Self {
        Self { description: Description { name, kind: Kind::Histogram, labels, help }, read }
    }
}

/// Writes the series of one family. Each method takes the values of the family's labels, in order.
#[derive(Debug)]
pub struct Series<'e> {
    description: Description,
    encoder: MetricEncoder<'e>,
}

impl Series<'_> {
    /// Writes a counter or gauge value.
    pub fn put<N>(&mut self, values: &[&str], number: N) -> fmt::Result
    where
        N: EncodeCounterValue + EncodeGaugeValue + Copy,
    {
        let labels = Labels { names: self.description.labels, values };
        let mut series = self.encoder.encode_family(&labels)?;
        match self.description.kind {
            Kind::Counter => series.encode_counter::<NoLabelSet, N, f64>(&number, None),
            Kind::Gauge => series.encode_gauge(&number),
            Kind::Histogram => Err(fmt::Error),
        }
    }

    /// Writes a boolean as 1 or 0.
    pub fn flag(&mut self, values: &[&str], holds: bool) -> fmt::Result {
        self.put(values, u64::from(holds))
    }

    /// Writes a duration in seconds.
    pub fn seconds(&mut self, values: &[&str], time: Duration) -> fmt::Result {
        self.put(values, time.as_secs_f64())
    }

    /// Writes the buckets, sum and count of a histogram.
    pub fn histogram(&mut self, values: &[&str], histogram: &Histogram) -> fmt::Result {
        let labels = Labels { names: self.description.labels, values };
        histogram.encode(self.encoder.encode_family(&labels)?)
    }
}

struct Labels<'v> {
    names: &'static [&'static str],
    values: &'v [&'v str],
}

impl EncodeLabelSet for Labels<'_> {
    fn encode(&self, encoder: &mut LabelSetEncoder<'_>) -> fmt::Result {
        debug_assert_eq!(self.names.len(), self.values.len());
        let mut labels = self.names.iter().copied().zip(self.values.iter().copied());
        labels.try_for_each(|label| label.encode(encoder.encode_label()))
    }
}

/// A sample, and the families that read it.
#[derive(Debug)]
struct Sampled<S: 'static> {
    families: &'static [Family<S>],
    sample: S,
}

impl<S: fmt::Debug + Send + Sync + 'static> Collector for Sampled<S> {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for Family { description, read } in self.families {
            // The encoder appends `_total` to counter names itself.
            let name = description.name.trim_end_matches("_total");
            let family =
                encoder.encode_descriptor(name, description.help, None, description.kind.into())?;
            read(&self.sample, &mut Series { description: *description, encoder: family })?;
        }
        Ok(())
    }
}

/// The samples of one scrape.
#[derive(Debug)]
pub struct Scrape(Registry);

impl Scrape {
    /// Creates an empty scrape, in which every series gets the label `host`.
    pub fn new(host: &Name) -> Self {
        let label = (Cow::Borrowed("host"), Cow::Owned(host.to_string()));
        Self(Registry::with_labels([label].into_iter()))
    }

    /// Adds the series that `families` read from `sample`.
    pub fn add<S>(&mut self, families: &'static [Family<S>], sample: S)
    where
        S: fmt::Debug + Send + Sync + 'static,
    {
        self.0.register_collector(Box::new(Sampled { families, sample }));
    }

    /// Encodes all series in the Prometheus text format.
    pub fn text(&self) -> Result<String, fmt::Error> {
        let mut text = String::new();
        prometheus_text::encode(&mut text, &self.0)?;
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counter_suffix_appears_once_and_label_values_are_escaped() {
        const FAMILIES: &[Family<String>] = &[Family::<String>::counter(
            "sluice_things_total",
            &["thing"],
            "Things.",
            |thing, out| out.put(&[thing.as_str()], 7_u64),
        )];
        let mut scrape = Scrape::new(&"gw-a".parse().unwrap());

        scrape.add(FAMILIES, "a\"} 1\nup{b=\"\\".to_owned());

        let expected = [
            "# HELP sluice_things_total Things.",
            "# TYPE sluice_things_total counter",
            r#"sluice_things_total{host="gw-a",thing="a\"} 1\nup{b=\"\\"} 7"#,
        ];
        assert_eq!(scrape.text().unwrap().lines().collect::<Vec<_>>(), expected);
    }
}
