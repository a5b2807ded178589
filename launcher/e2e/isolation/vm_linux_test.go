package isolation_test

import (
	"cmp"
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

// buildImages returns the directory with the images of testdata/vm-images.sh. They are cached for later tests.
func buildImages(t *testing.T) string {
	t.Helper()
	long.Require(t)
	if runtime.GOARCH != "amd64" {
		t.Skip("needs an amd64 host")
	}
	testbed.Require(t, "qemu-system-x86", "qemu-utils", "ovmf", "busybox-static", "syslinux", "syslinux-common", "mtools", "dosfstools",
		"e2fsprogs", "fdisk", "cpio", "kmod", "xz-utils", "libopenmpi-dev", "python3-cloudpickle")
	const script = "testdata/vm-images.sh"
	text, err := os.ReadFile(script)
	if err != nil {
		t.Fatal(err)
	}
	system := ec2test.Debian(t, "bookworm").Root()
	image := e2e.DebianImage(t)
	dir := filepath.Join(filepath.Dir(system), fmt.Sprintf("images-%.4x", sha256.Sum256(append(text, image...))))
	imageTool(t, ".", `sh "$1" "$2" "$3" "$PWD/../../../pilot/vm/appliance/testdata/virtualbox.ovf" "$4"`, script, dir, system, image)
	return dir
}

// TestMachineFeatures runs the feature scripts and those of testdata/vm, which also get an appliance in $DEBIAN. A boot
// is slow without KVM, so only the scripts that use the network run in a sandbox too.
func TestMachineFeatures(t *testing.T) {
	images := buildImages(t)
	b := sandboxHosts(t)
	bin := e2e.BuildPrograms(t)
	for _, c := range []struct {
		name, image string
		level       wire.SandboxLevel
		scripts     []string
	}{
		{"plain", "image.qcow2", "", []string{allFeatures}},
		{"full", "image.qcow2", wire.SandboxFull, []string{"features/access", "features/gang"}},
		{"landlock", "image.qcow2", wire.SandboxLandlock, []string{"features/access"}},
		{"tiny", "tiny.qcow2", "", []string{"vm/failures", "vm/worker"}},
		{"appliance", "debian.ova", "", []string{"vm/debian"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := scriptRunner{
				bench:  b,
				bin:    bin,
				host:   useAsLab(t, b, string(cmp.Or(c.level, wire.SandboxFull))),
				driver: "vm",
				level:  c.level,
				image:  filepath.Join(images, c.image),
				env:    []string{"DEBIAN=" + filepath.Join(images, "debian.ova")},
			}
			r.run(t, c.scripts...)
		})
	}
	b.Net.NoLeftovers(t)
}

// A pilot that is killed leaves neither QEMU nor an overlay.
func TestMachineKilledPilot(t *testing.T) {
	tiny := filepath.Join(buildImages(t), "tiny.qcow2")
	requireImageTools(t)
	w := testbed.WideArea(t, testbed.Place{Name: "lab", Inner: 1})
	b := e2e.NewBenchIn(t, w.Net)
	host := w.Sites[0].Inner[0]
	spec := workload.Spec{Dir: t.TempDir(), Image: tiny, Command: []string{"sleep", "1000"}, JobOptions: workload.JobOptions{OnFailure: "cancel"}}
	job, err := workload.Resolve(workload.FullSpec{Spec: spec}, workload.Target{Remote: true})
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
