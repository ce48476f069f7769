#!/bin/sh
# Install the example on a gateway. This stops Samba, and keeps numbered backups of replaced files.
set -eu
member=${1:?Usage: install.sh premises|cloud}
cd "$(dirname "$0")"
install -D --backup=numbered -m 644 "agent-$member.yaml" /etc/quorate/agent.yaml
install -D --backup=numbered -m 644 smb.conf /etc/samba/smb.conf
install -D -m 644 smbd-drop-in.conf /etc/systemd/system/smbd.service.d/quorate.conf
install -m 644 files-sync.service files-sync.timer /etc/systemd/system/
install files-ha files-data /usr/local/bin/
mkdir -p /srv/files
systemctl daemon-reload
systemctl stop smbd.service
systemctl enable --now files-sync.timer

key=/etc/quorate/files-sync.key
[ -e $key ] || ssh-keygen -q -t ed25519 -N '' -f $key
echo "Add this line to /root/.ssh/authorized_keys on the other gateway:" >&2
echo "restrict,command=\"/usr/local/bin/files-data serve\" $(cat $key.pub)"
