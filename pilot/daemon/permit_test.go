//go:build linux

package daemon

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// usePolicy makes agents that start later read the given policy.
func (w *world) usePolicy(text string) {
	w.t.Helper()
	w.policy = filepath.Join(w.t.TempDir(), "policy.toml")
	if err := os.WriteFile(w.policy, []byte(text), 0o644); err != nil {
		w.t.Fatal(err)
	}
}

// newSession returns attributes that start a process in its own session.
func newSession() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// A hub or pilot that the policy denies prints the reason in one line, exits, and creates no files.
func TestPolicyDeniesAgents(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		policy, want string
		hubRuns      bool
	}{
		"deny":         {"deny = true\nmessage = \"maintenance until Monday\"\nmax_pilots = 3\n", "maintenance until Monday", false},
		"no message":   {"deny = true", "/etc/zorilla/policy.toml", false},
		"malformed":    {"deny = perhaps", "perhaps", false},
		"unknown key":  {"max_cpus = 4", "max_cpus", false},
		"zero CPU":     {`max_cpu = "0%"`, "max_cpu", false},
		"no pilots":    {"max_pilots = 0\nmessage = \"use cn01 to cn64\"", "use cn01 to cn64", true},
		"half a core":  {`max_cpu = "50%"`, "max_cpu", true},
		"binary data":  {"\x00\x01", "policy.toml", false},
		"giant number": {"max_pilots = 99999999999999999999", "max_pilots", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.usePolicy(c.policy)
			roles := []wire.Role{wire.RolePilot, wire.RoleHub}
			if c.hubRuns {
				roles = roles[:1]
			}
			for _, role := range roles {
				b := w.boot(role)
				if role == wire.RoleHub {
					b.Socket = "hub.sock"
				}
				p := w.start(b)
				stderr := p.waitExit(testTimeout)
				if exit, ok := errors.AsType[*exec.ExitError](p.err); !ok || exit.ExitCode() != policy.ExitDenied {
					t.Errorf("the %v ended with %v, want exit status %d", role, p.err, policy.ExitDenied)
				}
				r, _ := boot.ParseFailure(stderr)
				if r.Code != wire.ReasonDenied || r.Name != "there" || !strings.Contains(r.Detail, c.want) || strings.Count(stderr, "\n") != 1 {
					t.Errorf("the %v printed %q, want one line with a denial and %q", role, stderr, c.want)
				}
			}
			if _, err := os.Stat(w.base); err == nil {
				t.Error("a denied agent created its base directory")
			}
			if c.hubRuns {
				p, _ := w.hub()
				w.call(func(now mono.Instant, n *core.Node) error {
					n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
					return nil
				})
				w.checkCleanExit(p)
			}
		})
	}
}

// The output of a batch job may never be read. So a denied pilot in a batch job joins the session without
// slots, and leaves with the reason.
func TestDeniedBatchPilotReportsReason(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, hub := w.hub()
	w.usePolicy("deny = true\nmessage = \"nodes are for MPI\"\n")
	w.env = []string{"GAT_JOB=17"}
	token := wire.Token{Name: "pilots", Secret: []byte("0123456789abcdef"), Role: wire.RolePilot, Joins: 1, TTL: time.Hour}
	w.call(func(now mono.Instant, n *core.Node) error { n.Admit(now, "site", []wire.Token{token}); return nil })
	b := w.boot(wire.RolePilot)
	b.Hubs = []string{"tcp:" + w.listen(hub, "127.0.0.1").Address}
	b.Token = token.Name
	b.Secret = fmt.Sprintf("%x", token.Secret)
	p := w.start(b)

	down := wait(w, func(core.PeersDown) bool { return true })
	if down.Reason != (wire.Reason{Code: wire.ReasonDenied, Name: "there", Detail: "nodes are for MPI"}) {
		t.Errorf("the pilot left with the reason %q", down.Reason)
	}
	for _, peer := range down.Peers { // empty if a slow hub has learned of the departure before it reported the arrival
		if peer.Offer != (wire.Offer{}) || peer.Job != "17" || peer.Name != "there" {
			t.Errorf("the denied pilot joined as %+v", peer)
		}
	}

	p.waitExit(testTimeout)
	if exit, ok := errors.AsType[*exec.ExitError](p.err); !ok || exit.ExitCode() != policy.ExitDenied {
		t.Errorf("the pilot ended with %v, want exit status %d", p.err, policy.ExitDenied)
	}
}

// Pilots beyond the policy's max_pilots exit. A new pilot can start after another one has been killed.
func TestPolicyLimitsPilots(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.usePolicy("max_pilots = 2\n")
	const many = 4
	ends := make(chan *pilotProcess, many)
	live := make(map[*pilotProcess]bool)
	for range many {
		p := w.start(w.boot(wire.RolePilot))
		live[p] = true
		go func() { <-p.ended; ends <- p }()
	}
	for range 2 {
		wait(w, func(e core.PeerUp) bool { return e.Peer.Role == wire.RolePilot })
	}
	for range many - 2 {
		p := <-ends
		delete(live, p)
		const want = "max_pilots = 2"
		if stderr := p.waitExit(testTimeout); !strings.Contains(stderr, want) {
			t.Errorf("an excess pilot printed %q, want %q", stderr, want)
		}
	}
	for p := range live {
		p.cmd.Process.Kill()
		<-p.ended
		break
	}
	p := w.start(w.boot(wire.RolePilot))
	wait(w, func(e core.PeerUp) bool { return e.Peer.Role == wire.RolePilot })
	w.call(func(now mono.Instant, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
	if stderr := p.waitExit(testTimeout); p.err != nil {
		t.Errorf("the replacement of a killed pilot ended with %v: %s", p.err, stderr)
	}
}

// The pilots of one user share the policy's max_cpu. It limits their offers and the CPUs of their workers,
// regardless of the boot record.
func TestPolicyLimitsCores(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.usePolicy(`max_cpu = "199%"`)
	b := w.boot(wire.RolePilot)
	b.Cores = 8
	b.Slots = 16
	w.start(b)
	if up := wait(w, func(e core.PeerUp) bool { return e.Peer.Role == wire.RolePilot }); up.Peer.Offer.Cores != 1 || up.Peer.Offer.Slots != 1 {
		t.Errorf("a pilot offers %+v where one core is allowed", up.Peer.Offer)
	}
	late := w.start(w.boot(wire.RolePilot))
	const want = "max_cpu = 199%"
	if stderr := late.waitExit(testTimeout); !strings.Contains(stderr, want) {
		t.Errorf("a second pilot printed %q, want %q", stderr, want)
	}
	w.submit(1, `nproc; ps -o ni= -p $$`)
	wait(w, func(core.JobEnded) bool { return true })
	if got := strings.Fields(w.read("worker-0/stdout")); len(got) != 2 || got[0] != "1" || got[1] != "19" {
		t.Errorf("a worker sees %q, want 1 core and priority 19", got)
	}
}

// An agent runs for the shorter of its wall time and the policy's lifetime.
func TestPolicyLimitsLifetime(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		walltime, lifetime, want time.Duration
		why                      wire.ReasonCode
	}{
		{0, 0, 0, wire.ReasonWalltime},
		{time.Hour, 0, time.Hour, wire.ReasonWalltime},
		{0, time.Minute, time.Minute, wire.ReasonLifetime},
		{time.Hour, time.Minute, time.Minute, wire.ReasonLifetime},
		{time.Minute, time.Hour, time.Minute, wire.ReasonWalltime},
	} {
		r := &daemon{boot: &boot.Record{Walltime: boot.Duration(c.walltime)}, permit: &permit{Policy: policy.Policy{Lifetime: c.lifetime}}}
		if d, why := r.limit(); d != c.want || (d > 0 && why.Code != c.why) {
			t.Errorf("wall time %v and lifetime %v: limit = %v, %q; want %v, %q", c.walltime, c.lifetime, d, why, c.want, c.why)
		}
	}
}

// A running agent leaves within a minute after the policy starts to deny it. It ignores an invalid policy.
func TestAgentLeavesAfterPolicyChange(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "policy.toml")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Error(err)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		r := &daemon{boot: new(boot.Record), permit: &permit{host: "there"}, agent: agent.New(system.Real{}, nil, nil), log: slog.New(slog.DiscardHandler)}
		left := make(chan struct{})
		go func() { defer close(left); r.watchPolicy(t.Context(), path) }()
		for _, text := range []string{"", "max_pilots = 0", "deny = perhaps"} {
			write(text)
			time.Sleep(2 * policyInterval) //nolint:forbidigo // it advances the fake clock
			synctest.Wait()
			select {
			case <-left:
				t.Fatalf("the agent left because of the policy %q", text)
			default:
			}
		}
		write("deny = true")
		began := time.Now()
		<-left
		if took := time.Since(began); took > policyInterval {
			t.Errorf("the agent left only after %v", took)
		}
	})
}

// nices counts the threads of a process by nice value.
func nices(t *testing.T, pid int) map[int]int {
	t.Helper()
	found := make(map[int]int)
	threads, err := procstat.List(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil || len(threads) == 0 {
		t.Fatalf("no threads of process %d: %v", pid, err)
	}
	for _, thread := range threads {
		found[thread.Nice]++
	}
	return found
}

// All threads of a hub get the lowest priority, and its session gets a low one. The threads of an attach
// process get the hub's priority.
func TestHubLowersPriority(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.configureHub = func(b *boot.Record) { b.Nice = lowestPriority }
	p, _ := w.hub()
	if got := nices(t, p.cmd.Process.Pid); len(got) != 1 || got[lowestPriority] == 0 {
		t.Errorf("thread counts of the hub by nice value: %v", got)
	}
	until(t, "the session of the hub has a low priority", func() bool {
		group, err := os.ReadFile(fmt.Sprintf("/proc/%d/autogroup", p.cmd.Process.Pid))
		return err != nil || len(group) == 0 || strings.HasSuffix(strings.TrimSpace(string(group)), "nice 10")
	})
	bridge := exec.Command(os.Args[0], "attach", filepath.Join(w.base, sessiondir.Name(session), "hub.sock"))
	bridge.SysProcAttr = newSession()
	in, err := bridge.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := bridge.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := bridge.Start(); err != nil {
		t.Fatal(err)
	}
	defer bridge.Wait()
	defer in.Close()
	in.Write([]byte("no carrier begins like this"))
	deadline := time.Now().Add(testTimeout)
	for got := nices(t, bridge.Process.Pid); len(got) != 1 || got[lowestPriority] == 0; got = nices(t, bridge.Process.Pid) {
		if time.Now().After(deadline) {
			t.Errorf("thread counts of the attach process by nice value: %v", got)
			break
		}
		<-time.After(time.Millisecond)
	}
	in.Close()
	io.Copy(io.Discard, out)
}
