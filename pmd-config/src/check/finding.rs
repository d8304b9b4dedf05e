//! Results of host checks, with their fixes.

use std::fmt;

use serde::Serialize;

/// Severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Severity {
    /// No problem.
    #[serde(rename = "ok")]
    Ok,
    /// Works, but not optimally.
    #[serde(rename = "warn")]
    Warn,
    /// Does not work: the daemon refuses to start.
    #[serde(rename = "FAIL")]
    Fail,
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Ok => "ok",
            Self::Warn => "warn",
            Self::Fail => "FAIL",
        })
    }
}

/// The result of one check. Displayed on one line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub severity: Severity,
    /// The checked item, such as `CPU`, `memory` or `interface eth1`.
    pub subject: String,
    /// Description of the result.
    pub text: String,
    /// The command or edit that fixes the problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { severity, subject, text, fix } = self;
        write!(f, " {severity:<5} {subject:<16} {text}")?;
        match fix {
            Some(fix) => write!(f, "   fix: {fix}"),
            None => Ok(()),
        }
    }
}

/// Collects findings.
#[derive(Debug, Default)]
pub(crate) struct Findings(Vec<Finding>);

impl Findings {
    pub(crate) fn ok(&mut self, subject: impl Into<String>, text: impl Into<String>) {
        self.push(Severity::Ok, subject, text, None);
    }

    pub(crate) fn warn(
        &mut self,
        subject: impl Into<String>,
        text: impl Into<String>,
        fix: impl Into<String>,
    ) {
        self.push(Severity::Warn, subject, text, Some(fix.into()));
    }

    pub(crate) fn fail(
        &mut self,
        subject: impl Into<String>,
        text: impl Into<String>,
        fix: impl Into<String>,
    ) {
        self.push(Severity::Fail, subject, text, Some(fix.into()));
    }

    fn push(
        &mut self,
        severity: Severity,
        subject: impl Into<String>,
        text: impl Into<String>,
        fix: Option<String>,
    ) {
        let (subject, text) = (subject.into(), text.into());
        self.0.push(Finding { severity, subject, text, fix });
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failures() > 0
    }

    pub(crate) fn failures(&self) -> usize {
        self.0.iter().filter(|finding| finding.severity == Severity::Fail).count()
    }

    /// Replaces the suggested fix of every warning and failure about the checked item `subject`.
    pub(crate) fn replace_fix(&mut self, subject: &str, fix: &str) {
        let about = self.0.iter_mut().filter(|finding| finding.subject == subject);
        for old in about.filter_map(|finding| finding.fix.as_mut()) {
            fix.clone_into(old);
        }
    }

    pub(crate) fn into_vec(self) -> Vec<Finding> {
        self.0
    }
}
