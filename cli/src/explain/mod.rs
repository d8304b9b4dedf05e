//! Everything the product can say, explained: one catalogue of topics that `sluice explain` searches
//! and that the pages under `docs/reference` are printed from.

mod codes;
mod fields;
mod glossary;
mod markdown;
mod mistakes;
mod terms;

use bridge_model::catalog::condition::Reason;
use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::nearest::nearest;
use proto::v1::ErrorReason;
use serde::Serialize;

pub(crate) use self::markdown::{conditions, drop_reasons, site_keys};
use crate::exit::Exit;

/// What sort of word a topic explains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Sort {
    /// Why a frame was dropped.
    DropReason,
    /// Which protocol a consumed frame belonged to.
    ConsumedProtocol,
    /// A reason in an error of the API.
    Error,
    /// Something that `status` reports.
    Condition,
    /// The code of a mistake in a site document.
    Mistake,
    /// A number that a command ends with.
    ExitCode,
    /// A key in a site file.
    SiteField,
    /// A technical term that messages use.
    Term,
}

impl Sort {
    /// As people read it.
    pub(crate) const fn words(self) -> &'static str {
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

/// One word and what there is to know about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Topic {
    /// The word.
    pub(crate) name: String,
    /// What sort of word it is.
    pub(crate) sort: Sort,
    /// Drop reasons: where in the pipeline the frame ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stage: Option<&'static str>,
    /// Drop reasons: what it says about the network. Conditions: how bad it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) severity: Option<&'static str>,
    /// Fields: what they hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) holds: Option<&'static str>,
    /// Fields: what leaving them out means.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) default: Option<&'static str>,
    /// What it means.
    pub(crate) meaning: &'static str,
    /// Conditions: what it means for traffic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) effect: Option<&'static str>,
    /// What to do about it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) remedy: Option<&'static str>,
    /// Conditions: when it is raised and cleared, and further background.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) details: Option<&'static str>,
    /// Errors: the exit code of a command that meets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) exit_code: Option<u8>,
}

impl Topic {
    fn new(name: impl Into<String>, sort: Sort, meaning: &'static str) -> Self {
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

/// What `severity` says about the network.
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
        ..Topic::new(reason.name(), Sort::DropReason, reason.meaning())
    }
}

fn of_punt(reason: PuntReason) -> Topic {
    Topic::new(reason.name(), Sort::ConsumedProtocol, codes::consumed(reason))
}

fn of_error(reason: ErrorReason) -> Option<Topic> {
    let (meaning, remedy) = codes::error(reason)?;
    let status = tonic::Status::from(proto::failure::Failure::new(reason, ""));
    Some(Topic {
        remedy: Some(remedy),
        exit_code: Some(crate::failure::of_status(&status).code()),
        ..Topic::new(reason.word(), Sort::Error, meaning)
    })
}

fn of_condition(reason: Reason) -> Topic {
    Topic {
        severity: Some(reason.severity().name()),
        effect: Some(reason.effect()),
        remedy: Some(reason.remedy()),
        details: reason.details(),
        ..Topic::new(reason.word(), Sort::Condition, reason.meaning())
    }
}

fn of_exit(exit: Exit) -> Topic {
    Topic {
        remedy: Some(exit.action()),
        ..Topic::new(exit.code().to_string(), Sort::ExitCode, exit.meaning())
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
        .chain(mistakes::topics())
        .chain(Exit::ALL.iter().map(|&exit| of_exit(exit)))
        .chain(fields::topics())
        .chain(terms::topics())
        .collect()
}

/// The topics that `name` may mean: usually one. A field such as `admin` belongs to several kinds of
/// objects, and a few words are both a condition and an error. The error is the nearest name, if
/// there is one.
pub(crate) fn find(name: &str) -> Result<Vec<Topic>, Option<String>> {
    let topics = topics();
    let is_exact = |topic: &&Topic| topic.sort != Sort::Term && topic.name == name;
    let exact: Vec<Topic> = topics.iter().filter(is_exact).cloned().collect();
    if !exact.is_empty() {
        return Ok(exact);
    }
    let is_key = |topic: &Topic| {
        topic.sort == Sort::SiteField
            && topic.name.rsplit('.').next().is_some_and(|key| key.eq_ignore_ascii_case(name))
    };
    // A bare key counts unless the name is a code or a whole path. A term such as `vtep` is both.
    let with_keys = !topics.iter().any(|topic| topic.sort != Sort::Term && matches(topic, name));
    let is_meant = |topic: &&Topic| matches(topic, name) || with_keys && is_key(topic);
    let alike: Vec<Topic> = topics.iter().filter(is_meant).cloned().collect();
    if alike.is_empty() {
        return glossary::find(name).map(|term| vec![term]).ok_or_else(|| {
            nearest(name, topics.iter().map(|topic| topic.name.as_str())).map(str::to_owned)
        });
    }
    Ok(alike)
}

fn matches(topic: &Topic, name: &str) -> bool {
    if topic.name.eq_ignore_ascii_case(name) {
        return true;
    }
    match topic.sort {
        // `vlan-unknown` is how an option would be spelt.
        Sort::DropReason
        | Sort::ConsumedProtocol
        | Sort::Error
        | Sort::Condition
        | Sort::Mistake => topic.name.eq_ignore_ascii_case(&name.replace('-', "_")),
        Sort::ExitCode => {
            let digits = ["exit-", "exit_", "exit "].iter().find_map(|p| name.strip_prefix(p));
            let by_name = Exit::ALL.iter().find(|exit| exit.code().to_string() == topic.name);
            digits == Some(&topic.name) || by_name.is_some_and(|exit| exit.name() == name)
        }
        Sort::Term => terms::is_named(&topic.name, name),
        Sort::SiteField => false,
    }
}

#[cfg(test)]
mod tests;
