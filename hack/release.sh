#!/usr/bin/env bash
# Builds all files of a release from a clean checkout.
# Usage: hack/release.sh [--local-advisories] FOLDER [PROGRAMS]
# FOLDER must be empty or missing. PROGRAMS is a folder with a static rkvd and rkv; without it, both are built with
# optimisations. Needs Debian and rustup, and installs the tools of `hack/setup.sh --release`.
# It first checks the dependencies against RustSec's advisories, which it downloads. Without a network, --local-advisories
# uses the database in ~/.cargo/advisory-dbs: copy that folder from a machine that has run `hack/licences.sh --advisories`.
set -euo pipefail

advisories=(--advisories)
if [[ ${1:-} == --local-advisories ]]; then
    advisories+=(--disable-fetch)
    shift
fi
if (($# < 1 || $# > 2)); then
    echo "usage: hack/release.sh [--local-advisories] FOLDER [PROGRAMS]" >&2
    exit 2
fi
out=$(realpath -m "$1")
programs=${2:+$(realpath "$2")}
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=lib/image.sh
source hack/lib/image.sh
PATH=$PATH:${XDG_DATA_HOME:-$HOME/.local/share}/rkv/kubernetes/bin
umask 022

fail() {
    echo "release: $*" >&2
    exit 1
}

# compile PROGRAM [FLAG FOR ALL CRATES [FLAG FOR THE PROGRAM]]: with `--target`, cargo keeps flags away from build scripts.
compile() {
    cargo rustc --release --locked --target "$host" --config "target.$host.rustflags=[${2:+"'$2'"}]" -p "$1" --bin "$1" -- \
        -C target-feature=+crt-static -C "link-arg=$work/name_services.o" "${@:3}"
}

# rkvd is built twice. The first build records a profile of the benchmarks, by which the second is optimised as a whole.
build() {
    local host target
    host=$(rustc --print host-tuple)
    target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
    programs=$target/$host/release
    command -v clang-19 >/dev/null || command -v clang >/dev/null || fail "clang is missing: install clang-19"
    # Each of these would replace the flags of `compile`.
    [[ -z ${RUSTFLAGS+set}${CARGO_ENCODED_RUSTFLAGS+set} ]] || fail "unset RUSTFLAGS and CARGO_ENCODED_RUSTFLAGS"
    cc -O2 -fPIC -c hack/release/name_services.c -o "$work/name_services.o"
    compile rkv
    compile rkvd -Cprofile-generate
    LLVM_PROFILE_FILE=$work/profiles/%m.profraw python3 -B hack/bench/train.py "$programs"
    "$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata" merge --output "$target/rkvd.profdata" "$work/profiles"
    compile rkvd "-Cprofile-use=$target/rkvd.profdata" -Clto=fat
}

# Copies the programs without their debug information, which goes into files that gdb finds beside them.
split_programs() {
    local program
    mkdir -p "$work/$name" "$work/debug/$name"
    for program in rkvd rkv; do
        [[ -z $(linked_to "$programs/$program") ]] || fail "$programs/$program needs shared libraries"
        [[ $("$programs/$program" --version) == "$program $version" ]] || fail "$programs/$program is not version $version"
        objcopy --only-keep-debug "$programs/$program" "$work/debug/$name/$program.debug"
        objcopy --strip-all --add-gnu-debuglink="$work/debug/$name/$program.debug" "$programs/$program" "$work/$name/$program"
    done
}

# archive FOLDER FILE: packs the folder $name in FOLDER, with the time of the commit.
archive() {
    tar --create --directory "$1" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" "$name" |
        gzip --no-name >"$out/$2"
}

version=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"/\1/p' Cargo.toml)
machine=$(uname -m)
name=rkv-$version-linux-$machine
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH

[[ -z $(git status --porcelain) ]] || fail "the checkout has changes: commit or remove them"
[[ ! -e $out || -z $(ls -A "$out") ]] || fail "$out is not empty"
(($(grep -cxE "(version|appVersion): $version" hack/deploy/helm/rkv/Chart.yaml) == 2)) ||
    fail "hack/deploy/helm/rkv/Chart.yaml does not have the version $version"
hack/setup.sh
hack/licences.sh "${advisories[@]}" ||
    fail "the check of advisories has failed. Without a network, copy ~/.cargo/advisory-dbs here and pass --local-advisories"
hack/setup.sh --release
[[ -d $PUBLIC_CAS ]] || fail "the image needs the public CAs: install ca-certificates"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
[[ -n $programs ]] || build
split_programs
hack/release/precompile.sh "$work/$name"
mkdir -p "$out"
hack/release/licences.py | tee "$out/THIRD-PARTY-LICENCES.txt" >"$work/$name/THIRD-PARTY-LICENCES.txt"
git archive HEAD LICENSE {README,CHANGELOG,ARCHITECTURE,INTERNALS,BENCHMARKS,CONTRIBUTING,SECURITY}.md docs wit fsm-guest/examples \
    hack/deploy/{systemd,prometheus,grafana} |
    tar --extract --no-same-permissions --directory "$work/$name"
archive "$work" "$name.tar.gz"
archive "$work/debug" "$name-debug.tar.gz"
hack/release/site.sh "$work/site/$name/manual"
archive "$work/site" "rkv-$version-manual.tar.gz"
hack/package.sh "$out" "$work/$name" >/dev/null
archive_images "$work/$name/rkvd" "rkv:$version" | gzip --no-name >"$out/rkv-$version-image-$machine.tar.gz"
helm package hack/deploy/helm/rkv --destination "$out" >/dev/null
mv "$out/rkv-$version.tgz" "$out/rkv-$version-chart.tgz"
(cd "$out" && sha256sum -- * >"$work/SHA256SUMS" && cp "$work/SHA256SUMS" .)
ls -l "$out"
