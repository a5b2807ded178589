//go:build linux

package unusualhosts_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/guest"
)

// A guest joins and returns results, although its clock is past the token's expiry, or before the start of the
// session's certificates.
func TestGuestWithWrongClock(t *testing.T) {
	long.Require(t)
	if enter.ExpectedSandbox() != wire.SandboxFull {
		t.Skip("a guest needs user namespaces and Landlock")
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	programs := e2e.BuildPrograms(t)
	pilot := skewedPilot(t)
	home := t.TempDir()
	project := t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	zorilla := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, filepath.Join(programs, "zorilla"), args...)
		cmd.Dir = project
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home}
		cmd.Stderr = t.Output()
		return cmd
	}
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	check(err)
	check(l.Close())
	check(zorilla("up", "--listen", l.Addr().String()).Run())
	defer zorilla("down", "-y", "--now").Run()

	skew := filepath.Join(home, "skew")
	t.Setenv("CLOCK_SKEW", skew)
	for _, by := range []time.Duration{7 * time.Hour, -7 * time.Hour, 5 * 24 * time.Hour} {
		check(os.WriteFile(skew, fmt.Appendf(nil, "%d\n", int(by/time.Second)), 0o600))
		line, err := zorilla("invite").Output()
		check(err)
		cfg := guest.Config{Program: pilot, Events: func(guest.Event) {}}
		cfg.Invitation, err = ca.ParseInvitation(regexp.MustCompile(`zor1\w+`).FindString(string(line)))
		check(err)
		cfg.Limits, err = guest.Limits{Cores: 1, Scratch: t.TempDir()}.Resolve(ctx)
		check(err)
		staying, leave := context.WithCancel(ctx)
		left := make(chan error, 1)
		go func() {
			_, err := guest.Run(staying, cfg)
			left <- err
		}()
		// Only the guest's tasks have another home directory.
		out, err := zorilla("run", "--guests", "--array", "1-30", "sh", "-c", `sleep 0.3; echo "$HOME"`).Output()
		logs, _ := filepath.Glob(filepath.Join(cfg.Limits.Scratch, "*", "s-*", "log-*"))
		var log []byte
		for _, name := range logs {
			log, _ = os.ReadFile(name)
		}
		leave()
		check(<-left)
		check(err)
		if !strings.Contains(string(out), cfg.Limits.Scratch) {
			t.Errorf("clock off by %v: no task ran at the guest:\n%s", by, out)
		}
		stamp, _, _ := strings.Cut(strings.TrimPrefix(string(log), "time="), " ")
		if at, err := time.Parse(time.RFC3339, stamp); err != nil || (time.Until(at)-by).Abs() > 5*time.Minute {
			t.Errorf("the guest's log starts at %q, so its clock is not off by %v", stamp, by)
		}
	}
}
