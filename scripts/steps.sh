# Runs the steps of ./scripts/test and .ci/run, and adds up their counts and times. Sourced after lib.sh.
# shellcheck shell=bash

passed=0 failed=0 skipped=0 timings=
results=$(mktemp -d)
trap 'rm -rf "$results"' EXIT

# Sets `cpu` to the CPU seconds of all children that have ended. `times` in a subshell would count only that one's.
read_cpu() {
    times >"$results/times"
    cpu=$(awk -F '[ms ]+' 'NR == 2 { printf "%d", $1 * 60 + $2 + $3 * 60 + $4 }' "$results/times")
}

# Runs a command under a heading and notes its times. If it fails, so does the script: step NAME COMMAND...
step() {
    local name=$1 began=$SECONDS cpu cpu_before
    shift
    printf '\n== %s\n' "$name"
    read_cpu
    cpu_before=$cpu
    "$@"
    read_cpu
    timings+=$(printf '%6d %6d  %s' $((SECONDS - began)) $((cpu - cpu_before)) "$name")$'\n'
}

# A step whose output ends with `N passed, N failed`. The script goes on after a failure: tests NAME COMMAND...
tests() { step "$1" count "$@"; }

count() {
    local name=$1 code=0 line ok bad left_out
    shift
    "$@" 2>&1 | tee "$results/part" || code=$?
    # A command that ended before it could count has failed, whatever its exit code says.
    line=$(grep -Eo '^[0-9]+ passed, [0-9]+ failed(, [0-9]+ skipped)?' "$results/part" | tail -n 1) || line="0 passed, 1 failed"
    read -r ok _ bad _ left_out _ <<<"$line"
    if ((code != 0 && bad == 0)); then
        bad=1
    fi
    passed=$((passed + ok)) failed=$((failed + bad)) skipped=$((skipped + ${left_out:-0}))
    if ((bad > 0)); then
        failures "$name" >>"$results/failures"
    fi
    grep '^  skipped ' "$results/part" >>"$results/skips" || true
}

# What failed in the part that ran last, under a heading: a step of the demo whole, and the first details of a check.
failures() {
    local lines
    lines=$(sed -E 's/\x1b\[[0-9;]*m//g' "$results/part" | awk '
        /^ +FAILED$/ { printf "%s", step; print }
        { step = (/^ +[0-9]+\.  |^  ok / ? "" : step) substr($0, 1, 400) "\n" }
        /^  FAILED / { print; details = 4; next }
        /^         / && details-- > 0 { print substr($0, 1, 400); next }
        { details = 0 }
        /^ +(FAIL|TIMEOUT|SIG[A-Z]+) \[/' | uniq | tail -n 40)
    printf '%s:\n%s\n' "$1" "${lines:-$(tail -n 15 "$results/part")}"
}

# For a program that is one test.
counted() {
    if "$@"; then echo "1 passed, 0 failed"; else echo "0 passed, 1 failed"; fi
}

# In the place of COUNT tests that cannot run here: skip COUNT WHAT WHY.
skip() {
    printf '  skipped %s: %s\n0 passed, 0 failed, %d skipped\n' "$2" "$3" "$1"
}

# Repeats what was skipped and what failed, where it is found without a search, and prints the closing line.
summary() {
    local cpu
    read_cpu
    printf '\n== Seconds\n%6s %6s\n%s%6d %6d  in all\n' wall CPU "$timings" "$SECONDS" "$cpu"
    if ((skipped > 0)); then
        printf '\n== What was skipped\n'
        awk '!seen[$0]++' "$results/skips"
    fi
    if ((failed > 0)); then
        printf '\n== What failed\n'
        cat "$results/failures"
    fi
    printf '\n%d passed, %d failed, %d skipped\n' "$passed" "$failed" "$skipped"
    ((failed == 0 && passed > 0))
}
