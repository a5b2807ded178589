# Each failure ends the run with a message that names its cause.
fails() {
	cause=$1; shift
	if zorilla run $FLAGS "$@" 2>log; then return 1; fi
	cat log
	grep -q -e "$cause" log
}
dir=$(mktemp -d ../disks.XXXXXX)
qemu-img create -q -f qcow2 $dir/blank.qcow2 1M
qemu-img create -q -f qcow2 -F raw -b /etc/passwd $dir/backed.qcow2
# This disk has a boot sector that loops forever.
{ printf '\353\376'; head -c 508 /dev/zero; printf '\125\252'; } >$dir/loop.raw
truncate -s 1M $dir/loop.raw
qemu-img convert -O qcow2 $dir/loop.raw $dir/loop.qcow2
tar -C $dir -xf "$DEBIAN"
printf x | dd of=$dir/box-disk001.vmdk bs=1 seek=9999 conv=notrunc

fails 'No bootable device' --image $dir/blank.qcow2 true
(export ZORILLA_BOOT_TIMEOUT=10s; fails 'Booting from Hard Disk' --image $dir/loop.qcow2 true)
fails 'backing file' --image $dir/backed.qcow2 true
fails box-disk001.vmdk --image $dir/box.ovf true
sed -i 's/_64</_arm64</' $dir/box.ovf
sha1sum --tag $dir/box.ovf $dir/box-disk001.vmdk | sed "s,$dir/,," >$dir/box.mf
fails arm64 --image $dir/box.ovf true
fails --bind --image "$TINY" --bind /tmp true
fails --network --image "$TINY" -n 2 --network host true
fails 'exit 255' --image "$TINY" poweroff -f
fails no-such-program --image "$TINY" no-such-program
