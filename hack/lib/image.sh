# shellcheck shell=bash
# Functions to build the image of hack/Dockerfile from an existing daemon. Source this from the root
# of the repository.

# glibc loads these at run time, so ldd does not list them. Newer versions have them built in.
readonly NAME_SERVICES=(libnss_files.so.2 libnss_dns.so.2)

# The public CAs of Debian's package ca-certificates. The bundle in /etc/ssl also has the private CAs of this machine.
readonly PUBLIC_CAS=/usr/share/ca-certificates/mozilla

# Prints the libraries that a program is linked to, and its loader. Nothing for a static program.
linked_to() { { ldd "$1" 2>/dev/null || true; } | awk '/=> \// { print $3 } $1 ~ /^\// { print $1 }'; }

# add_public_cas ROOT: adds the CAs with which `rkv` verifies https servers, and their licence.
add_public_cas() {
    if [[ ! -d $PUBLIC_CAS ]]; then
        echo "$PUBLIC_CAS is missing, so the image has no CAs: a relay to https will need --receiver-cacert" >&2
        return
    fi
    install -d "$1/etc/ssl/certs"
    # Unlike cat, awk ends the last line of each file.
    awk 1 "$PUBLIC_CAS"/*.crt >"$1/etc/ssl/certs/ca-certificates.crt"
    install -D -m 644 -t "$1/usr/share/doc/ca-certificates" /usr/share/doc/ca-certificates/copyright
}

# prepare_context DAEMON FOLDER: collects the files that the Dockerfile copies. The command line is beside the daemon.
prepare_context() {
    local daemon=$1 root=$2/root lib name program
    # All users of the container must be able to read the files.
    umask 022
    install -d "$root/etc" "$2/owned/data"
    install -d -m 1777 "$root/tmp"
    add_public_cas "$root"
    for program in "$daemon" "$(dirname "$daemon")/rkv"; do
        install -D "$program" "$root/usr/bin/$(basename "$program")"
        # Debug information is most of the file. strip is optional.
        strip "$root/usr/bin/$(basename "$program")" 2>/dev/null || true
    done

    local licences
    licences=$(dirname "$daemon")/THIRD-PARTY-LICENCES.txt
    [[ ! -e $licences ]] || install -D -m 644 -t "$root/usr/share/doc/rkv" LICENSE "$licences"

    # The loader expects the libraries at the paths that ldd prints.
    while read -r lib; do
        install -D "$lib" "$root$lib"
        [[ ${lib##*/} == libc.so.* ]] || continue
        for name in "${NAME_SERVICES[@]}"; do
            [[ -e ${lib%/*}/$name ]] || continue
            linked_to "${lib%/*}/$name" | while read -r needed; do install -D "$needed" "$root$needed"; done
            install -D "${lib%/*}/$name" "$root${lib%/*}/$name"
        done
    done < <(linked_to "$daemon" && linked_to "$(dirname "$daemon")/rkv")

    echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
    echo 'rkv:x:10001:10001:rkv:/data:/sbin/nologin' >"$root/etc/passwd"
    echo 'rkv:x:10001:' >"$root/etc/group"
}

# build_image DAEMON TAG: builds the image and tests that it starts.
build_image() (
    daemon=$1 tag=$2
    context=$(mktemp -d)
    trap 'rm -rf "$context"' EXIT
    prepare_context "$daemon" "$context"
    # Hide the output unless it fails: the classic builder prints a deprecation warning each time.
    if ! output=$({ docker build --quiet --force-rm --tag "$tag" --file hack/Dockerfile "$context" &&
        docker run --rm --network none "$tag" --version; } 2>&1); then
        echo "the image $tag cannot be built from $daemon:" >&2
        echo "$output" >&2
        return 1
    fi
)

# archive_images DAEMON TAG: prints an archive for `docker load`, with the images TAG and TAG-root. Needs no engine.
archive_images() (
    set -euo pipefail
    # Without a registry in the name, buildah would add "localhost/". Docker leaves this one out.
    tag=docker.io/library/$2
    temporary=$(mktemp -d)
    buildah=(buildah --root "$temporary/storage" --runroot "$temporary/run" --storage-driver vfs)
    # Only buildah can remove files of the image's user, unless this is root.
    trap '"${buildah[@]}" rmi --all --force >/dev/null; rm -rf "$temporary"' EXIT
    prepare_context "$1" "$temporary/context"
    # The format of OCI has no health check.
    build=("${buildah[@]}" build --quiet --format docker --isolation chroot --pull-never --identity-label=false)
    "${build[@]}" --tag "$tag" --file hack/Dockerfile "$temporary/context" >/dev/null
    # kubeadm's manifest for etcd names no user, and only root can read its keys.
    printf 'FROM %s\nUSER 0:0\n' "$tag" | "${build[@]}" --layers --tag "$tag-root" --file - "$temporary/context/owned" >/dev/null

    # buildah writes one image per archive. Files are named by their content, so only the manifests need merging.
    cd "$temporary"
    mkdir merged
    for each in "$tag" "$tag-root"; do
        "${buildah[@]}" push --quiet "$each" "docker-archive:one.tar:$each"
        tar --extract --file one.tar --directory merged --exclude '*/*' --exclude repositories
        cat merged/manifest.json >>manifests
        rm one.tar merged/manifest.json
    done
    cd merged
    sed 's/\]\[/,/' ../manifests >manifest.json
    tar --create --owner=0 --group=0 --numeric-owner -- *
)
