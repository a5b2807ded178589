package main

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// The smoke tests run each main use once, as a user would type it, and check that nothing is left. Those of the
// cloud and the web page are in launcher/e2e.

func TestSmokeJar(t *testing.T) {
	long.Require(t)
	atCluster(t, testbed.SGE, "smoke/jar", "JAR="+buildFirstCapture(t))
}

func TestSmokeGRAM(t *testing.T) {
	long.Require(t)
	t.Parallel()
	grid := gatekeeper.Grid(t, testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 1})
	das := grid.Clusters[0]
	e2e.Masquerade(t, das)

	home := t.TempDir()
	ca := gatekeeper.NewCA(t, "testbed")
	gatekeeper.Start(t, das.Head, ca)
	ca.Install(t, home, ca.Issue(t, gatekeeper.User))

	atGrid(t, grid, "smoke/gram",
		"JAR="+buildFirstCapture(t),
		"GLOBUS="+filepath.Join(home, ".globus"),
		"LAB="+grid.Plain.Addr,
		"DAS="+das.Head.Addr)
}

// buildFirstCapture builds the application of the Zorilla paper as its README says, and returns the jar's path.
func buildFirstCapture(t *testing.T) string {
	t.Helper()
	testbed.Require(t)
	dir := t.TempDir()
	const build = `javac --release 8 -d "$0/classes" *.java ../pool/Pool.java && jar cfe "$0/app.jar" FirstCapture -C "$0/classes" .`
	cmd := exec.CommandContext(t.Context(), "sh", "-c", build, dir)
	cmd.Dir = "../../examples/firstcapture"
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build the jar: %v\n%s", err, out)
	}
	return filepath.Join(dir, "app.jar")
}

func TestSmokeUV(t *testing.T) {
	long.Require(t)
	atBareHost(t, "smoke/uv", "TOOLS="+testbed.Venv(t, "uv", "uv"))
}

func TestSmokeContainer(t *testing.T) {
	long.Require(t)
	testbed.Require(t, "busybox-static")
	image := filepath.Join(t.TempDir(), "image.tar")
	if err := writeBusyboxImage(image); err != nil {
		t.Fatal(err)
	}
	atBareHost(t, "smoke/container", "IMAGE="+image)
}
