//go:build linux

package daemon

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A pilot can run a job through the public hub of another site.
func TestPublicHub(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p, hub := w.hub()
	free, err := net.Listen("tcp", ":0")
	if err != nil {
		t.Fatal(err)
	}
	port := uint16(free.Addr().(*net.TCPAddr).Port)
	free.Close()
	listen := func(port uint16) *wire.Listening {
		s, m, err := ask(t.Context(), w.ep, hub, wire.StreamListen, &wire.Listen{Public: port})
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
		return m.(*wire.Listening)
	}
	for range 2 {
		if got := listen(port); got.Error != "" || !strings.HasSuffix(got.Address, fmt.Sprintf(":%d", port)) {
			t.Fatalf("reply to Listen = %+v", got)
		}
	}
	if got := listen(port + 1); !strings.Contains(got.Error, fmt.Sprint(port)) {
		t.Errorf("a second public port: %+v", got)
	}

	secret := []byte("0123456789abcdef")
	if err := w.signer.AddToken(ca.Token{Name: "other", Secret: secret, Role: wire.RolePilot, Site: "other", Joins: 1}); err != nil {
		t.Fatal(err)
	}
	b := w.boot(wire.RolePilot)
	b.Site = "other"
	b.Hubs = []string{"tcp:127.0.0.1:1", fmt.Sprintf("public:127.0.0.1:%d", port)}
	b.Token = "other"
	b.Secret = fmt.Sprintf("%x", secret)
	pilot := w.start(b)
	w.submit(1, "echo through another site")
	if e := wait(w, func(core.JobEnded) bool { return true }); e.Outcome != job.OK {
		t.Errorf("the job ended with %+v", e)
	}
	if got := w.read("worker-0/stdout"); got != "through another site\n" {
		t.Errorf("the worker printed %q", got)
	}
	w.call(func(now mono.Instant, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
	if stderr := pilot.waitExit(testTimeout); pilot.err != nil {
		t.Errorf("the pilot ended with %v: %s", pilot.err, stderr)
	}
	w.checkCleanExit(p)
}
