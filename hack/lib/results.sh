# shellcheck shell=bash
# Reads the reports of both test runners. Each function prints a line for each test that has run:
# passed or failed, seconds, name, with tabs between them.

# results_of_nextest JUNIT_FILE
results_of_nextest() {
    awk -v OFS='\t' '
        function attribute(name) {
            match($0, " " name "=\"[^\"]*")
            return substr($0, RSTART + length(name) + 3, RLENGTH - length(name) - 3)
        }
        function flush() { if (test != "") print outcome, seconds, test; test = "" }
        /^ *<testcase / { flush(); outcome = "passed"; seconds = attribute("time"); test = attribute("classname") " " attribute("name") }
        /^ *<(failure|error)[ >\/]/ { outcome = "failed" }
        /^ *<skipped[ >\/]/ { test = "" }
        END { flush() }' "$1"
}

# results_of_cargo OUTPUT_FILE: of `cargo test -- --report-time`. Doc tests have no times.
results_of_cargo() {
    awk -v OFS='\t' '
        /^ +Running .*\)$/ { program = $NF; sub(/.*\//, "", program); sub(/-[0-9a-f]+\)$/, "", program) }
        /^ +Doc-tests / { program = $2 }
        match($0, /^test .* \.\.\. (ok|FAILED)/) {
            name = substr($0, 6, RLENGTH - 5)
            outcome = name ~ /ok$/ ? "passed" : "failed"
            sub(/( - should panic)? \.\.\. [A-Za-z]+$/, "", name)
            print outcome, match($0, /<[0-9.]+s>$/) ? substr($0, RSTART + 1, RLENGTH - 3) : 0, program " " name
        }' "$1"
}
