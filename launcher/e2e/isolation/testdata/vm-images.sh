# Build the disks of three virtual machines in the directory $1, unless it exists. $2 is a root file system with systemd
# and cloud-init. $3 is an OVF descriptor for the disk box-disk001.vmdk. $4 is the archive of a container image.
#
#   debian.ova   boots that system, with Debian's kernel. It has the format in which VirtualBox exports appliances.
#   tiny.qcow2   has only the kernel and BusyBox, and runs the seed's script itself. It boots in seconds, with
#                a BIOS or with EFI.
#   image.qcow2  boots like tiny.qcow2, but has the files of the container image.
set -e
out=$1 system=$2 descriptor=$3 image=$4
mkdir -p "${out%/*}"
exec 9>"$out.lock"
flock 9
[ ! -d "$out" ] || exit 0
work=$(mktemp -d)
trap 'find "$work" -xdev -delete' EXIT
cd "$work"
mkdir disks initrd initrd/bin initrd/dev initrd/proc initrd/sys initrd/etc initrd/root initrd/run initrd/tmp

apt-get download -qq "$(apt-cache depends linux-image-amd64 | awk '/Depends: linux-image/ { print $2 }')"
dpkg -x ./*.deb kernel
[ -d kernel/lib ] || ln -s usr/lib kernel/lib
version=$(ls kernel/lib/modules)
depmod -b kernel "$version"
for module in ahci ata_piix sd_mod virtio_pci virtio_blk virtio_scsi virtio_net virtio_console virtio_rng crc32c_generic ext4 isofs; do
	modprobe -d kernel -S "$version" --show-depends $module
done | awk '$1 == "insmod" && !seen[$2]++ { print $2 }' | while read -r file; do
	name=$(basename "$file" .xz)
	xz -dcf "$file" >"initrd/$name"
	echo "insmod /$name" >>initrd/modules
done

cp /bin/busybox initrd/bin
cat >initrd/init <<'END'
#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
mount -t proc proc /proc
mount -t sysfs sys /sys
. /modules
if [ -n "$system" ]; then
	until mount "$(findfs LABEL=system)" /root; do sleep 1; done
	umount /dev /proc /sys
	exec switch_root /root /sbin/init
fi
mkdir -p /usr/bin
ln -s /bin/env /usr/bin
echo 'export PATH=/opt/tiny/bin:/bin' >/etc/profile
. /start
END
cat >initrd/start <<'END'
ip link set lo up
ip link set eth0 up
ip address add 10.0.2.15/24 dev eth0
ip route add default via 10.0.2.2
echo '127.0.0.1 localhost' >/etc/hosts
mkdir /seed
mount -r "$(findfs LABEL=CIDATA)" /seed
sh /seed/user-data
exec sleep 1000000
END
chmod +x initrd/init
(cd initrd && find . | cpio --quiet -o -H newc) | gzip -1 >initrd.gz

# boot_disk SIZE OPTIONS writes disk.raw with a boot partition of 32 MiB, and a second one that fills the rest.
boot_disk() {
	rm -f disk.raw boot.fat
	mkfs.vfat -C boot.fat 32768 >/dev/null
	options="initrd=initrd.gz console=ttyS0 quiet no_timer_check cryptomgr.notests $2"
	printf 'DEFAULT linux\nLABEL linux\nLINUX vmlinuz.efi\nAPPEND %s\n' "$options" >syslinux.cfg
	printf 'fs0:\r\nvmlinuz.efi %s\r\n' "$options" >startup.nsh
	mcopy -i boot.fat kernel/boot/vmlinuz-* ::vmlinuz.efi
	mcopy -i boot.fat initrd.gz syslinux.cfg startup.nsh ::
	syslinux boot.fat
	truncate -s "$1" disk.raw
	printf '1MiB,32MiB,ef,*\n33MiB,,83\n' | sfdisk -q disk.raw
	dd if=/usr/lib/syslinux/mbr/mbr.bin of=disk.raw conv=notrunc status=none
	dd if=boot.fat of=disk.raw bs=1M seek=1 conv=notrunc status=none
}

boot_disk 40M ''
qemu-img convert -f raw -O qcow2 disk.raw disks/tiny.qcow2

mkdir -p image/busybox
tar -xOf "$image" layer.tar | tar -x -C image
cp /bin/busybox image/busybox
cat - initrd/start >image/sbin/init <<'END'
#!/bin/sh
/busybox/busybox --install -s /busybox
export PATH=/usr/bin:/usr/sbin:/busybox
mount -t devtmpfs dev /dev
mount -t proc proc /proc
mount -t sysfs sys /sys
mkdir /dev/shm
END
chmod +x image/sbin/init
boot_disk 1G system=yes
mke2fs -q -t ext4 -L system -d image -E offset=$((33 << 20)) disk.raw 990M
qemu-img convert -f raw -O qcow2 disk.raw disks/image.qcow2

boot_disk 1G system=yes
mke2fs -q -t ext4 -L system -d "$system" -E offset=$((33 << 20)) disk.raw 990M
qemu-img convert -f raw -O vmdk -o subformat=streamOptimized disk.raw box-disk001.vmdk
cp "$descriptor" box.ovf
sha1sum --tag box.ovf box-disk001.vmdk >box.mf
tar -cf disks/debian.ova box.ovf box-disk001.vmdk box.mf
mv disks "$out.new"
mv "$out.new" "$out"
