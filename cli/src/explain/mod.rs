//! The catalogue of topics that `sluice explain` searches, and from which pages under `docs/reference` are generated.

mod codes;
mod fields;
mod glossary;
mod markdown;
mod site_errors;

use bridge_model::catalog::condition::Reason;
use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::nearest::nearest;
use proto::v1::ErrorReason;
use serde::Serialize;

pub(crate) use self::markdown::{conditions, drop_reasons, site_keys};
use crate::exit::Exit;

/// The category of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Category {
    /// A reason for dropping a frame.
    DropReason,
    /// The protocol of a consumed frame.
    ConsumedProtocol,
    /// An error reason of the API.
    Error,
    /// A condition that `status` reports.
    Condition,
    /// The code of a validation error in a site document.
    Mistake,
    /// An exit code of the CLI.
    ExitCode,
    /// A key in a site file.
    SiteField,
    /// A technical term that messages use.
    Term,
}

impl Category {
    /// Returns the category's name for text output.
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::DropReason => "drop reason",
            Self::ConsumedProtocol => "consumed protocol",
            Self::Error => "error of the API",
            Self::Condition => "condition in the status",
            Self::Mistake => "mistake in a site document",
            Self::ExitCode => "exit code",
            Self::SiteField => "field of the site file",
            Self::Term => "term",
        }
    }
}

/// One entry of `sluice explain`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Topic {
    pub(crate) name: String,
    pub(crate) sort: Category,
    /// For drop reasons: the pipeline stage that drops the frame.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stage: Option<&'static str>,
    /// The severity of a drop reason or condition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) severity: Option<&'static str>,
    /// For site file keys: the type of value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) holds: Option<&'static str>,
    /// For site file keys: the default value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) default: Option<&'static str>,
    pub(crate) meaning: &'static str,
    /// For conditions: the effect on traffic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) effect: Option<&'static str>,
    /// The recommended action.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) remedy: Option<&'static str>,
    /// For conditions: when they are raised and cleared, and further background.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) details: Option<&'static str>,
    /// For errors: the resulting exit code.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) exit_code: Option<u8>,
}

impl Topic {
    fn new(name: impl Into<String>, sort: Category, meaning: &'static str) -> Self {
        Self {
            name: name.into(),
            sort,
            stage: None,
            severity: None,
            holds: None,
            default: None,
            meaning,
            effect: None,
            remedy: None,
            details: None,
            exit_code: None,
        }
    }
}

/// Explains what a drop severity indicates about the network.
pub(crate) const fn severity_meaning(
    severity: bridge_model::catalog::reason::Severity,
) -> &'static str {
    use bridge_model::catalog::reason::Severity;

    match severity {
        Severity::Expected => "normal operation: a bridge has to drop such frames",
        Severity::Config => "something is misconfigured, here or on the neighbour",
        Severity::Capacity => "a limit was reached",
        Severity::Attack => "the sender is broken or hostile",
        Severity::Bug => "it should not happen: report it",
    }
}

fn of_drop(reason: DropReason) -> Topic {
    Topic {
        stage: Some(reason.stage().name()),
        severity: Some(reason.severity().name()),
        remedy: Some(reason.remedy()),
        ..Topic::new(reason.name(), Category::DropReason, reason.meaning())
    }
}

fn of_punt(reason: PuntReason) -> Topic {
    Topic::new(reason.name(), Category::ConsumedProtocol, codes::consumed(reason))
}

fn of_error(reason: ErrorReason) -> Option<Topic> {
    let (meaning, remedy) = codes::error(reason)?;
    let status = tonic::Status::from(proto::failure::Failure::new(reason, ""));
    Some(Topic {
        remedy: Some(remedy),
        exit_code: Some(crate::failure::of_status(&status).code()),
        ..Topic::new(reason.word(), Category::Error, meaning)
    })
}

fn of_condition(reason: Reason) -> Topic {
    Topic {
        severity: Some(reason.severity().name()),
        effect: Some(reason.effect()),
        remedy: Some(reason.remedy()),
        details: reason.details(),
        ..Topic::new(reason.word(), Category::Condition, reason.meaning())
    }
}

fn of_exit(exit: Exit) -> Topic {
    Topic {
        remedy: Some(exit.action()),
        ..Topic::new(exit.code().to_string(), Category::ExitCode, exit.meaning())
    }
}

/// Every topic: drop reasons, protocols, errors, conditions, mistakes, exit codes, fields, terms.
pub(crate) fn topics() -> Vec<Topic> {
    let errors = ErrorReason::all();
    DropReason::ALL
        .iter()
        .map(|&reason| of_drop(reason))
        .chain(PuntReason::ALL.iter().map(|&reason| of_punt(reason)))
        .chain(errors.filter_map(of_error))
        .chain(Reason::ALL.iter().map(|&reason| of_condition(reason)))
        .chain(site_errors::topics())
        .chain(Exit::ALL.iter().map(|&exit| of_exit(exit)))
        .chain(fields::topics())
        .chain(glossary::topics())
        .collect()
}

/// Returns the topics that `name` may mean, usually one. A key such as `admin` belongs to several kinds of objects, and
/// a few words are both a condition and an error. On failure, returns the most similar name, if any.
pub(crate) fn find(name: &str) -> Result<Vec<Topic>, Option<String>> {
    let topics = topics();
    let is_exact = |topic: &&Topic| topic.sort != Category::Term && topic.name == name;
    let exact: Vec<Topic> = topics.iter().filter(is_exact).cloned().collect();
    if !exact.is_empty() {
        return Ok(exact);
    }
    let is_key = |topic: &Topic| {
        topic.sort == Category::SiteField
            && topic.name.rsplit('.').next().is_some_and(|key| key.eq_ignore_ascii_case(name))
    };
    // Match the last part of a key path only if `name` is not itself a code or a full key path. A glossary term such as
    // `vtep` therefore also finds the key `hosts.vtep`.
    let with_keys =
        !topics.iter().any(|topic| topic.sort != Category::Term && matches(topic, name));
    let is_meant = |topic: &&Topic| matches(topic, name) || with_keys && is_key(topic);
    let alike: Vec<Topic> = topics.iter().filter(is_meant).cloned().collect();
    if alike.is_empty() {
        let names = topics.iter().map(|topic| topic.name.as_str());
        return Err(nearest(name, names).map(str::to_owned));
    }
    Ok(alike)
}

fn matches(topic: &Topic, name: &str) -> bool {
    if topic.name.eq_ignore_ascii_case(name) {
        return true;
    }
    match topic.sort {
        // Accept hyphens for underscores, as in `vlan-unknown`.
        Category::DropReason
        | Category::ConsumedProtocol
        | Category::Error
        | Category::Condition
        | Category::Mistake => topic.name.eq_ignore_ascii_case(&name.replace('-', "_")),
        Category::ExitCode => {
            let digits = ["exit-", "exit_", "exit "].iter().find_map(|p| name.strip_prefix(p));
            let by_name = Exit::ALL.iter().find(|exit| exit.code().to_string() == topic.name);
            digits == Some(&topic.name) || by_name.is_some_and(|exit| exit.name() == name)
        }
        Category::Term => glossary::is_named(&topic.name, name),
        Category::SiteField => false,
    }
}

#[cfg(test)]
mod tests;
