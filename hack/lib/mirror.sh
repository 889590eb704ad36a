# shellcheck shell=bash

# mirror FOLDER: makes the folder a copy of this checkout, with its history and its uncommitted changes. Only files whose
# content differs are written, so cargo, which compares the times of files, rebuilds only what has changed.
mirror() {
    local copy=$1 tree
    local -a here=(env "GIT_INDEX_FILE=$copy/.git/source-index" git "--git-dir=$copy/.git" "--work-tree=$PWD")
    git init --quiet "$copy"
    git -C "$copy" fetch --quiet --update-shallow "$PWD" HEAD
    git -C "$copy" update-ref HEAD FETCH_HEAD
    "${here[@]}" read-tree HEAD
    "${here[@]}" add --all
    tree=$("${here[@]}" write-tree)
    git -C "$copy" read-tree -u --reset "$tree"
    git -C "$copy" clean --quiet --force -d
}
