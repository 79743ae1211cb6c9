# This file defines the functions with which .ci/run runs test commands and totals their results.
# Call `summary` last, so that the end of the output lists every failure.
passed=0 failed=0 skipped=0
failures_shown=40
# The names contain the process id because several scripts may run in parallel.
step_log=build/steps/$$.log step_failures=build/steps/$$-failures.log
mkdir -p build/steps
: >$step_failures

# "failures_of LOG" prints the lines "FAILED: case: reason" that directly precede the last count in
# LOG. If there are none, it prints the compiler errors, or else the last lines of LOG.
failures_of()
{
    awk '/^FAILED: / { list = list $0 "\n"; next }
        /^[0-9]+ skipped$/ { next }
        /^[0-9]+ passed, [0-9]+ failed$/ { last = list }
        { list = "" }
        END { printf "%s", last; exit last == "" }' "$1" && return
    grep -E '(error|FAILED|Error [0-9]|\*\*\*)[: ]' "$1" | head -n 5 | cut -c 1-500 | grep . &&
        return
    tail -n 6 "$1" | cut -c 1-500
}

forbidden_skips()
{
    grep '^SKIPPED' "$step_log" | grep -vF "$(grep '^[^#]' tests/allowed-skips.txt)" |
        sed "s|^SKIPPED|FAILED: $name: tests/allowed-skips.txt does not allow this skip|"
}

# "step NAME COMMAND..." runs COMMAND, shows its output, and adds its last "N passed, N failed" line
# to the totals. A command that fails without such a line counts as one failure.
step()
{
    step_started=$(date +%s)
    name=$1
    shift
    echo "== $name"
    { "$@"; echo "exit $?"; } 2>&1 | tee "$step_log"
    counts=$(grep -E '^[0-9]+ passed, [0-9]+ failed$' "$step_log" | tail -n 1)
    n_passed=${counts%% *}
    n_passed=${n_passed:-0}
    n_failed=$(echo "${counts:-0 0 0 0}" | awk '{ print $3 }')
    if [ "$(tail -n 1 "$step_log")" != "exit 0" ] && [ "$n_failed" = 0 ]; then n_failed=1; fi
    n_seconds=$(($(date +%s) - step_started))
    if [ "$n_failed" != 0 ]; then
        failures_of "$step_log" | sed "s|^\\(FAILED: \\)*|FAILED: $name: |" >>$step_failures
    fi
    n_failed=$((n_failed + $(forbidden_skips | tee -a $step_failures | wc -l)))
    passed=$((passed + n_passed)) failed=$((failed + n_failed))
    skipped=$((skipped + $(grep -c '^SKIPPED' "$step_log")))
    echo "== $name: $n_passed passed, $n_failed failed, $n_seconds s"
}

# "check NAME COMMAND..." is a step that counts as one test, because it counts files or seeds.
check()
{
    step "$@"
    passed=$((passed - n_passed + (n_passed > 0 && n_failed == 0)))
}

# "summary" prints one line per failure, and the totals of all steps.
summary()
{
    head -n $failures_shown $step_failures
    more=$(($(wc -l <$step_failures) - failures_shown))
    if [ "$more" -gt 0 ]; then echo "... and $more more, in $step_failures"; fi
    echo "$skipped skipped"
    echo "$passed passed, $failed failed"
}
