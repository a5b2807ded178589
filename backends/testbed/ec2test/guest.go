package ec2test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

const offFile = "/run/powered-off"

// Boot runs user data on a host in the way that cloud-init runs a boothook. Like cloud-init, it waits
// until the script's output is closed. The host's poweroff command is replaced by one that only makes
// [PoweredOff] return true.
func Boot(ctx context.Context, h *testbed.Host, userData []byte) error {
	script, ok := bytes.CutPrefix(userData, []byte("#cloud-boothook\n"))
	if !ok {
		return errors.New("the user data is not a cloud-init boothook")
	}
	err := errors.Join(replacePoweroff(h), h.WriteFile("/root/boothook", script, 0o700))
	if err == nil {
		_, err = h.Exec(ctx, "sh", "/root/boothook")
	}
	return err
}

func replacePoweroff(h *testbed.Host) error {
	return h.WriteFile("/usr/local/sbin/poweroff", []byte("#!/bin/sh\n: >"+offFile+"\n"), 0o700)
}

// downloadScript downloads cloud-init and those of its Python dependencies that this machine lacks.
const downloadScript = `apt-get download cloud-init $(apt-get install -s --no-install-recommends cloud-init | awk '/^Inst (lib)?(python|yaml)/ { print $2 }')`

// cloudInitScript runs the four boot stages of cloud-init. It disables the disk modules, which would act
// on this machine's disks, and the locale module, which is slow.
const cloudInitScript = `set -e
for deb in *.deb; do dpkg-deb --fsys-tarfile "$deb" | tar -x --keep-directory-symlink -C /; done
sed -i -E '/- (growpart|resizefs|disk.setup|mounts|grub.dpkg|locale)$/d' /etc/cloud/cloud.cfg
echo '{datasource_list: [NoCloud], network: {config: disabled}}' >/etc/cloud/cloud.cfg.d/99_test.cfg
seed=/var/lib/cloud/seed/nocloud
mkdir -p $seed
mv user-data $seed
echo 'instance-id: i-1' >$seed/meta-data
for stage in 'init --local' init 'modules --mode config' 'modules --mode final'; do cloud-init $stage; done`

// BootByCloudInit is like [Boot], but uses Debian's cloud-init. It downloads the package to dir and
// unpacks it only on the host, because an installed cloud-init would reconfigure this machine at its next
// boot.
func BootByCloudInit(ctx context.Context, h *testbed.Host, userData []byte, dir string) error {
	download := exec.CommandContext(ctx, "sh", "-c", downloadScript)
	download.Dir = dir
	if out, err := download.CombinedOutput(); err != nil {
		return fmt.Errorf("download cloud-init: %w\n%s", err, out)
	}
	packages, err := filepath.Glob(filepath.Join(dir, "*.deb"))
	for _, path := range packages {
		data, readErr := os.ReadFile(path)
		err = errors.Join(err, readErr, h.WriteFile("/root/"+filepath.Base(path), data, 0o600))
	}
	if err = errors.Join(err, replacePoweroff(h), h.WriteFile("/root/user-data", userData, 0o600)); err == nil {
		_, err = h.Exec(ctx, "sh", "-c", cloudInitScript)
	}
	return err
}

// PoweredOff reports whether a host has run poweroff.
func PoweredOff(h *testbed.Host) bool {
	_, err := h.ReadFile(offFile)
	return err == nil
}
