package isolation_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestFeatures runs the feature scripts at each level of sandbox, in a container, and in both. [TestEngines] and
// [TestMachineFeatures] run the same scripts.
func TestFeatures(t *testing.T) {
	long.Require(t)
	testbed.Require(t, "mmdebstrap", "libopenmpi-dev", "python3-cloudpickle", "python3-joblib")
	b := sandboxHosts(t)
	bin := e2e.BuildPrograms(t)
	debian := e2e.DebianImage(t)
	for _, c := range []struct {
		name, host string
		level      wire.SandboxLevel
		image      string
	}{
		{name: "full", host: "full", level: wire.SandboxFull},
		{name: "namespaces", host: "namespaces", level: wire.SandboxNamespaces},
		{name: "landlock", host: "landlock", level: wire.SandboxLandlock},
		{name: "container", host: "full", image: debian},
		{name: "container-4.18", host: "namespaces", image: debian},
		{name: "both", host: "full", level: wire.SandboxFull, image: debian},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := scriptRunner{bench: b, bin: bin, host: useAsLab(t, b, c.host), driver: "native", level: c.level, image: c.image}
			r.run(t, allFeatures)
		})
	}
	b.Net.NoLeftovers(t)
}

// allFeatures matches the scripts that every driver must pass.
const allFeatures = "features/*"

// A scriptRunner runs shell scripts with one kind of isolation. A script gets the flags for that in $FLAGS, the functions of
// testdata/run-script.sh, and the variables that are named below.
type scriptRunner struct {
	bench  *e2e.Bench
	bin    string            // the directory of Zorilla's programs
	host   *testbed.Host     // the result of useAsLab; $HOST is its address
	driver string            // $DRIVER: native, engine or vm
	level  wire.SandboxLevel // $LEVEL; empty for no sandbox
	image  string            // $IMAGE; may be empty
	env    []string          // further variables
}

// run runs a subtest for each script in testdata that matches one of the patterns.
func (r scriptRunner) run(t *testing.T, patterns ...string) {
	for _, pattern := range patterns {
		scripts, _ := filepath.Glob("testdata/" + pattern + ".sh")
		if len(scripts) == 0 {
			t.Fatalf("no script matches %s", pattern)
		}
		for _, script := range scripts {
			t.Run(strings.TrimSuffix(filepath.Base(script), ".sh"), func(t *testing.T) { r.runScript(t, script) })
		}
	}
}

// useAsLab makes the named host the site "lab" of [scriptRunner]. The other hosts are reachable under their own names.
// The client uses this machine's network, because it downloads packages.
func useAsLab(t *testing.T, b *e2e.Bench, name string, others ...string) *testbed.Host {
	t.Helper()
	entry := func(alias string, h *testbed.Host) string {
		return fmt.Sprintf("Host %s\nHostName 127.0.0.1\nPort %d\nHostKeyAlias %s\nUser %s\n", alias, b.Net.ForwardSSH(t, h), h.Name, h.User)
	}
	host := b.Net.Host(name)
	config := entry("lab", host)
	for _, other := range others {
		config += entry(other, b.Net.Host(other))
	}
	if err := os.WriteFile(filepath.Join(b.Home, ".ssh", "config"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	return host
}

// runScript runs a shell script in a new directory. The user's sites file has the site "lab".
func (r scriptRunner) runScript(t *testing.T, script string) {
	const sites = "[site.lab]\nurl = 'ssh://lab'\nslots = 3\nuse = 'all'\n"
	dir := t.TempDir()
	config := t.TempDir()
	file := filepath.Join(config, "zorilla", "sites.toml")
	if err := errors.Join(os.Mkdir(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(sites), 0o600)); err != nil {
		t.Fatal(err)
	}
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}

	flags := ""
	if r.image != "" {
		flags = "--image " + r.image
	}
	if r.level != "" {
		flags += " --sandbox"
	}

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute) // a virtual machine may be emulated
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", "--pid", "--kill-child", "--mount-proc", // ends background processes too
		"sh", "-ex", filepath.Join(here, "testdata/run-script.sh"), filepath.Join(here, script))
	cmd.Dir = dir
	cmd.WaitDelay = 5 * time.Second
	cmd.Env = slices.Concat(os.Environ(), r.env, []string{
		"FLAGS=" + flags,
		"DRIVER=" + r.driver,
		"LEVEL=" + string(r.level),
		"IMAGE=" + r.image,
		"HOST=" + r.host.Addr,
		"HOME=" + r.bench.Home,
		"XDG_CONFIG_HOME=" + config,
		"XDG_STATE_HOME=" + r.bench.Dir + "/state",
		"XDG_CACHE_HOME=" + r.bench.Dir + "/cache",
		"PATH=" + r.bin + ":" + os.Getenv("PATH"),
		"PYTHONPATH=" + filepath.Join(here, "../../python"),
		"PYTHONDONTWRITEBYTECODE=1",
		"ZORILLA_PILOT=" + r.bin + "/zorilla-pilot",
	})

	const exitSkipped = 77
	output, err := cmd.CombinedOutput()
	switch {
	case cmd.ProcessState.ExitCode() == exitSkipped:
		reason, _ := os.ReadFile(filepath.Join(dir, "skipped"))
		t.Logf("nothing to test here: the script %s", reason) // a skipped test would mean that this machine lacks something
	case err != nil:
		t.Errorf("%v:\n%s", err, output)
	}
}
