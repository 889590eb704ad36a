#!/usr/bin/env bash
# Builds a Debian package with rkvd, rkv, their manual pages, completions and the systemd unit, and prints its path.
# Usage: hack/package.sh [FOLDER [PROGRAMS]]
# The package is written into FOLDER, or else into the current one. PROGRAMS is a folder with built programs; without it,
# both are built with optimisations. DEBFULLNAME and DEBEMAIL name the maintainer.
set -euo pipefail

out=$(realpath "${1:-.}")
programs=${2:+$(realpath "$2")}
cd "$(dirname "${BASH_SOURCE[0]}")/.."

if [[ -z $programs ]]; then
    hack/setup.sh >&2
    cargo build --release --locked -p rkvd -p rkv >&2
    programs=$(realpath "${CARGO_TARGET_DIR:-target}/release")
fi

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
chmod 755 "$root"
umask 022

# The field Depends, with the newest version of glibc whose symbols the programs use. Nothing for static programs.
depends() {
    local glibc
    glibc=$(readelf --dyn-syms --wide "$root/usr/bin/rkvd" "$root/usr/bin/rkv" | sed -n 's/.*@GLIBC_\([0-9.]*\).*/\1/p' |
        sort --version-sort | tail -n 1)
    [[ -z $glibc ]] || printf '\nDepends: libc6 (>= %s), libgcc-s1' "$glibc"
}

for program in rkvd rkv; do
    install -D "$programs/$program" "$root/usr/bin/$program"
    strip "$root/usr/bin/$program"
done

manual=$root/usr/share/man/man1
mkdir -p "$manual"
"$root/usr/bin/rkvd" man "$manual"
"$root/usr/bin/rkv" man "$manual"
gzip --best --no-name "$manual"/*

completion() { "$root/usr/bin/rkv" completion "$1" | install -D -m 644 /dev/stdin "$root/usr/share/$2"; }
completion bash bash-completion/completions/rkv
completion zsh zsh/vendor-completions/_rkv
completion fish fish/vendor_completions.d/rkv.fish

install -D -m 644 LICENSE "$root/usr/share/doc/rkv/copyright"
[[ ! -e $programs/THIRD-PARTY-LICENCES.txt ]] || install -m 644 "$programs/THIRD-PARTY-LICENCES.txt" "$root/usr/share/doc/rkv"
install -D -m 644 hack/deploy/systemd/rkvd.toml "$root/etc/rkv/rkvd.toml"
# The steps at the top of a unit are those for an installation by hand.
for unit in rkvd.service rkv-archive.service; do
    sed -e '/^#$/,/^$/{/^$/!d}' -e 's|/usr/local/bin/|/usr/bin/|' "hack/deploy/systemd/$unit" |
        install -D -m 644 /dev/stdin "$root/lib/systemd/system/$unit"
done

version=$("$root/usr/bin/rkvd" --version | cut -d ' ' -f 2)
size=$(du --summarize --block-size=1K "$root" | cut -f 1)
mkdir "$root/DEBIAN"
cat >"$root/DEBIAN/control" <<END
Package: rkv
Version: $version
Architecture: $(dpkg --print-architecture)
Maintainer: ${DEBFULLNAME:-The rkv project} <${DEBEMAIL:-rkv@example.invalid}>
Installed-Size: $size$(depends)
Section: database
Priority: optional
Description: replicated store whose logic is a replaceable WebAssembly module
 rkvd is the node of a cluster, rkv the command line. Edit /etc/rkv/rkvd.toml,
 then start the node with: systemctl enable --now rkvd
END
echo /etc/rkv/rkvd.toml >"$root/DEBIAN/conffiles"
# Starts nothing at the first installation: an id and addresses are for ever. deb-systemd-invoke obeys policy-rc.d.
install /dev/stdin "$root/DEBIAN/postinst" <<'END'
#!/bin/sh
set -e
if [ "$1" = configure ] && [ -z "$DPKG_ROOT" ] && [ -d /run/systemd/system ]; then
    systemctl --system daemon-reload >/dev/null || true
    [ -z "$2" ] || deb-systemd-invoke try-restart rkvd.service rkv-archive.service >/dev/null || true
fi
END
install /dev/stdin "$root/DEBIAN/prerm" <<'END'
#!/bin/sh
set -e
if [ "$1" = remove ] && [ -z "$DPKG_ROOT" ] && [ -d /run/systemd/system ]; then
    deb-systemd-invoke stop rkv-archive.service rkvd.service >/dev/null || true
fi
END
# The data stays, also after a purge: it may be the last copy.
install /dev/stdin "$root/DEBIAN/postrm" <<'END'
#!/bin/sh
set -e
if [ "$1" = purge ]; then
    # What `systemctl enable` has made.
    link=$DPKG_ROOT/etc/systemd/system/multi-user.target.wants/rkvd.service
    [ ! -L "$link" ] || rm "$link"
    [ ! -d "$DPKG_ROOT/var/lib/rkv" ] || echo "rkv: the data in /var/lib/rkv is kept"
fi
if [ -z "$DPKG_ROOT" ] && [ -d /run/systemd/system ]; then
    systemctl --system daemon-reload >/dev/null || true
fi
END

package=$out/rkv_${version}_$(dpkg --print-architecture).deb
dpkg-deb -Zgzip --root-owner-group --build "$root" "$package" >&2
echo "$package"
