package testbed

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/load"
)

// An NFSHost is a virtual machine with Debian 11, which has Linux 5.10 and glibc 2.31. It serves NFS to itself, because
// a namespace cannot do that. QEMU emulates its processor, so everything takes about twenty times as long as usual.
//
// The user alice has bash, and carol has tcsh. Their home directories and /nfs4 are on NFS 4.2, and /nfs3 is on NFS 3.
// Lmod has one module, greeting, which sets $GREETING.
type NFSHost struct {
	// Net has the keys of the host, and a client that reaches it at [NFSAddr].
	Net *Net
}

// NFSAddr is the address of an [NFSHost] in the client's network.
const NFSAddr = "127.0.0.1"

// emulatedTimeout limits the boot of an [NFSHost], and each command there, on an idle machine.
const emulatedTimeout = 3 * time.Minute

var (
	//go:embed nfs_disk.sh
	nfsDiskScript string
	//go:embed nfs_start.sh
	nfsStartScript []byte
)

// NFS boots an [NFSHost], and stops it when the test ends. The first call on a machine builds its disk, which takes
// about two minutes. NFS skips or fails the test as [Require] does.
func NFS(t testing.TB) *NFSHost {
	t.Helper()
	if runtime.GOARCH != "amd64" {
		t.Skip("needs an amd64 host")
	}
	Require(t, "qemu-system-x86", "e2fsprogs", "cpio")
	root := debian(t, "bullseye", "linux-image-amd64", "tiny-initramfs", "busybox-static", "kmod", "mount", "iproute2", "procps",
		"netbase", "tini", "openssh-server", "nfs-kernel-server", "python3", "tcsh", "lmod")
	system := Cached(t, "nfs-disk", nfsDiskScript, root)

	h := &NFSHost{Net: SSH(t).Net}
	dir := t.TempDir()
	if err := h.writeInitrd(t.Context(), dir, filepath.Join(system, "initrd")); err != nil {
		t.Fatalf("create the initial file system: %v", err)
	}

	console, err := os.Create(filepath.Join(dir, "console"))
	if err != nil {
		t.Fatal(err)
	}
	qemu := h.Net.Command(t.Context(), "qemu-system-x86_64", "-m", "2G", "-cpu", "Westmere", "-snapshot", "-no-reboot",
		"-display", "none", "-serial", "stdio",
		"-kernel", filepath.Join(system, "kernel"), "-initrd", filepath.Join(dir, "initrd"),
		"-append", "console=ttyS0 quiet panic=-1 mitigations=off no_timer_check cryptomgr.notests",
		"-drive", "format=raw,if=virtio,file="+filepath.Join(system, "disk"),
		"-nic", "user,model=virtio,restrict=on,hostfwd=tcp:"+NFSAddr+":22-:22")
	qemu.Stdout = console
	qemu.Stderr = console
	ownSession(qemu) // the kernel divides a busy processor among sessions first
	if err := qemu.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = qemu.Wait() // the end of the test has killed it
		if t.Failed() {
			t.Logf("console:\n%s", tail(console, 4096))
		}
		console.Close()
	})

	if err := h.await(t.Context(), emulatedTimeout, "true"); err != nil {
		t.Fatalf("boot Debian 11: %v", err)
	}
	return h
}

// writeInitrd creates dir/initrd, which is the archive base with the files of this boot. It adds the host's key to the
// client's known hosts.
func (h *NFSHost) writeInitrd(ctx context.Context, dir, base string) error {
	private, public, err := newKey("nfs")
	if err != nil {
		return err
	}
	authorized, err := os.ReadFile(h.Net.Key + ".pub")
	err = errors.Join(err,
		appendFile(h.Net.KnownHosts, NFSAddr+" "+string(public)),
		os.WriteFile(filepath.Join(dir, "host_key"), private, 0o600),
		os.WriteFile(filepath.Join(dir, "authorized_keys"), authorized, 0o644),
		os.WriteFile(filepath.Join(dir, "start"), nfsStartScript, 0o755))
	if err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, "sh", "-ec", `{ cat "$0"; ls host_key authorized_keys start | cpio --quiet -o -H newc; } >initrd`, base)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// Exec runs a shell command on the host as root, and returns its output.
func (h *NFSHost) Exec(ctx context.Context, command string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, load.Stretch(emulatedTimeout))
	defer cancel()
	out, err := h.Net.Command(ctx, "ssh", "-F", h.Net.SSHConfig, "-o", "ConnectTimeout=60", "root@"+NFSAddr, command).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, strings.TrimSpace(string(out)))
	}
	return string(out), err
}

// await repeats a command until it succeeds. The timeout is longer on a busy machine.
func (h *NFSHost) await(ctx context.Context, within time.Duration, command string) error {
	ctx, cancel := context.WithTimeout(ctx, load.Stretch(within))
	defer cancel()
	var last error
	err := poll(ctx, time.Second, func() (bool, error) {
		_, err := h.Exec(ctx, command)
		if ctx.Err() == nil {
			last = err
		}
		return err == nil, nil
	})
	if err != nil {
		return errors.Join(err, last)
	}
	return nil
}

// NoLeftovers fails the test unless all processes and files of alice and carol disappear within 30 s. It lists the files
// at the server, so it also finds those that an NFS client has renamed because they were open.
func (h *NFSHost) NoLeftovers(t testing.TB) {
	t.Helper()
	const check = `! { pgrep -a -u alice,carol; find /export /tmp /var/tmp /dev/shm ! -path /export/home/alice ! -path /export/home/carol ! -user root; } | head -n 50 | grep .`
	if err := h.await(context.Background(), leftoverTimeout, check); err != nil {
		t.Errorf("leftovers on the NFS host: %v", err)
	}
}
