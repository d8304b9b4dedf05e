//! `sluice get all` and `sluice get KIND,KIND`: one table for each kind that has objects.

use std::io::Write;

use proto::v1::ListResourcesResponse;

use super::{Criteria, Detail, export, model, pages, table};
use crate::args::Get;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::kind::Kind;
use crate::output::{Format, Output, Report};

/// Lists the objects of several kinds. JSON and YAML have them in one list.
pub(super) async fn run<W: Write>(
    client: &Client,
    kinds: &[Kind],
    given: &Get,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    if given.name.is_some() || given.watch {
        return Err(Failure::Usage("a name and --watch need a single kind".to_owned()));
    }
    let shows_hosts = matches!(out.format, Format::Json | Format::Yaml) && !given.export;
    let detail = if shows_hosts { Detail::Full } else { Detail::Brief };
    let (mut all, mut tables) = (ListResourcesResponse::default(), Vec::new());
    for &kind in kinds {
        let list = pages(client, kind, &Criteria::of(client, kind, given).await?, detail).await?;
        if !list.resources.is_empty() {
            let rows = table(kind, &list.resources, out.format);
            let mut with_kind = rows.with_leading_column("KIND");
            with_kind.append(kind.collection(), &rows);
            tables.push(with_kind.text());
        }
        all.resources.extend(list.resources);
        all.revision = list.revision;
    }
    if given.export {
        return export(all.resources.iter().map(model).collect::<Result<Vec<_>, _>>()?, out);
    }
    let names = all.resources.iter().map(|resource| resource.name.clone()).collect();
    out.report(&Report { value: &all, names, text: tables.join("\n") })?;
    Ok(Exit::Ok)
}
