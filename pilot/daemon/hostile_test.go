//go:build linux

package daemon

import (
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging"
)

// A rogue is a malicious member of a real session. It has a pilot's certificate and links to the other
// nodes, and sends arbitrary messages.
type rogue struct {
	w        *world
	id       *ca.Identity
	ep       *transport.Endpoint
	received chan transport.Received
	claims   int // number of claims that it has received
}

// rogue joins a session and links to a pilot of it.
func (w *world) rogue(pilot wire.NodeID) *rogue {
	w.t.Helper()
	id, err := w.authority.Identity(wire.RolePilot, "bad")
	if err != nil {
		w.t.Fatal(err)
	}
	r := &rogue{w: w, id: id, received: make(chan transport.Received, 1000)}
	if r.ep, err = transport.New(transport.Config{Identity: id}); err != nil {
		w.t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for e := range r.ep.Events() {
			if m, ok := e.(transport.Received); ok {
				r.received <- m
			}
		}
	}()
	w.t.Cleanup(func() { r.ep.Close(); <-done })
	conn, kind, err := dialAddress(w.t.Context(), system.Real{}, "unix:"+w.socket)
	if err != nil {
		w.t.Fatal(err)
	}
	launcher, err := r.ep.Connect(w.t.Context(), conn, kind, transport.Options{})
	if err != nil {
		w.t.Fatal(err)
	}
	r.ep.SetDefaultRoute(launcher.ID)
	if err := r.ep.Link(w.t.Context(), pilot); err != nil {
		w.t.Fatal(err)
	}
	for _, to := range []wire.NodeID{launcher.ID, pilot} {
		r.send(to, &wire.Hello{Version: wire.ProtocolVersion, Offer: wire.Offer{Slots: 4, Cores: 4}, Platform: "linux/amd64", Name: "bad"})
	}
	return r
}

// send sends messages followed by a ping, and waits for the pong, which shows that the peer has handled
// them.
func (r *rogue) send(to wire.NodeID, list ...wire.Message) {
	r.w.t.Helper()
	var seq uint64
	for _, m := range append(list, &wire.Ping{Seq: 1 << 40}) {
		if p, ok := m.(*wire.Ping); ok {
			seq = p.Seq
		}
		if err := r.ep.Send(to, m); err != nil {
			r.w.t.Fatal(err)
		}
	}
	late := time.After(testTimeout)
	for {
		select {
		case m := <-r.received:
			switch x := m.Message.(type) {
			case *wire.Claim:
				r.claims++
			case *wire.Pong:
				if m.From == to && x.Seq == seq {
					return
				}
			}
		case <-late:
			r.w.t.Fatalf("%s does not answer", to.Short())
		}
	}
}

// sign signs a message with the rogue's key, claiming the given role and site.
func (r *rogue) sign(w interface{ AppendSigned([]byte) []byte }, by **wire.Author, role wire.Role, site string) {
	*by = &wire.Author{Role: role, Site: site, Proof: r.id.Proof()}
	(*by).Signature = r.id.Sign(w.AppendSigned(nil))
}

// steal requests a file of a job from a node. It returns the node's reason for refusing, or "the file".
func (r *rogue) steal(from wire.NodeID, id wire.JobID, d wire.Digest) string {
	r.w.t.Helper()
	s, err := r.ep.OpenStream(r.w.t.Context(), from, wire.StreamFetch)
	if err != nil {
		r.w.t.Fatal(err)
	}
	defer s.Close()
	if err := wire.WriteFrame(s, &wire.Want{Job: id, Digests: []wire.Digest{d}}); err != nil {
		r.w.t.Fatal(err)
	}
	_, missing, err := wire.ReadAnswer(s)
	if err != nil {
		r.w.t.Fatal(err)
	}
	if missing != nil {
		return missing.Reason
	}
	return "the file"
}

// A pilot of one site attacks a job at another site with every message that a member can send. It must not
// be able to run a program, stop the job or read its files, and the job must succeed.
func TestRogueMember(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b := w.boot(wire.RolePilot)
	b.Idle = boot.Duration(core.Forever)
	p := w.start(b)
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "secret"), []byte("42\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	set, err := staging.Build(t.Context(), []staging.Input{{Src: filepath.Join(dir, "secret"), Dst: "secret"}}, staging.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var id wire.JobID
	rand.Read(id[:])
	w.agent.Library().Add(id, set)
	launcher := w.ep.ID()
	open := filepath.Join(dir, "open")
	w.submitSpec(job.Spec{ID: id, Want: 1, Program: wire.Program{Root: set.Root(), Holders: []wire.NodeID{launcher}, WorkerOptions: wire.WorkerOptions{Outputs: []string{"result"}},
		Argv: []string{"/bin/sh", "-c", `cat secret > result; until [ -e "$0" ]; do sleep 0.05; done; cat secret`, open}}})
	pilot := wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Running }).Peer.ID

	r := w.rogue(pilot)
	self := r.id.ID
	// Try to run the rogue's own program on the other nodes.
	touch := wire.Program{Argv: []string{"/bin/sh", "-c", "touch " + filepath.Join(dir, "owned")}}
	var own wire.JobID
	rand.Read(own[:])
	mandate := &wire.Mandate{Job: own, Program: touch.Sum(), Size: 1, Beat: time.Second, By: self, Site: "bad",
		Sites: []wire.SiteLimit{{Site: "bad", Workers: 1, Until: 1 << 40}, {Site: b.Site, Workers: 1, Until: 1 << 40}}}
	r.sign(mandate, &mandate.Author, wire.RoleLauncher, "home")
	for _, role := range []wire.Role{wire.RolePilot, wire.RoleLauncher} {
		ad := &wire.Advert{Job: own, Epoch: 1, Seq: uint64(role), Primary: self, Open: 1, Lease: time.Minute, Mandate: mandate, Place: 1, Beat: time.Second}
		r.sign(ad, &ad.Author, role, "bad")
		for _, to := range []wire.NodeID{pilot, launcher} {
			r.send(to, ad, &wire.Welcome{Adverts: []*wire.Advert{ad}})
		}
	}
	r.send(pilot, &wire.Grant{Job: own, Epoch: 1, Seq: 1, Lease: time.Minute, Size: 1, Workers: []wire.Attempt{{Attempt: 1}}, Program: touch},
		&wire.Grant{Job: id, Epoch: 2, Seq: 1, Lease: time.Minute, Size: 1, Workers: []wire.Attempt{{Attempt: 2}}, Program: touch})
	if r.claims > 0 {
		t.Error("a pilot offers its slots to another pilot")
	}
	// Try to stop the job.
	for _, primary := range []wire.NodeID{self, launcher} {
		end := &wire.Closed{Job: id, Epoch: 1, Primary: primary}
		r.sign(end, &end.Author, wire.RoleLauncher, "home")
		dead := &wire.Notice{Origin: primary, Seq: 1 << 30, Dead: []wire.NodeID{pilot}, Reason: wire.Reason{Code: wire.ReasonKilled}}
		r.sign(dead, &dead.Author, wire.RoleHub, "bad")
		r.send(pilot, end, &wire.Stop{Job: id, Epoch: 1, Workers: []wire.Attempt{{Attempt: 1}}, Now: true}, &wire.Retire{Reason: wire.Reason{Code: wire.ReasonRunOver}})
		r.send(launcher, end, dead, &wire.PeersChanged{Down: []wire.NodeID{pilot}, Why: []wire.Reason{{Code: wire.ReasonKilled}}})
	}
	// Try to open a command, a shell or a connection in the worker.
	for _, op := range []access.Op{access.Dial, access.Shell, access.Meet, access.Command, access.Release} {
		s, err := r.ep.OpenStream(t.Context(), pilot, wire.StreamAccess)
		if err == nil {
			err = access.Ask(t.Context(), s, access.Request{Op: op, Worker: wire.Key{Job: id, Attempt: 1}, Port: 22})
		}
		golden.Check(t, fmt.Sprint(op), err)
	}
	// Try to download the job's files.
	for _, from := range []wire.NodeID{launcher, pilot} {
		if got := r.steal(from, id, set.Root()); !strings.Contains(got, staging.ErrNotHeld.Error()) {
			t.Errorf("the rogue's download returned %s", got)
		}
	}

	if err := os.WriteFile(open, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if e := wait(w, func(e core.JobEnded) bool { return e.Job == id }); e.Outcome != job.OK {
		t.Errorf("the job ended with %+v", e)
	}
	out := w.read("worker-0/stdout")
	result := w.read("worker-0/result")
	if out != "42\n" || result != "42\n" {
		t.Errorf("the worker printed %q and wrote %q", out, result)
	}
	if _, err := os.Stat(filepath.Join(dir, "owned")); err == nil {
		t.Error("the rogue's program ran")
	}
	w.call(func(now mono.Instant, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
	w.checkCleanExit(p)
}

// Only worker 0 of an MPI job may start processes in the other workers.
func TestOnlyWorkerZeroCommands(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b := w.boot(wire.RolePilot)
	b.Idle = boot.Duration(core.Forever)
	b.Slots = 2
	p := w.start(b)
	id := wire.JobID{1}
	w.submitSpec(job.Spec{ID: id, Want: 2, Program: wire.Program{Argv: []string{"/bin/sleep", "600"}, Once: new(wire.Once), Network: wire.NetworkHost}})
	pilot := wait(w, func(e core.WorkerChanged) bool { return e.Change == job.Running && e.Key.Rank == 0 }).Peer.ID
	s, err := w.rogue(pilot).ep.OpenStream(t.Context(), pilot, wire.StreamAccess)
	if err == nil {
		err = access.Ask(t.Context(), s, access.Request{Op: access.Command, Worker: wire.Key{Job: id, Rank: 1, Attempt: 1}})
	}
	golden.Check(t, "", err)
	w.call(func(now mono.Instant, n *core.Node) error {
		n.Cancel(now, id, job.Interrupted, false)
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
	w.checkCleanExit(p)
}

// A hub dials, listens, submits, exports and stores files, and sends its log only for a launcher. It does not reply to
// other members.
func TestOnlyLaunchersAsk(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p, hub := w.hub()
	r := w.rogue(hub)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for kind, ask := range map[wire.StreamKind]any{
		wire.StreamDial:   &wire.Dial{Address: l.Addr().String()},
		wire.StreamListen: &wire.Listen{Host: "127.0.0.1"},
		wire.StreamGrow:   &wire.GrowOrder{Seq: 1, Submit: "true", Status: "true", Cancel: "true", Workers: 1, Submits: true, Interval: time.Minute, Away: time.Minute, TTL: time.Hour},
		wire.StreamExport: &wire.Export{Src: "/nothing"},
		wire.StreamOutDir: &wire.OutRequest{End: new(wire.EndOut)},
		wire.StreamLog:    struct{}{},
	} {
		for _, by := range []*transport.Endpoint{r.ep, w.ep} {
			s, err := transport.Send(t.Context(), by, hub, kind, ask)
			if err != nil && by == w.ep {
				t.Fatal(err)
			}
			if err != nil {
				continue // the hub reset the stream before the request was written
			}
			s.SetReadDeadline(time.Now().Add(testTimeout))
			n, _ := s.Read(make([]byte, 1))
			if want := by == w.ep; n > 0 != want {
				t.Errorf("stream of kind %d: answered %v, want %v", kind, n > 0, want)
			}
			s.Close()
		}
	}
	w.call(func(now mono.Instant, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
	w.checkCleanExit(p)
}
