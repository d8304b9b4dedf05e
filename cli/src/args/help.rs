//! The top-level help, which lists the commands by task. Clap has only one heading for all of them.

use std::fmt::Write as _;

use clap::Command;

const GROUPS: [(&str, &str); 7] = [
    ("See the state", "status get describe show top events wait"),
    ("Change the site", "create set edit delete apply diff check export"),
    ("Go back", "history undo rollback confirm"),
    ("Inspect the network", "ports fdb lags lldp tunnels underlay fabric suppression clear"),
    ("Find a fault", "drops trace capture ping explain support-bundle"),
    ("Maintain hosts and the cluster", "host interface cluster drain undrain rebalance drill"),
    ("This program", "version completion man help"),
];

/// Returns the root command with the grouped help.
pub(super) fn grouped(mut root: Command) -> Command {
    root.build();
    let style = *root.get_styles().get_header();
    let mut text =
        format!("{{about}}\n\n{{usage-heading}} {{usage}}\n\n{style}Commands:{style:#}\n");
    for (title, names) in GROUPS {
        let commands = names.split(' ').filter_map(|name| {
            Some(Command::new(name).about(root.find_subcommand(name)?.get_about()?.clone()))
        });
        let group = Command::new("group").subcommands(commands).disable_help_subcommand(true);
        let list = group.max_term_width(100).help_template("{subcommands}").render_help();
        _ = write!(text, "\n{style}{title}{style:#}\n{}", list.ansi());
    }
    root.help_template(format!(
        "{text}\n{style}Global options:{style:#}\n{{options}}{{after-help}}"
    ))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use crate::args::{Arguments, parse};

    #[test]
    fn help_lists_every_command_once_under_a_task() {
        let help = parse(["sluice".into(), "-h".into()]).unwrap_err().to_string();

        let (help, _) = help.split_once("Global options:").unwrap();
        assert!(help.contains("\nGo back\n  history "), "{help}");
        for command in Arguments::command().get_subcommands() {
            let name = command.get_name();
            assert_eq!(help.matches(&format!("\n  {name} ")).count(), 1, "{name}");
        }
    }
}
