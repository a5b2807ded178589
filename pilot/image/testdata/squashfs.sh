#!/bin/sh
# Creates the squashfs files of the tests in the current directory. It needs mksquashfs.
set -eu
umask 022
root=$(mktemp -d)
cd "$root"
mkdir -p .singularity.d/env many empty
echo run >.singularity.d/runscript
touch .singularity.d/env/90-b.sh .singularity.d/env/10-a.sh .singularity.d/env/notes
yes block | head -c 10000 >blocks
truncate -s 20000 sparse
echo end >>sparse
echo linked >first
ln first second
ln -s /first link
for i in $(seq 300); do echo "$i" >"many/$i"; done
chmod 4755 blocks
chmod 555 empty
chmod 755 .
cd "$OLDPWD"
for method in gzip zstd xz; do
	mksquashfs "$root" $method.sqfs -noappend -quiet -no-progress -nopad -comp $method -b 4096 -all-root \
		-all-time 1577934245 -mkfs-time 0 -p 'null c 666 0 0 1 3'
done
truncate -s 96 xz.sqfs # only the header is read
find "$root/many" -delete
mksquashfs "$root" plain.sqfs -noappend -quiet -no-progress -nopad -noI -noF -b 4096 -all-root -all-time 0 -mkfs-time 0 # for fuzzing
find "$root" -delete
