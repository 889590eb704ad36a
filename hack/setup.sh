#!/usr/bin/env bash
# Installs missing tools for building rkv. Prints nothing if there is nothing to do.
# Usage: hack/setup.sh [--all | --guests | --metrics | --etcd | --patroni | --routines | --nginx | --s3 | --lint | --licences | --console | --kubernetes | --helm | --bench | --site | --release]
# --all installs what `hack/test.sh --all` needs, and lists it first.
# --guests installs tools for hack/guests.sh: state machines in C, Python, JavaScript, Go, and Rust with WASI.
# --metrics installs Prometheus for tests, without starting it.
# --etcd installs etcd, its command line, and what its published clients need, for tests.
# --patroni installs PostgreSQL and Patroni for hack/patroni.py, without starting them.
# --routines installs etcd 3.5, HAProxy, nftables and pytest for tests/routines, without starting them.
# --nginx installs nginx for tests, without starting it.
# --s3 installs SeaweedFS, a server of S3, for the tests of archives.
# --lint installs what .ci/run needs: the checkers of scripts, of Go and of licences, and a C++ compiler for hack/fuzz.
# --licences installs cargo-deny, for hack/licences.sh.
# --console installs what hack/console.sh needs: a browser with Playwright, TypeScript and biome. Also the npm packages of tests.
# --kubernetes installs what hack/kubernetes.sh needs: Go and tools for source packages.
# --helm installs buildah, helm, kubeadm and the servers of Kubernetes, for hack/release.sh, its test and tests/kubernetes.
# --bench installs what hack/bench.sh needs: the load generators, valgrind, perf, etcd 3.5.30 and PostgreSQL.
# --site installs mdBook, for hack/release/site.sh.
# --release installs what hack/release.sh needs: buildah, helm, Go with etcd's client, Rust's llvm-tools and mdBook.
set -euo pipefail

readonly MIN_RUST=1.95
readonly TARGET=wasm32-unknown-unknown
# Debian's compiler and the source of its standard library, which fsm-guest/build can use.
readonly DEBIAN_RUSTC=/usr/bin/rustc
readonly DEBIAN_LIBRARY=/usr/lib/rustlib/src/rust/library/Cargo.lock
readonly DEBIAN_LINKER=/usr/bin/rust-lld
# On Debian, this script decides whether packages may start services.
readonly SERVICE_POLICY=/usr/sbin/policy-rc.d

# Whether missing packages are printed instead of installed.
only_list=false

say() { printf 'setup: %s\n' "$*"; }

fail() {
  printf 'setup: %s\n' "$*" >&2
  exit 1
}

as_root() {
  if [[ $EUID -eq 0 ]]; then "$@"; else sudo "$@"; fi
}

has() { command -v "$1" >/dev/null 2>&1; }

# version_at_least MINIMUM VERSION
version_at_least() {
  [[ "$(printf '%s\n%s\n' "$1" "$2" | sort --version-sort | head -n 1)" == "$1" ]]
}

# apt_install WHAT_FOR PACKAGE...
apt_install() {
  local what=$1 log
  shift
  if $only_list; then
    echo "  $what: $*"
    return
  fi
  has apt-get || fail "$what: apt-get is not available; install the equivalent of: $*"
  local -a apt=(env DEBIAN_FRONTEND=noninteractive apt-get --quiet)
  if [[ $EUID -ne 0 ]]; then
    has sudo || fail "$what: needs root; run as root: apt-get install $*"
    apt=(sudo "${apt[@]}")
  fi
  say "$what: installing $*"
  log=$(mktemp)
  # Update the package lists first, because old ones may not have the packages.
  if ! { "${apt[@]}" update && "${apt[@]}" install --yes --no-install-recommends "$@"; } \
    >"$log" 2>&1; then
    tail -n 5 "$log" >&2
    fail "$what: apt-get could not install $* (whole output: $log)"
  fi
  rm -f "$log"
}

check_cargo() {
  local remedy="install Rust $MIN_RUST or newer from https://rustup.rs"
  if ! has cargo || ! has rustc; then
    fail "cargo is missing: $remedy"
  fi
  local found
  found=$(cargo --version | cut -d ' ' -f 2) || fail "cargo does not run: $remedy"
  version_at_least "$MIN_RUST" "$found" || fail "cargo $found is too old: $remedy"
}

install_tools() {
  local -a packages=()
  has cc || packages+=(gcc libc6-dev)
  has curl || packages+=(curl ca-certificates)
  [[ ${#packages[@]} -eq 0 ]] || apt_install "C linker and curl" "${packages[@]}"
}

# For QuickJS in the interpreter for TypeScript. rkv can be built without it.
install_clang() {
  if has clang-19 || has clang; then
    return
  elif has apt-get && { [[ $EUID -eq 0 ]] || has sudo; }; then
    (apt_install "C compiler for WebAssembly" clang-19) && return
  fi
  say "clang is missing, so rkv will not be able to build services in TypeScript"
}

target_installed() {
  [[ -d "$(rustc --print sysroot)/lib/rustlib/$TARGET/lib" ]]
}

debian_installed() {
  [[ -x $DEBIAN_RUSTC && -f $DEBIAN_LIBRARY ]] && linker_installed &&
    version_at_least "$MIN_RUST" "$("$DEBIAN_RUSTC" --version | cut -d ' ' -f 2)"
}

# Debian's compiler has no linker for WebAssembly, but rustup's toolchain does.
linker_installed() {
  local host
  host=$(rustc --version --verbose | sed -n 's/^host: //p')
  [[ -x "$(rustc --print sysroot)/lib/rustlib/$host/bin/rust-lld" || -x $DEBIAN_LINKER ]]
}

install_target() {
  if target_installed || debian_installed; then
    return
  fi
  if has rustup; then
    say "target $TARGET: rustup target add"
    if rustup --quiet target add "$TARGET" >/dev/null 2>&1 && target_installed; then
      return
    fi
    say "target $TARGET: rustup could not add it, trying Debian's packages"
  fi
  local -a packages=(rustc-web rust-web-src)
  linker_installed || packages+=(rust-web-llvm)
  apt_install "target $TARGET" "${packages[@]}"
  debian_installed || fail "target $TARGET: Debian's rustc-web is older than $MIN_RUST; add" \
    "the target to your toolchain"
}

install_python() {
  if ! has python3 || ! python3 -c 'import ensurepip, venv' 2>/dev/null; then
    apt_install "Python with its module venv" python3 python3-venv
  fi
}

install_guests() {
  local go=${XDG_DATA_HOME:-$HOME/.local/share}/rkv/go target
  install_python
  has npm || apt_install "Node and npm" nodejs npm
  for target in wasm32-wasip1 wasm32-wasip2; do
    [[ ! -d "$(rustc --print sysroot)/lib/rustlib/$target/lib" ]] || continue
    say "target $target: rustup target add"
    rustup --quiet target add "$target" || fail "target $target: rustup could not add it; add it to your toolchain"
  done
  # Go exports functions from version 1.24 on, and Debian 12 has 1.19.
  [[ ! -x $go/bin/go ]] || return 0
  has micromamba || fail "Go: install micromamba, or unpack Go 1.24 or newer so that $go/bin/go exists"
  say "Go: installing from conda-forge"
  micromamba create --quiet --yes --prefix "$go" --override-channels --channel conda-forge go-nocgo=1.26.3
}

install_metrics() {
  if has prometheus && has promtool; then
    return
  fi
  install_stopped "Prometheus" prometheus prometheus
}

# install_stopped WHAT_FOR SERVICE PACKAGE...: installs packages without their service.
# Debian would start it now and at every boot, on a port that may be in use. Only the programs are needed.
install_stopped() {
  local what=$1 service=$2
  shift 2
  if $only_list; then
    apt_install "$what" "$@"
    return
  fi
  [[ $EUID -eq 0 ]] || has sudo || fail "$what: needs root"
  if [[ ! -e $SERVICE_POLICY ]]; then
    trap 'as_root rm -f "$SERVICE_POLICY"' EXIT
    printf '#!/bin/sh\nexit 101\n' | as_root tee "$SERVICE_POLICY" >/dev/null
    as_root chmod 755 "$SERVICE_POLICY"
  fi
  apt_install "$what" "$@"
  if [[ -d /run/systemd/system ]]; then
    as_root systemctl --quiet disable "$service"
  fi
}

install_etcd() {
  local -a packages=()
  has etcd || packages+=(etcd-server)
  has etcdctl || packages+=(etcd-client)
  has protoc || packages+=(protobuf-compiler libprotobuf-dev)
  [[ ${#packages[@]} -eq 0 ]] || install_stopped "etcd and its clients" etcd "${packages[@]}"
  install_python
}

install_patroni() {
  # Patroni needs idna for https, but does not depend on its package.
  if ! has patroni || [[ ! -d /usr/lib/postgresql/15/bin || ! -d /usr/lib/python3/dist-packages/idna ]]; then
    install_stopped "PostgreSQL and Patroni" postgresql patroni postgresql-15 python3-psycopg2 python3-idna
  fi
}

install_haproxy() {
  has haproxy || [[ -x /usr/sbin/haproxy ]] || install_stopped "HAProxy" haproxy haproxy
}

# Debian leaves nftables' service disabled, so the machine's firewall does not change.
install_fault_tools() {
  local -a packages=()
  has ip || packages+=(iproute2)
  has nft || [[ -x /usr/sbin/nft ]] || packages+=(nftables)
  has mkfs.ext4 || [[ -x /usr/sbin/mkfs.ext4 ]] || packages+=(e2fsprogs)
  [[ ${#packages[@]} -eq 0 ]] || apt_install "faults of networks and volumes" "${packages[@]}"
}

install_routines() {
  local tools=${XDG_DATA_HOME:-$HOME/.local/share}/rkv
  install_etcd
  install_haproxy
  install_fault_tools
  has openssl || apt_install "openssl" openssl
  [[ -x $tools/bench/etcd ]] || unpack_etcd trixie 3.5 "$tools/bench/etcd"
  if [[ ! -x $tools/routines/bin/pytest ]]; then
    say "pytest: installing with pip"
    python3 -m venv "$tools/routines"
    "$tools/routines/bin/pip" --quiet --disable-pip-version-check install "pytest==9.*"
  fi
}

install_nginx() {
  has nginx || install_stopped "nginx" nginx nginx-light
}

install_s3() {
  local place=${XDG_DATA_HOME:-$HOME/.local/share}/rkv/s3
  [[ ! -x $place/bin/weed ]] || return 0
  has micromamba || fail "SeaweedFS: install micromamba, or put the program weed into $place/bin"
  say "SeaweedFS: installing from conda-forge"
  micromamba create --quiet --yes --prefix "$place" --override-channels --channel conda-forge seaweedfs=4.18
}

install_go_with_etcd() {
  local -a packages=()
  has go || packages+=(golang-go)
  [[ -d /usr/share/gocode/src/go.etcd.io/etcd/tests ]] || packages+=(golang-etcd-server-dev)
  [[ ${#packages[@]} -eq 0 ]] || apt_install "Go and etcd's sources" "${packages[@]}"
}

install_for_all_tests() {
  install_etcd
  install_metrics
  install_patroni
  install_haproxy
  install_fault_tools
  install_nginx
  install_counts
  has openssl || apt_install "openssl" openssl
  compgen -G '/usr/lib/*/faketime/libfaketimeMT.so.1' >/dev/null || apt_install "other clocks" libfaketime
  has objdump || apt_install "objdump" binutils
  has systemd-analyze || apt_install "systemd-analyze" systemd
}

install_all() {
  local missing
  say "tests download their tools from PyPI, npm and crates.io into the target folder"
  missing=$(only_list=true install_for_all_tests)
  if [[ -n $missing ]]; then
    say "these Debian packages are installed now, as root. Their services are not started:"$'
'"$missing"
    install_for_all_tests
    missing=$(only_list=true install_for_all_tests)
    [[ -z $missing ]] || fail "programs of these packages are still not on the PATH:"$'
'"$missing"
  fi
  install_guests
  install_routines
  install_console
  install_helm
  install_s3
  [[ $EUID -eq 0 ]] || fail "tests that fill a disk, limit memory or read packets need root"
}

# install_rust_program NAME VERSION: into a folder of that name, so that another version of the user's is left alone.
install_rust_program() {
  local name=$1 version=$2 place=${XDG_DATA_HOME:-$HOME/.local/share}/rkv/$1
  [[ $("$place/bin/$name" --version 2>/dev/null) != *[\ v]"$version" ]] || return 0
  rm -rf "$place"
  if has micromamba; then
    say "$name: installing from conda-forge"
    micromamba create --quiet --yes --prefix "$place" --override-channels --channel conda-forge "$name=$version"
  else
    say "$name: compiling it, which takes minutes. With micromamba, it would be downloaded"
    cargo install --quiet --locked --root "$place" "$name@$version"
  fi
}

install_licences() {
  install_rust_program cargo-deny 0.19.0
}

install_lint() {
  install_licences
  has shellcheck || apt_install "shellcheck" shellcheck
  install_go_with_etcd
  has c++ || apt_install "C++ compiler for libFuzzer" g++
  # In a folder of their own: Debian's Python does not let pip install programs.
  local place=${XDG_DATA_HOME:-$HOME/.local/share}/rkv/lint
  if [[ ! -x $place/bin/ruff || ! -x $place/bin/mypy || ! -x $place/bin/componentize-py ]]; then
    install_python
    say "ruff, mypy and componentize-py: installing with pip"
    python3 -m venv "$place"
    "$place/bin/pip" --quiet --disable-pip-version-check install "ruff==0.14.*" "mypy==1.18.*" componentize-py==0.25.1
  fi
}

install_npm_packages() {
  local place=${XDG_DATA_HOME:-$HOME/.local/share}/rkv/packages sources
  sources=$(dirname "${BASH_SOURCE[0]}")/../tests/tables/npm/packages
  # The copy is made last, so an installation that has failed is repeated.
  ! cmp --silent "$sources/package-lock.json" "$place/node_modules/installed.json" || return 0
  has npm || apt_install "Node and npm" nodejs npm
  say "npm packages of tests: installing with npm"
  mkdir -p "$place"
  cp "$sources/package.json" "$sources/package-lock.json" "$place"
  (cd "$place" && npm ci --ignore-scripts --no-audit --no-fund --loglevel=error >/dev/null)
  cp "$sources/package-lock.json" "$place/node_modules/installed.json"
}

install_console() {
  local tools=${XDG_DATA_HOME:-$HOME/.local/share}/rkv
  has chromium || apt_install "a browser" chromium fonts-dejavu-core
  if [[ ! -x $tools/console/bin/pytest ]]; then
    install_python
    say "Playwright, pytest and axe: installing with pip"
    python3 -m venv "$tools/console"
    "$tools/console/bin/pip" --quiet --disable-pip-version-check install \
      "playwright==1.*" "axe-playwright-python==0.1.*" "pytest==9.*"
  fi
  install_npm_packages
  if [[ -x $tools/web/bin/biome ]]; then
    return
  elif has micromamba; then
    say "TypeScript and biome: installing from conda-forge"
    micromamba create --quiet --yes --prefix "$tools/web" --override-channels --channel conda-forge typescript=5.9 biome=2.4
  elif ! has tsc; then
    apt_install "TypeScript" node-typescript
  fi
}

install_kubernetes() {
  local -a packages=()
  has go || packages+=(golang-go)
  has dpkg-source || packages+=(dpkg-dev)
  [[ ${#packages[@]} -eq 0 ]] || apt_install "Go and source packages" "${packages[@]}"
}

# unpack_etcd SUITE VERSION FILE: takes the program from the package of a newer Debian, which also runs on Debian 12. The
# package comes from this machine's mirror, and apt checks its signature. The system's package lists are not changed.
unpack_etcd() {
  local suite=$1 version=$2 file=$3 mirror work
  # shellcheck disable=SC2016 # a placeholder of apt
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
  [[ -n $mirror ]] || fail "etcd $version: apt knows no mirror of Debian; run apt-get update, or copy the program to $file"
  say "etcd $version: unpacking the package of Debian $suite"
  work=$(mktemp --directory)
  mkdir -p "$work/lists/partial" "$work/sources"
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main" >"$work/sources.list"
  local -a get=(apt-get -qq -o APT::Sandbox::User=root -o "Dir::Cache=$work" -o "Dir::State::Lists=$work/lists"
    -o Dir::State::status=/dev/null -o "Dir::Etc::SourceList=$work/sources.list" -o "Dir::Etc::SourceParts=$work/sources")
  if ! (cd "$work" && "${get[@]}" update && "${get[@]}" download "etcd-server=$version*"); then
    rm -rf "$work"
    fail "etcd $version: cannot download that version of etcd-server from Debian $suite; copy the program to $file"
  fi
  dpkg --extract "$work"/etcd-server_*.deb "$work/files"
  install -D "$work/files/usr/bin/etcd" "$file"
  rm -rf "$work"
}

install_helm() {
  local tools=${XDG_DATA_HOME:-$HOME/.local/share}/rkv
  has ip || apt_install "network namespaces" iproute2
  has buildah || apt_install "building images" buildah uidmap
  [[ -x $tools/bench/etcd ]] || unpack_etcd trixie 3.5 "$tools/bench/etcd"
  [[ ! -x $tools/kubernetes/bin/helm ]] || return 0
  has micromamba || fail "helm and Kubernetes: install micromamba, or put their programs into $tools/kubernetes/bin"
  say "helm and Kubernetes: installing from conda-forge"
  micromamba create --quiet --yes --prefix "$tools/kubernetes" --override-channels --channel conda-forge \
    kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm
}

install_counts() {
  has valgrind || apt_install "counting instructions" valgrind
  has perf || apt_install "counting system calls" linux-perf
  install_go_with_etcd
}

install_bench() {
  local place=${XDG_DATA_HOME:-$HOME/.local/share}/rkv/bench
  has wrk || apt_install "load generator" wrk
  install_counts
  [[ -x $place/etcd-3.5.30 ]] || unpack_etcd testing 3.5.30 "$place/etcd-3.5.30"
  [[ -x /usr/lib/postgresql/15/bin/pgbench ]] || install_stopped "PostgreSQL" postgresql postgresql-15
}

install_site() {
  has python3 || install_python
  install_rust_program mdbook 0.5.2
}

# A release is optimised with a profile: hack/bench/train.py records it, and llvm-profdata merges it.
install_release() {
  install_helm
  install_go_with_etcd
  if ! compgen -G "$(rustc --print sysroot)/lib/rustlib/*/bin/llvm-profdata" >/dev/null; then
    say "llvm-tools: rustup component add"
    rustup --quiet component add llvm-tools || fail "llvm-tools: rustup could not add it; add it to your toolchain"
  fi
  install_site
}

case "$*" in
'')
  check_cargo
  install_tools
  install_clang
  install_target
  ;;
--all) install_all ;;
--guests) install_guests ;;
--metrics) install_metrics ;;
--etcd) install_etcd ;;
--patroni) install_patroni ;;
--routines) install_routines ;;
--nginx) install_nginx ;;
--s3) install_s3 ;;
--lint) install_lint ;;
--licences) install_licences ;;
--console) install_console ;;
--kubernetes) install_kubernetes ;;
--helm) install_helm ;;
--bench) install_bench ;;
--site) install_site ;;
--release) install_release ;;
*)
  echo "usage: hack/setup.sh [--all | --guests | --metrics | --etcd | --patroni | --routines | --nginx | --s3 | --lint | --licences | --console | --kubernetes | --helm | --bench | --site | --release]" >&2
  exit 2
  ;;
esac
