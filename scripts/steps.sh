# This file defines functions for the scripts that run several test commands and total the results.
# After `step` has run, n_passed, n_failed and n_seconds describe that step, and passed and failed
# hold the totals. Call `summary` last, so that the end of the output lists every failure.
passed=0 failed=0
failures_shown=40
# The names contain the process id because several scripts may run in parallel.
step_log=build/steps/$$.log step_failures=build/steps/$$-failures.log
mkdir -p build/steps
: >$step_failures

# These tests are too slow under ASan for .ci/run, so scripts/test-long runs them.
asan_scenarios='kubernetes|scaling|membership|cluster_clients|cluster_operators'
asan_scenarios="$asan_scenarios|monitoring|service|eviction|cli_tools|node_clients|scan_growth"
asan_scenarios="$asan_scenarios|directory_copy|memory_limit|disk_full|persistence|recovery"
asan_scenarios="$asan_scenarios|persistence_limits|cluster_one_group|types_limits|plugins_frozen"
asan_scenarios="$asan_scenarios|plugins_misbehaving|persistence_data|partitions|failover|guides"
asan_scenarios="$asan_scenarios|console_browser|old_data|wal_size|disk_stall|compaction"
# These suites mostly start nodes, or check decisions in code that other tests run under ASan.
asan_scenarios="$asan_scenarios|plugins_bundled|plugins_data|plugins_checker|config|start"
asan_scenarios="$asan_scenarios|config_effect|hardening|self_check|secured|manifests|man_pages"
asan_scenarios="$asan_scenarios|advisor|policy_inputs|pools|slow_commands|clock_set|developer"
asan_scenarios="$asan_scenarios|users_cluster|cluster_databases|cluster_standalone_clients"
asan_scenarios="$asan_scenarios|standalone_to_cluster|zones|lost_groups|scale_down|crash"
asan_scenarios="$asan_scenarios|backup_sharded|persistence_tools|old_wal|loomctl|loomctl_losses"
asan_scenarios="$asan_scenarios|acl_recorded_permissions|cluster_env_discovery|cluster_lock"
asan_programs='unit_(cluster|wal_replica|store|wal_files|kit)'
asan_models='*damage/every_*|*power/*|@(store|store_faults|logged_model|raft_sim)/*'

# "failures_of LOG" prints the lines "FAILED: case: reason" that directly precede the last count in
# LOG. If there are none, it prints the compiler errors, or else the last lines of LOG.
failures_of()
{
    awk '/^FAILED: / { list = list $0 "\n"; next }
        /^[0-9]+ passed, [0-9]+ failed$/ { last = list }
        { list = "" }
        END { printf "%s", last; exit last == "" }' "$1" && return
    grep -E '(error|FAILED|Error [0-9]|\*\*\*)[: ]' "$1" | head -n 5 | cut -c 1-500 | grep . &&
        return
    tail -n 6 "$1" | cut -c 1-500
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
    passed=$((passed + n_passed)) failed=$((failed + n_failed))
    if [ "$n_failed" != 0 ]; then
        failures_of "$step_log" | sed "s|^\\(FAILED: \\)*|FAILED: $name: |" >>$step_failures
    fi
    echo "== $name: $n_passed passed, $n_failed failed, $n_seconds s"
}

# "summary" prints one line per failure, and the totals of all steps.
summary()
{
    head -n $failures_shown $step_failures
    more=$(($(wc -l <$step_failures) - failures_shown))
    if [ "$more" -gt 0 ]; then echo "... and $more more, in $step_failures"; fi
    echo "$passed passed, $failed failed"
}
