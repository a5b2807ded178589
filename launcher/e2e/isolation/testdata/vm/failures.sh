# Each failure ends the run with a message that names its cause.
dir=$(mktemp -d ../disks.XXXXXX)
qemu-img create -q -f qcow2 $dir/blank.qcow2 1M
qemu-img create -q -f qcow2 -F raw -b /etc/passwd $dir/backed.qcow2
# This disk has a boot sector that loops forever.
{ printf '\353\376'; head -c 508 /dev/zero; printf '\125\252'; } >$dir/loop.raw
truncate -s 1M $dir/loop.raw
qemu-img convert -O qcow2 $dir/loop.raw $dir/loop.qcow2
tar -C $dir -xf "$DEBIAN"
printf x | dd of=$dir/box-disk001.vmdk bs=1 seek=9999 conv=notrunc

refused 'No bootable device' run --image $dir/blank.qcow2 true
(export ZORILLA_BOOT_TIMEOUT=10s; refused 'Booting from Hard Disk' run --image $dir/loop.qcow2 true)
refused 'backing file' run --image $dir/backed.qcow2 true
refused box-disk001.vmdk run --image $dir/box.ovf true
sed -i 's/_64</_arm64</' $dir/box.ovf
sha1sum --tag $dir/box.ovf $dir/box-disk001.vmdk | sed "s,$dir/,," >$dir/box.mf
refused arm64 run --image $dir/box.ovf true
refused --network run $FLAGS -n 2 --network host true
refused 'exit 255' run $FLAGS poweroff -f
refused no-such-program run $FLAGS no-such-program
