//go:build linux

package daemon

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// TestIdlePilot measures the CPU and memory use of an idle pilot with 50 links. It takes half a minute and
// needs an otherwise idle machine.
func TestIdlePilot(t *testing.T) {
	long.Require(t)
	const links, span = 50, 20 * time.Second
	w := newWorld(t)
	p := w.start(w.boot(wire.RolePilot))
	pilot := wait(w, func(e core.PeerUp) bool { return e.Peer.Role == wire.RolePilot }).Peer.ID
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	for range links - 1 { // the launcher has the remaining link
		id, err := w.authority.Identity(wire.RolePilot, "elsewhere")
		if err != nil {
			t.Fatal(err)
		}
		ep, err := transport.New(transport.Config{Identity: id})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { ep.Close() })
		wg.Go(func() { answerPings(ep) })
		conn, kind, err := dialAddress(t.Context(), system.Real{}, "unix:"+w.socket)
		if err != nil {
			t.Fatal(err)
		}
		peer, err := ep.Connect(t.Context(), conn, kind, transport.Options{})
		if err != nil {
			t.Fatal(err)
		}
		ep.SetDefaultRoute(peer.ID)
		if err := ep.Link(t.Context(), pilot); err != nil {
			t.Fatal(err)
		}
	}
	<-time.After(5 * time.Second) // let the initial gossip finish
	before := cpuOf(t, p.cmd.Process.Pid)
	<-time.After(span)
	used := cpuOf(t, p.cmd.Process.Pid) - before
	share := 100 * used.Seconds() / span.Seconds()
	resident := residentOf(t, p.cmd.Process.Pid)
	t.Logf("%d links: %.2f %% of a core, %.1f MiB resident", links, share, float64(resident)/(1<<20))
	if share > 0.5 {
		t.Errorf("%.2f %% of a core, want at most 0.5", share)
	}
}

// TestIdleHub measures the work of a hub with 50 idle pilots, after their initial gossip. It takes three
// minutes, because it must include the pilots' rarest messages, their probes.
//
// The hub's share of a core depends on the machine, so the test only logs it. It limits the hub's writes, and its CPU
// time relative to that of the pilots. On an ordinary machine, each limit corresponds to about 1 % of a core.
func TestIdleHub(t *testing.T) {
	long.Require(t)
	const pilots, span = 50, 2 * time.Minute
	w := newWorld(t)
	p, hub := w.hub()
	address := w.listen(hub, "127.0.0.1").Address
	token := wire.Token{Name: "pilots", Secret: []byte("0123456789abcdef"), Role: wire.RolePilot, Joins: pilots, TTL: time.Hour}
	w.call(func(now mono.Instant, n *core.Node) error { n.Admit(now, "site", []wire.Token{token}); return nil })

	var pids []int
	for range pilots {
		b := w.boot(wire.RolePilot)
		b.Hubs = []string{"tcp:" + address}
		b.Token = token.Name
		b.Secret = fmt.Sprintf("%x", token.Secret)
		pids = append(pids, w.start(b).cmd.Process.Pid)
		wait(w, func(e core.PeerUp) bool { return e.Peer.Role == wire.RolePilot })
	}
	<-time.After(40 * time.Second)

	before := usageOf(t, p.cmd.Process.Pid, pids)
	<-time.After(span)
	after := usageOf(t, p.cmd.Process.Pid, pids)

	hubCPU := after.hubCPU - before.hubCPU
	pilotsCPU := after.pilotsCPU - before.pilotsCPU
	rate := float64(after.writes-before.writes) / pilots / span.Seconds()
	t.Logf("%d pilots: %.2f %% of a core, %.2f writes per pilot and second", pilots, 100*hubCPU.Seconds()/span.Seconds(), rate)
	if rate > 1.25 {
		t.Errorf("%.2f writes per pilot and second, want at most 1.25", rate)
	}
	if hubCPU > pilotsCPU/4 {
		t.Errorf("the hub has used %v of CPU time, want at most a quarter of its pilots' %v", hubCPU, pilotsCPU)
	}

	w.call(func(_ mono.Instant, n *core.Node) error {
		if got := len(n.Peers()); got != pilots+1 {
			t.Errorf("the session has %d other nodes, want %d", got, pilots+1)
		}
		return nil
	})
}

// A hubUsage is the work that a hub and its pilots have done since they started.
type hubUsage struct {
	hubCPU    time.Duration
	pilotsCPU time.Duration
	writes    int // system calls of the hub
}

func usageOf(t *testing.T, hub int, pilots []int) hubUsage {
	t.Helper()
	u := hubUsage{hubCPU: cpuOf(t, hub)}
	for _, pid := range pilots {
		u.pilotsCPU += cpuOf(t, pid)
	}

	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", hub))
	if err != nil {
		t.Skip(err)
	}
	_, count, _ := strings.Cut(string(text), "syscw:")
	if _, err := fmt.Sscan(count, &u.writes); err != nil {
		t.Fatalf("the number of writes in %q: %v", text, err)
	}
	return u
}

// answerPings answers greetings and pings, like a node that does nothing else.
func answerPings(ep *transport.Endpoint) {
	for e := range ep.Events() {
		m, ok := e.(transport.Received)
		if !ok {
			continue
		}
		switch x := m.Message.(type) {
		case *wire.Hello:
			ep.Send(m.From, &wire.Hello{Version: wire.ProtocolVersion})
			ep.Send(m.From, &wire.Welcome{})
		case *wire.Ping:
			ep.Send(m.From, &wire.Pong{Seq: x.Seq})
		}
	}
}

// cpuOf returns the processor time of a process, to a hundredth of a second.
func cpuOf(t *testing.T, pid int) time.Duration {
	t.Helper()
	p, err := procstat.Read(pid)
	if err != nil {
		t.Skip(err)
	}
	return p.CPU
}

// residentOf returns the resident memory of a process in bytes.
func residentOf(t *testing.T, pid int) int64 {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		t.Skip(err)
	}
	pages, _ := strconv.ParseInt(strings.Fields(string(b))[1], 10, 64)
	return pages * int64(os.Getpagesize())
}
