name: "12"
sort: exitCode
meaning: "`status`, `check`, `host setup`, `host test`, `drops --accounting` or a `cluster` command found problems, `ping` got no reply on a path, or a `drill` found nothing to take over, duplicates or too long a gap. The result is complete."
remedy: Follow the remedy in each line.
