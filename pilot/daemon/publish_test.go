//go:build linux

package daemon

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/hub"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// publisher starts and admits a hub that publishes its addresses.
func (w *world) publisher(files ...string) (*pilotProcess, wire.NodeID) {
	w.t.Helper()
	os.Remove(filepath.Join(w.base, sessiondir.Name(session), "hub.sock")) // the socket of a killed hub
	w.configureHub = func(b *boot.Record) { b.Publish = files }
	return w.hub()
}

// endLease makes a hub leave as if its lease had expired. A short lease would not do, because it also limits the
// hub's wait for admission. The story TestHubGivesUpAfterLease waits for a whole lease, in virtual time.
func (w *world) endLease(hub wire.NodeID) {
	w.t.Helper()
	wait(w, func(e core.PeerUp) bool { return e.Peer.ID == hub })
	w.call(func(now mono.Instant, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonLeaseOver})
		return nil
	})
}

// With Toward, a hub listens on the local address from which it would connect to the given host.
func TestHubListensTowardHost(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p, hub := w.hub()
	for host, want := range map[string]string{"127.0.0.1": "127.0.0.1", "127.1.2.3": "127.0.0.1", "::ffff:127.0.0.1": "127.0.0.1"} {
		s, m, err := ask(t.Context(), w.ep, hub, wire.StreamListen, &wire.Listen{Toward: host})
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
		got := m.(*wire.Listening)
		if at, _, err := net.SplitHostPort(got.Address); err != nil || at != want {
			t.Errorf("toward %s the hub listens on %+v, want %s", host, got, want)
		}
	}
	s, m, err := ask(t.Context(), w.ep, hub, wire.StreamListen, &wire.Listen{Toward: "no such host"})
	if err != nil {
		t.Fatal(err)
	}
	s.Close()
	if got := m.(*wire.Listening); got.Address != "" || got.Error == "" {
		t.Errorf("Listen toward an unknown host = %+v, want an error", got)
	}
	p.cmd.Process.Signal(syscall.SIGTERM)
	w.checkCleanExit(p)
}

// A pilot finds its hub through the address file alone. When that hub is killed, the pilot finds the
// replacement.
func TestPilotFindsHubThroughFile(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	file := filepath.Join(privateDir(t), "boot-1.hubs")
	b := w.boot(wire.RolePilot)
	token := wire.Token{Name: "pilots", Secret: []byte("0123456789abcdef"), Role: wire.RolePilot, Joins: 2, TTL: time.Hour}
	b.Token = token.Name
	b.Secret = fmt.Sprintf("%x", token.Secret)
	b.Hubs = nil
	b.HubsFile = file
	b.Idle = boot.Duration(core.Forever)
	b.Scratch = t.TempDir()
	b.Base = ""
	pilot := w.start(b) // no hub is running yet

	first, hub := w.publisher(file, filepath.Join(t.TempDir(), "no", "such", "directory"))
	w.call(func(now mono.Instant, n *core.Node) error { n.Admit(now, "site", []wire.Token{token}); return nil })
	at := w.listen(hub, "127.0.0.1").Address
	want := "tcp:" + at + "\n"
	text, err := os.ReadFile(file)
	if info, e := os.Stat(file); err != nil || e != nil || string(text) != want || info.Mode().Perm() != 0o600 {
		t.Fatalf("the hub's file contains %q, %v; want %q", text, err, want)
	}
	wait(w, func(e core.PeerUp) bool { return e.Peer.Role == wire.RolePilot })

	first.cmd.Process.Kill()
	first.waitExit(testTimeout)
	if err := os.WriteFile(file, []byte("nonsense\nunix:/tmp/x\n"+want), 0o600); err != nil {
		t.Fatal(err)
	}
	second, again := w.publisher(file)
	w.call(func(now mono.Instant, n *core.Node) error {
		n.Gone(now, hub, wire.Reason{Code: wire.ReasonKilled})
		return nil
	})
	until(t, "the file is written again", func() bool {
		text, err := os.ReadFile(file)
		return err == nil && strings.HasPrefix(string(text), "tcp:127.0.0.1:") && !strings.Contains(string(text), "nonsense")
	})
	if got := w.listen(again, at); got.Address != at {
		t.Errorf("the next hub listens on %+v, want %s again", got, at)
	}
	w.submit(1, "true")
	if e := wait(w, func(core.JobEnded) bool { return true }); e.Outcome != job.OK {
		t.Errorf("the job ended with %+v", e)
	}
	w.call(func(now mono.Instant, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
	for _, p := range []*pilotProcess{pilot, second} {
		if stderr := p.waitExit(testTimeout); p.err != nil {
			t.Errorf("an agent ended with %v: %s", p.err, stderr)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(filepath.Dir(file), ".*")); len(left) > 0 {
		t.Errorf("temporary files remain: %q", left)
	}
}

// A hub whose lease is over removes the session's shared directory, and no other.
func TestHubRemovesSharedDirectory(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	base := filepath.Join(t.TempDir(), disk.BaseName(os.Getuid()))
	shared := filepath.Join(base, sessiondir.Name(session))
	other := t.TempDir()
	for _, dir := range []string{base, shared} {
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	touch(t, filepath.Join(shared, "pilot"))
	touch(t, filepath.Join(other, "mine"))
	w.configureHub = func(b *boot.Record) {
		b.Shared = shared
		b.Publish = []string{filepath.Join(shared, "boot-1.hubs"), filepath.Join(other, "x.hubs")}
	}
	p, hub := w.hub()
	w.endLease(hub)
	if stderr := p.waitExit(testTimeout); p.err != nil {
		t.Errorf("the hub ended with %v: %s", p.err, stderr)
	}
	if !isGone(base) {
		t.Errorf("shared files remain: %q", names(t, shared))
	}
	if isGone(filepath.Join(other, "mine")) {
		t.Error("a directory that is not the session's was removed")
	}
}

func TestReadHubs(t *testing.T) {
	t.Parallel()
	write := func(text string, mode os.FileMode) string {
		path := filepath.Join(t.TempDir(), "hubs")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		return path
	}
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(write("tcp:h:1\n", 0o600), link); err != nil {
		t.Fatal(err)
	}
	many := ""
	for i := range 100 {
		many += fmt.Sprintf("tcp:h:%d\n", i)
	}
	for name, c := range map[string]struct {
		path string
		want int // number of addresses; -1 means an error
	}{
		"two":            {write("tcp:h:1\n tcp:[::1]:2 \r\n\n# x\ntcp:h:1\nunix:/x\ntcp:", 0o600), 2},
		"empty":          {write("", 0o600), 0},
		"too many":       {write(many, 0o600), 64},
		"one long line":  {write("tcp:h:1\n"+strings.Repeat("x", 1<<20), 0o600), 1},
		"others write":   {write("tcp:h:1\n", 0o622), -1},
		"a link":         {link, -1},
		"a directory":    {t.TempDir(), -1},
		"missing":        {"/no/such/file", -1},
		"others read it": {write("tcp:h:1\n", 0o644), 1},
	} {
		got, err := hub.ReadAddresses(c.path)
		if (err != nil) != (c.want < 0) || (err == nil && len(got) != c.want) {
			t.Errorf("%s: %q, %v; want %d", name, got, err, c.want)
		}
	}
	h := hubList{initial: []string{"tcp:a:1", "tcp:b:2"}, file: write("tcp:c:3\ntcp:b:2\n", 0o600)}
	if d := cmp.Diff([]string{"tcp:a:1", "tcp:b:2"}, h.list()); d != "" {
		t.Errorf("before reload (-want +got):\n%s", d)
	}
	if err := h.reload(); err != nil {
		t.Error(err)
	}
	if d := cmp.Diff([]string{"tcp:c:3", "tcp:b:2", "tcp:a:1"}, h.list()); d != "" {
		t.Errorf("after reload (-want +got):\n%s", d)
	}
	os.Remove(h.file)
	if err := h.reload(); err == nil || len(h.list()) != 3 {
		t.Errorf("without the file: %v, %q", err, h.list())
	}
}
