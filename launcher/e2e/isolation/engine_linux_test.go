package isolation_test

import (
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// TestEngines runs the scripts of testdata/engines and testdata/features on hosts where only a container engine can run
// an image. The scripts also get the name of the engine in $ENGINE.
func TestEngines(t *testing.T) {
	long.Require(t)
	testbed.Require(t, "mmdebstrap", "libopenmpi-dev", "python3-cloudpickle", "podman", "runc", "uidmap", "docker.io")
	apptainer := testbed.Conda(t, "apptainer", "apptainer")
	bin := e2e.BuildPrograms(t)
	image := e2e.DebianImage(t)
	own := []string{"engines/*"}
	all := []string{"engines/*", allFeatures}
	for _, c := range []struct {
		engine  string
		host    testbed.Oddity // its name selects a setup in testdata/install-engine.sh
		scripts []string
	}{
		{"apptainer", testbed.NoUserNamespaces("setuid"), all},
		{"apptainer", testbed.EnginesOnly("rootless"), own},
		{"podman", testbed.EnginesOnly("podman"), all},
		{"podman", testbed.EnginesOnly("subuid"), own},
		{"docker", testbed.NoUserNamespaces("docker"), all},
	} {
		t.Run(c.host.Name, func(t *testing.T) {
			c.host.Setup = engineSetup(t, c.host.Name, apptainer)
			bare := testbed.NoUserNamespaces("bare")
			bare.Setup = engineSetup(t, bare.Name, "")
			b := e2e.NewBenchIn(t, testbed.OddHosts(t, c.host, bare).Net)
			host := useAsLab(t, b, c.host.Name, bare.Name)
			defer b.Net.NoLeftovers(t)
			if c.engine == "docker" {
				defer startDocker(t, host)()
			}
			r := scriptRunner{bench: b, bin: bin, host: host, driver: "engine", image: image, env: []string{"ENGINE=" + c.engine}}
			r.run(t, c.scripts...)
		})
	}
}

// engineSetup returns the script that leaves a host with at most one engine.
func engineSetup(t *testing.T, host, apptainer string) string {
	script, err := os.ReadFile("testdata/install-engine.sh")
	if err != nil {
		t.Fatal(err)
	}
	return "set -- " + host + " '" + apptainer + "'\n" + string(script)
}

// startDocker starts Docker's daemon on a host. The function stop checks that Docker has no image or container, and
// removes the daemon with its files.
func startDocker(t *testing.T, h *testbed.Host) (stop func()) {
	daemon := &exec.Cmd{Path: "/usr/sbin/dockerd", Args: []string{"dockerd"}}
	if err := h.Start("root", daemon); err != nil {
		t.Fatal(err)
	}
	isEmpty := func() bool {
		output, err := h.Exec(t.Context(), "sh", "-ec", "docker images -aq; docker ps -aq")
		return err == nil && len(output) == 0
	}
	e2e.Eventually(t, "Docker answers", time.Minute, isEmpty)
	return func() {
		e2e.Eventually(t, "Docker has no image or container", time.Minute, isEmpty)
		daemon.Process.Signal(syscall.SIGTERM)
		daemon.Wait()
		e2e.OnHost(t, h, "rm -rf /run/docker* /run/containerd; rmdir /sys/fs/cgroup/zorilla-testbed || true")
	}
}
