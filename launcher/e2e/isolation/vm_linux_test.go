package isolation_test

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/ec2test"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// buildGuests returns the paths of the two images of testdata/vm-guests.sh. They are cached for later tests.
func buildGuests(t *testing.T) (tiny, debian string) {
	t.Helper()
	long.Require(t)
	if runtime.GOARCH != "amd64" {
		t.Skip("needs an amd64 host")
	}
	testbed.Require(t, "qemu-system-x86", "qemu-utils", "ovmf", "busybox-static", "syslinux", "syslinux-common", "mtools", "dosfstools",
		"e2fsprogs", "fdisk", "cpio", "kmod", "xz-utils", "python3-cloudpickle")
	const script = "testdata/vm-guests.sh"
	text, err := os.ReadFile(script)
	if err != nil {
		t.Fatal(err)
	}
	system := ec2test.Debian(t, "bookworm").Root()
	dir := filepath.Join(filepath.Dir(system), fmt.Sprintf("guests-%.4x", sha256.Sum256(text)))
	imageTool(t, ".", `sh "$1" "$2" "$3" "$PWD/../../../pilot/vm/appliance/testdata/virtualbox.ovf"`, script, dir, system)
	return filepath.Join(dir, "tiny.qcow2"), filepath.Join(dir, "debian.ova")
}

// TestMachineFeatures runs the scripts of testdata/vm. They get the images in $TINY and $DEBIAN, and otherwise the
// same variables as in [TestFeatures]. A boot is slow without KVM, so only some scripts run in a sandbox too.
func TestMachineFeatures(t *testing.T) {
	tiny, debian := buildGuests(t)
	b := sandboxHosts(t)
	bin := e2e.BuildPrograms(t)
	for _, c := range []struct {
		script string
		level  wire.SandboxLevel
	}{
		{script: "failures"},
		{script: "worker"},
		{script: "worker", level: wire.SandboxFull},
		{script: "worker", level: wire.SandboxLandlock},
		{script: "sweep"},
		{script: "script"},
		{script: "gang"},
		{script: "gang", level: wire.SandboxFull},
		{script: "debian"},
	} {
		name, host, flags := c.script, string(wire.SandboxFull), ""
		if c.level != "" {
			host = string(c.level)
			name += "-" + host
			flags = "--sandbox"
		}
		t.Run(name, func(t *testing.T) {
			env := []string{"FLAGS=" + flags, "LEVEL=" + string(c.level), "TINY=" + tiny, "DEBIAN=" + debian, "HOST=" + useAsLab(t, b, host).Addr}
			runScript(t, b, bin, "testdata/vm/"+c.script+".sh", env)
		})
	}
	b.Net.NoLeftovers(t)
}

// A pilot that is killed leaves neither QEMU nor an overlay.
func TestMachineKilledPilot(t *testing.T) {
	tiny, _ := buildGuests(t)
	requireImageTools(t)
	w := testbed.WideArea(t, testbed.Place{Name: "lab", Inner: 1})
	b := e2e.NewBenchIn(t, w.Net)
	host := w.Sites[0].Inner[0]
	spec := workload.Spec{Dir: t.TempDir(), Image: tiny, Command: []string{"sleep", "1000"}, OnFailure: "cancel"}
	job, err := workload.Resolve(spec, workload.Target{Remote: true})
	if err != nil {
		t.Fatal(err)
	}
	live := b.Start(*job, b.Cluster(w.Sites[0], ""), nil)
	e2e.Eventually(t, "the command has a stub", 5*time.Minute, func() bool {
		found, err := host.Processes(t.Context(), " vm run ")
		return err == nil && len(found) > 0
	})
	b.Exec(host, append([]string{"kill", "-KILL"}, b.Agents(host, live.Name, "pilot")...)...)
	if r := live.End(2 * time.Minute); r.Exit == 0 {
		t.Error("the run succeeded")
	}
	w.NoLeftovers(t)
}
