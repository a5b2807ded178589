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

// TestFeatures runs each script of testdata/features at each level of sandbox, in a container, and in both. The scripts
// get the flags for that in $FLAGS, the level and the image in $LEVEL and $IMAGE, and the host's address in $HOST.
func TestFeatures(t *testing.T) {
	long.Require(t)
	testbed.Require(t, "mmdebstrap", "libopenmpi-dev", "python3-cloudpickle")
	b := sandboxHosts(t)
	bin, debian := e2e.BuildPrograms(t), e2e.DebianImage(t)
	scripts, err := filepath.Glob("testdata/features/*.sh")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, host, level, image string
	}{
		{name: "full", host: "full", level: string(wire.SandboxFull)},
		{name: "namespaces", host: "namespaces", level: string(wire.SandboxNamespaces)},
		{name: "landlock", host: "landlock", level: string(wire.SandboxLandlock)},
		{name: "container", host: "full", image: debian},
		{name: "container-4.18", host: "namespaces", image: debian},
		{name: "both", host: "full", level: string(wire.SandboxFull), image: debian},
	} {
		flags := ""
		if c.image != "" {
			flags = "--image " + c.image
		}
		if c.level != "" {
			flags += " --sandbox"
		}
		host := useAsLab(t, b, c.host)
		for _, script := range scripts {
			t.Run(c.name+"/"+strings.TrimSuffix(filepath.Base(script), ".sh"), func(t *testing.T) {
				runScript(t, b, bin, script, []string{"FLAGS=" + flags, "LEVEL=" + c.level, "IMAGE=" + c.image, "HOST=" + host.Addr})
			})
		}
	}
	b.Net.NoLeftovers(t)
}

// useAsLab makes the named host the site "lab" of [runScript]. The other hosts are reachable under their own names.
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
func runScript(t *testing.T, b *e2e.Bench, bin, script string, env []string) {
	const sites = "[site.lab]\nurl = 'ssh://lab'\nslots = 3\nuse = 'all'\n"
	dir, config := t.TempDir(), t.TempDir()
	file := filepath.Join(config, "zorilla", "sites.toml")
	if err := errors.Join(os.Mkdir(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(sites), 0o600)); err != nil {
		t.Fatal(err)
	}
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute) // a virtual machine may be emulated
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", "--pid", "--kill-child", "--mount-proc", "sh", "-ex", filepath.Join(here, script)) // ends background processes too
	cmd.Dir = dir
	cmd.WaitDelay = 5 * time.Second
	cmd.Env = slices.Concat(os.Environ(), env, []string{
		"HOME=" + b.Home,
		"XDG_CONFIG_HOME=" + config,
		"XDG_STATE_HOME=" + b.Dir + "/state",
		"XDG_CACHE_HOME=" + b.Dir + "/cache",
		"PATH=" + bin + ":" + os.Getenv("PATH"),
		"PYTHONPATH=" + filepath.Join(here, "../../python"),
		"PYTHONDONTWRITEBYTECODE=1",
		"ZORILLA_PILOT=" + bin + "/zorilla-pilot",
	})
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, output)
	}
}
