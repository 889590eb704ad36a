# shellcheck shell=bash
# The tools that `hack/setup.sh --console` installs.

tools=${XDG_DATA_HOME:-$HOME/.local/share}/rkv
# conda-forge's tsc finds its files by this variable.
export CONDA_PREFIX=$tools/web PATH=$tools/web/bin:$PATH

with_biome() {
    if command -v biome >/dev/null; then
        biome "$@"
    else
        echo "biome is missing, so only the types are checked. It comes from conda-forge, with micromamba" >&2
    fi
}
