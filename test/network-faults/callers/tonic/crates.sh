#!/usr/bin/env bash
# Downloads the sources of tonic and its dependencies into a directory. The Debian 13 packages are unpacked instead of
# installed, because older Debian releases do not have them and only cargo reads them.
#   crates.sh DIR        does nothing if DIR already has them
set -euo pipefail
crates=${1:?usage: crates.sh DIR}
! compgen -G "$crates/tonic-*" >/dev/null || exit 0
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$crates" "$work"/{lists/partial,cache/archives/partial,parts,packages,root}
mirror=$(apt-get indextargets --format '$(REPO_URI)' | grep -m 1 '/debian/*$')
echo "deb $mirror trixie main" >"$work/sources.list"
apt() {
  apt-get -qq -o APT::Sandbox::User=root -o Dir::Etc::sourcelist="$work/sources.list" -o Dir::Etc::sourceparts="$work/parts" \
    -o Dir::State::lists="$work/lists" -o Dir::Cache="$work/cache" "$@"
}
apt update
names=$(apt install --simulate --no-install-recommends librust-tonic-dev | awk '$1 == "Inst" && $2 ~ /^librust-/ { print $2 }')
cd "$work/packages"
# shellcheck disable=SC2086
apt download $names
for package in *.deb; do dpkg-deb --extract "$package" "$work/root"; done
cp -rL "$work/root/usr/share/cargo/registry/." "$crates"
