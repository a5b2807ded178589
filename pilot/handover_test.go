//go:build linux

package pilot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging"
)

// A hub stores no results for pilots of other sites, or for a launcher.
func TestKeepsForItsSite(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p, hub := w.hub()
	r := w.rogue(hub)
	h := &wire.Handover{Job: wire.JobID{1}, Epoch: 1, Primary: w.ep.ID(), Lease: time.Minute,
		Bundle: wire.WorkerBundle(wire.Attempt{Attempt: 1}, wire.Result{Exit: wire.Exit{Reason: wire.ExitProgram}})}
	for _, ep := range []*transport.Endpoint{r.ep, w.ep} {
		s, m, err := ask(t.Context(), ep, hub, wire.StreamHandover, h)
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
		if a, ok := m.(*wire.Accepted); !ok || !strings.Contains(a.Error, core.ErrNotSitePilot.Error()) {
			t.Errorf("the hub answers %+v", m)
		}
		s, m, err = ask(t.Context(), ep, hub, wire.StreamRetain, &wire.Retain{Bundle: wire.BundleID{Job: h.Job}, Primary: h.Primary, Lease: h.Lease, Tasks: []wire.TaskNumber{{}}})
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
		if a, ok := m.(*wire.Retained); !ok || !strings.Contains(a.Error, core.ErrNotSitePilot.Error()) && !strings.Contains(a.Error, job.ErrNotPrimary.Error()) {
			t.Errorf("the hub answers %+v", m)
		}
	}
	w.call(func(now time.Duration, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
	w.checkCleanExit(p)
}

// offlineSite is a site with a hub and a pilot, from which the test can disconnect the launcher.
type offlineSite struct {
	*world
	head, pilot *pilotProcess
	socket      string // path of the hub's socket
	link        net.Conn
}

func newOfflineSite(t *testing.T) *offlineSite {
	t.Helper()
	w := &offlineSite{world: newWorld(t)}
	b := w.boot(wire.RoleHub)
	b.Socket = "hub.sock"
	w.socket = filepath.Join(w.base, sessiondir.Name(session), b.Socket)
	w.head = w.start(b)
	at := w.listen(w.connect(), "127.0.0.1")
	token := wire.Token{Name: "pilots", Secret: []byte("0123456789abcdef"), Role: wire.RolePilot, Joins: 1, TTL: time.Hour}
	w.call(func(now time.Duration, n *core.Node) error { n.Admit(now, "site", []wire.Token{token}); return nil })
	b = w.boot(wire.RolePilot)
	b.Hubs, b.Token, b.Secret = []string{"tcp:" + at.Address}, token.Name, fmt.Sprintf("%x", token.Secret)
	w.pilot = w.start(b)
	return w
}

// connect connects the launcher to the hub.
func (w *offlineSite) connect() wire.NodeID {
	w.t.Helper()
	conn, err := dialWithRetry(w.t.Context(), w.socket)
	if err != nil {
		w.t.Fatal(err)
	}
	peer, err := w.ep.Connect(w.t.Context(), conn, transport.Local, transport.Options{Admit: true})
	if err != nil {
		w.t.Fatal(err)
	}
	w.link = conn
	return peer.ID
}

// expirePilot sends the pilot a wall time warning, waits until the agents' logs satisfy the condition, and kills
// the pilot.
func (w *offlineSite) expirePilot(what string, ready func(logs string) bool) {
	w.t.Helper()
	if err := w.pilot.cmd.Process.Signal(warningSignals()[0]); err != nil {
		w.t.Fatal(err)
	}
	until(w.t, what, func() bool {
		logs, _ := filepath.Glob(filepath.Join(w.base, sessiondir.Name(session), "log-*"))
		all := ""
		for _, name := range logs {
			text, _ := os.ReadFile(name)
			all += string(text)
		}
		return ready(all)
	})
	w.pilot.cmd.Process.Kill()
	<-w.pilot.ended
}

// waitForPID waits until a script has written its process ID to a file, and returns the ID.
func (w *offlineSite) waitForPID(file string) (pid int) {
	w.t.Helper()
	until(w.t, "the program runs", func() bool {
		text, _ := os.ReadFile(file)
		pid, _ = strconv.Atoi(strings.TrimSpace(string(text)))
		return pid > 0
	})
	return pid
}

// The launcher is offline from before a worker exits until after its pilot is killed. The hub stores the
// worker's results, and the launcher downloads them when it reconnects.
func TestHubStoresResultsWhileOffline(t *testing.T) {
	t.Parallel()
	w := newOfflineSite(t)
	gate := filepath.Join(t.TempDir(), "gate")
	w.submit(1, "echo before; echo $$ >"+gate+".pid; until [ -e "+gate+" ]; do sleep 0.05; done; echo after; seq 1000 >result")
	pid := w.waitForPID(gate + ".pid")
	w.link.Close()
	if err := os.WriteFile(gate, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	until(t, "the worker has ended", func() bool { return syscall.Kill(pid, 0) != nil })
	w.expirePilot("the hub has the results", func(logs string) bool { return strings.Contains(logs, "handed_to=") })
	until(t, "gc would find the worker's files at the hub", func() bool {
		links, _ := filepath.Glob(filepath.Join(w.base, sessiondir.Name(session), sessiondir.FinishedPrefix+"*"))
		return slices.ContainsFunc(links, func(link string) bool {
			target, _ := os.Readlink(link)
			_, err := os.Stat(filepath.Join(link, "result"))
			return err == nil && strings.HasPrefix(filepath.Base(target), "kept-")
		})
	})
	w.connect()
	if e := wait(w.world, func(core.JobEnded) bool { return true }); e.Outcome != job.OK {
		t.Errorf("the job ended with %+v", e)
	}
	if out, result := w.read("worker-0/stdout"), w.read("worker-0/result"); out != "before\nafter\n" || strings.Count(result, "\n") != 1000 {
		t.Errorf("the worker printed %q and wrote %d lines", out, strings.Count(result, "\n"))
	}
	w.call(func(now time.Duration, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
	w.checkCleanExit(w.head)
}

// The hub also stores the results of a sweep's tasks while the launcher is offline.
func TestHubStoresTaskResultsWhileOffline(t *testing.T) {
	t.Parallel()
	w := newOfflineSite(t)
	var table bytes.Buffer
	tasks := sweep.NewTable(&table)
	for i := range uint64(2) {
		if err := tasks.Add(&sweep.Task{Number: i}); err != nil {
			t.Fatal(err)
		}
	}
	if err := tasks.Close(); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	gate, file := filepath.Join(dir, "gate"), filepath.Join(dir, "tasks")
	if err := os.WriteFile(file, table.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	set, err := staging.Build(t.Context(), []staging.Input{{Src: file, Dst: "tasks"}}, staging.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	id := wire.JobID{5}
	w.agent.Library().Add(id, set)
	script := "echo $$ >" + gate + ".$ZORILLA_TASK; until [ -e " + gate + " ]; do sleep 0.05; done; echo after; seq 1000 >result"
	w.submitSpec(job.Spec{ID: id, Want: 2, Min: 1, Sweep: &sweep.Spec{Tasks: 2}, Program: wire.Program{Argv: []string{"/bin/sh", "-c", script},
		Root: set.Root(), Holders: []wire.NodeID{w.ep.ID()}, Table: "tasks", KillGrace: time.Second}})
	w.waitForPID(gate + ".0")
	w.waitForPID(gate + ".1")
	w.link.Close()
	if err := os.WriteFile(gate, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	until(t, "the pilot has the results of both tasks", func() bool { // a task that is stopped earlier would run again
		list, _ := filepath.Glob(filepath.Join(w.base, sessiondir.Name(session), "tasks-*", "[0-9]*", "[01]", "result"))
		return len(list) == 2
	})
	w.expirePilot("the hub has the results of both tasks", func(logs string) bool {
		return strings.Contains(logs, "handed_to=") && !strings.Contains(logs, "tasks=1") || strings.Count(logs, "tasks=1") == 2
	})
	w.connect()
	if e := wait(w.world, func(core.JobEnded) bool { return true }); e.Outcome != job.OK {
		t.Errorf("the job ended with %+v", e)
	}
	for _, dir := range []string{"0", "1"} {
		if out, result := w.read(dir+"/stdout"), w.read(dir+"/result"); out != "after\n" || strings.Count(result, "\n") != 1000 {
			t.Errorf("task %s printed %q and wrote %d lines", dir, out, strings.Count(result, "\n"))
		}
	}
	w.call(func(now time.Duration, n *core.Node) error {
		n.Retire(now, "", wire.Reason{Code: wire.ReasonRunOver})
		return nil
	})
	w.checkCleanExit(w.head)
}

// gather downloads a bundle of task results, as the launcher would.
func (w *world) gather(ctx context.Context, g core.Collect) error {
	if e := g.Bundle.Ended[0]; e.Start == 0 || e.CPU == 0 {
		w.t.Errorf("a task was reported without its measurements: %+v", e)
	}
	name := fmt.Sprintf("%s-%d", g.Node.Short(), g.Bundle.Seq)
	if err := w.out.Mkdir(name, 0o700); err != nil {
		return err
	}
	root, err := w.out.OpenRoot(name)
	if err != nil {
		return err
	}
	defer root.Close()
	var set staging.Gathered
	if _, err = set.Fetch(ctx, staging.ResultRequest{Request: staging.Request{Job: g.Job, Set: staging.Name{Root: g.Bundle.Root, Times: g.Bundle.Times}, Holders: []wire.NodeID{g.Node},
		Open: func(ctx context.Context, holder wire.NodeID) (staging.Stream, error) {
			return w.ep.OpenStream(ctx, holder, wire.StreamFetch)
		}}}, root); err != nil {
		return err
	}
	pack, err := root.ReadFile(sweep.PackName)
	if err != nil {
		return err
	}
	for o, err := range sweep.Outputs(bytes.NewReader(pack)) {
		if err != nil {
			return err
		}
		task := strconv.Itoa(int(o.Index))
		if err := errors.Join(root.WriteFile(task+"/stdout", o.Stdout, 0o600), w.out.Rename(name+"/"+task, task)); err != nil {
			return err
		}
	}
	return nil
}
