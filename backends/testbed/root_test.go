package testbed_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

func TestServers(t *testing.T) {
	long.Require(t)
	t.Parallel()
	g := testbed.Clusters(t)
	tools := t.TempDir()
	if err := os.WriteFile(filepath.Join(tools, "tool"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	hosts := g.Boot(t,
		testbed.Server{Name: "new", Root: testbed.Root{Release: "trixie"}, Disks: []string{"/home"}, Mounts: map[string]string{"/opt/tools": tools}},
		testbed.Server{Name: "old", Root: testbed.Root{Release: "bookworm", Packages: []string{"hello"}}, Disks: []string{"/home"}})
	first := hosts[0]
	second := hosts[1]

	first.Run(t, `grep -q ^13 /etc/debian_version; test -z "$(type -p hello)"; test -e /opt/tools/tool; test ! -w /opt/tools; touch /home/shared`)
	second.Run(t, `grep -q ^12 /etc/debian_version; hello; rm /home/shared`)
	g.Plain.Run(t, `getent hosts new old.test`)
	for _, h := range hosts {
		h.Run(t, `test ! -w /proc/sys/kernel/panic; test ! -w /sys/kernel; java -version; getent hosts new.test old plain`)
		out, err := g.Command(t.Context(), "ssh", "-F", g.SSHConfig, h.Name, "uname -n").CombinedOutput()
		if err != nil || strings.TrimSpace(string(out)) != h.Name {
			t.Errorf("ssh %s uname -n: got %q, error %v", h.Name, out, err)
		}
	}

	stop := first.Daemon(t, "alice", "sleep", "1000")
	first.Await(t, time.Minute, "pgrep -x sleep")
	if left, err := first.Leftovers(t.Context()); err != nil || len(left) != 1 {
		t.Errorf("got leftovers %q, error %v; want the daemon", left, err)
	}
	first.Baseline(t)
	g.NoLeftovers(t)
	stop()
	first.Run(t, `test -z "$(pgrep -x sleep)"`)
}
