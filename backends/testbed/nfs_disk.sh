# Turn the root file system $1 into the files with which QEMU boots it: kernel, disk and initrd. The initrd needs a
# second archive with the files start, host_key and authorized_keys. It copies those to /boot and runs the first.
root=$1
cp "$root"/boot/vmlinuz-* kernel
mkfs.ext4 -q -d "$root" disk 2G

mkdir -p files/dev files/new
cd files
cp "$root/bin/busybox" .
chroot "$root" modprobe -S "$(ls "$root/lib/modules")" -a --show-depends virtio_pci virtio_blk crc32c_generic ext4 |
	awk '$1 == "insmod" && !seen[$2]++ { print $2 }' | while read -r module; do
	cp "$root$module" .
	echo "/busybox insmod /${module##*/}"
done >modules
cat >init <<'END'
#!/busybox sh
. /modules
/busybox mount -t devtmpfs dev /dev
/busybox mount -t ext4 /dev/vda /new
/busybox cp -p /start /host_key /authorized_keys /new/boot
exec /busybox switch_root /new /boot/start
END
chmod +x init
find . | cpio --quiet -o -H newc >../initrd
