# shellcheck shell=bash
# Runs the parts of a long check to its end, and keeps their times and failures.

phase_times=()
failed_phases=()

# Otherwise the next phase would begin if a program handles Ctrl-C itself.
trap 'failed_phases+=("${running_phase:-} (interrupted)"); exit 130' INT

# phase NAME COMMAND...: runs a command or function, which ends at its first error. The caller goes on.
phase() {
    local name=$1 since=$SECONDS status
    running_phase=$name
    shift
    printf '\n== %s\n' "$name"
    # Not as a condition: there, bash would ignore the errors inside of a function.
    set +e
    (
        set -e
        "$@"
    )
    status=$?
    set -e
    phase_times+=("$(printf '%7d s  %s' $((SECONDS - since)) "$name")")
    ((status == 0)) || failed_phases+=("$name")
}

# section TITLE [LINE...]: a part of the closing report.
section() {
    printf '\n== %s\n' "$1"
    shift
    (($# == 0)) || printf '%s\n' "$@"
}

show_times() { section Times "${phase_times[@]}" "$(printf '%7d s  in all' "$SECONDS")"; }

all_phases_passed() { ((${#failed_phases[@]} == 0)); }
