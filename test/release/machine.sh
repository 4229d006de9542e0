#!/usr/bin/env bash
# Runs FOLDER/run as root in a temporary systemd container, and prints its output: `unshare --mount test/release/machine.sh FOLDER`.
# The container is an overlay of the host's file system, without this clone and without the host's enabled services. The files of FOLDER
# are in /srv. All changes are discarded afterwards.
set -euo pipefail
clone=$(realpath "$(dirname "$0")/../..")
log=$1/boot
machine=$1/machine
root=$machine/root
mkdir "$machine"
mount -t tmpfs none "$machine"
mkdir "$machine"/{changes,work,root}
mount -t overlay overlay -o "lowerdir=/,upperdir=$machine/changes,workdir=$machine/work" "$root"
find "$1" -maxdepth 1 -type f -exec cp --target-directory="$root/srv" {} +
rm -rf "$root"/etc/systemd/system/*.wants "$root"/{etc/machine-id,usr/sbin/policy-rc.d}
touch "$root/etc/machine-id"
cat >"$root/etc/systemd/system/run.service" <<'EOT'
[Unit]
SuccessAction=exit-force
FailureAction=exit-force
[Service]
Type=oneshot
Environment=PATH=/usr/sbin:/usr/bin:/sbin:/bin
ExecStart=/bin/bash /srv/run
StandardOutput=file:/srv/output
StandardError=inherit
EOT
mkdir "$root/etc/systemd/system/multi-user.target.wants"
ln -s ../run.service "$root/etc/systemd/system/multi-user.target.wants/"
systemd-nspawn --register=no --keep-unit --private-network --tmpfs="$clone" --tmpfs=/tmp:noexec --directory="$root" \
  --boot systemd.unit=multi-user.target </dev/null >"$log" 2>&1 || { cat "$log"; exit 1; }
cat "$root/srv/output"
