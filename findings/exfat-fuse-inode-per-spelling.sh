#!/usr/bin/env bash
# exfat-fuse 1.3.0+git20220115 (Debian 12): each spelling of a name has an inode number of its own.
#
# Guess:     exFAT ignores case, so `photo` and `PHOTO` are one file, with one st_ino.
# Behaviour: both names read the same file and the folder lists one entry, but their st_ino differ.
#            So `test -ef`, and every program that compares device and inode, takes them for two files.
# Seen:      entries=1 contents=same inodes=different
# For us:    `get --force` must not use inode numbers to notice that two names of a folder collide
#            (src/cli/local/write-folder.ts).
#
# Needs root, Debian 12, FUSE and a loop device. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d) loop=
trap 'cd /; umount "$work/mnt" 2>/dev/null; [ -z "$loop" ] || losetup -d "$loop"; rm -rf "$work"' EXIT
cd "$work"
apt-get download -qq exfat-fuse=1.3.0+git20220115-2 exfatprogs=1.2.0-1+deb12u1 2>/dev/null
for package in ./*.deb; do dpkg -x "$package" tools; done
tool() { find "$work/tools" -name "$1" -type f | head -1; }

truncate -s 16M image
"$(tool mkfs.exfat)" image >/dev/null
loop=$(losetup --find --show image)
mkdir mnt
"$(tool mount.exfat-fuse)" "$loop" mnt >/dev/null

echo bytes >mnt/photo
contents=$(cmp -s mnt/photo mnt/PHOTO && echo same || echo different)
inodes=$([ mnt/photo -ef mnt/PHOTO ] && echo same || echo different)
seen="entries=$(ls mnt | wc -l) contents=$contents inodes=$inodes"
echo "$seen"
[ "$seen" = 'entries=1 contents=same inodes=different' ]
