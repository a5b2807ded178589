//go:build linux

package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// A fakeQueue is a scheduler in a directory. Each job is a file that contains the job's state.
type fakeQueue struct {
	t   *testing.T
	dir string
}

func (q *fakeQueue) order(seq uint64, pilots int, jobs ...string) *wire.GrowOrder {
	at := "cd " + q.dir + " || exit\n"
	return &wire.GrowOrder{Seq: seq, Workers: uint32(pilots), Submits: true, Interval: 200 * time.Millisecond, Away: 3500 * time.Millisecond, TTL: time.Hour, Jobs: jobs,
		Submit: at + `echo "banner of the site"
i=0
while [ $i -lt $1 ]; do
	id=new$(ls | wc -l)
	echo queued >$id
	echo $id
	i=$((i + 1))
done
`,
		Status: at + `for id in "$@"; do [ ! -f "$id" ] || echo "$id $(cat "$id")"; done`,
		Cancel: at + `for id in "$@"; do echo done >"$id"; done`,
	}
}

func (q *fakeQueue) set(id, state string) {
	q.t.Helper()
	if err := os.WriteFile(filepath.Join(q.dir, id), []byte(state+"\n"), 0o600); err != nil {
		q.t.Fatal(err)
	}
}

// states lists the jobs and their states, sorted by name.
func (q *fakeQueue) states() string {
	q.t.Helper()
	var list []string
	for _, name := range names(q.t, q.dir) {
		b, err := os.ReadFile(filepath.Join(q.dir, name))
		if err != nil {
			q.t.Fatal(err)
		}
		list = append(list, name+" "+strings.TrimSpace(string(b)))
	}
	return strings.Join(list, ", ")
}

func (w *world) grow(hub wire.NodeID, o *wire.GrowOrder) *wire.Grown {
	w.t.Helper()
	s, m, err := ask(w.t.Context(), w.ep, hub, wire.StreamGrow, o)
	if err != nil {
		w.t.Fatal(err)
	}
	s.Close()
	return m.(*wire.Grown)
}

// A hub is killed after it has acted on a grow order. Its replacement restores that state, and cancels
// the order's jobs when its lease ends.
func TestGrowOrderSurvivesHubRestart(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	q := &fakeQueue{t, t.TempDir()}
	shared := filepath.Join(t.TempDir(), "hubs")
	first, hub := w.publisher(shared)
	if got := w.grow(hub, &wire.GrowOrder{}); got.Seq != 0 || len(got.Jobs) > 0 {
		t.Errorf("status without an order = %+v, want none", got)
	}
	q.set("1", "running")
	q.set("2", "queued")
	o := q.order(2, 5, "1", "2")
	o.Away = 0 // the hub treats the launcher as offline at once
	if got := w.grow(hub, o); got.Seq != 2 {
		t.Fatalf("reply to an order = %+v", got)
	}
	if got := w.grow(hub, q.order(1, 99)); got.Seq != 2 {
		t.Errorf("reply to an outdated order = %+v", got)
	}
	until(t, "the hub has cancelled the unneeded jobs", func() bool { return w.grow(hub, &wire.GrowOrder{}).Cancelled == 2 })
	replace := func(old *pilotProcess) (*pilotProcess, *wire.Grown) {
		old.cmd.Process.Kill()
		<-old.ended
		var next *pilotProcess
		next, hub = w.publisher(shared)
		return next, w.grow(hub, &wire.GrowOrder{})
	}
	second, got := replace(first)
	if got.Seq != 2 || got.Cancelled != 2 || len(got.Jobs) != 2 || got.Jobs[0].ID != "1" || !got.Jobs[1].Cancelled {
		t.Errorf("status of the second hub = %+v", got)
	}
	q.set("4", "queued")
	q.set("5", "queued")
	if got := w.grow(hub, q.order(3, 2, "4", "5")); got.Seq != 3 || got.Cancelled != 0 {
		t.Errorf("reply to a new order = %+v", got)
	}
	third, got := replace(second)
	if got.Seq != 3 || got.Cancelled != 0 || len(got.Jobs) != 2 {
		t.Errorf("status of the third hub = %+v", got)
	}
	w.endLease(hub)
	if stderr := third.waitExit(testTimeout); third.err != nil {
		t.Errorf("the hub ended with %v: %s", third.err, stderr)
	}
	if got, want := q.states(), "1 done, 2 done, 4 done, 5 done"; got != want {
		t.Errorf("jobs after the lease: %q, want %q", got, want)
	}
	if list := names(t, w.base); len(list) > 0 {
		t.Errorf("files remain: %q", list)
	}
}

// A pilot does not accept grow orders.
func TestPilotRefusesGrowOrder(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	b := w.boot(wire.RolePilot)
	b.Idle = boot.Duration(core.Forever)
	w.start(b)
	up := wait(w, func(e core.PeerUp) bool { return e.Peer.Role == wire.RolePilot })
	if _, m, err := ask(t.Context(), w.ep, up.Peer.ID, wire.StreamGrow, &wire.GrowOrder{}); err == nil {
		t.Errorf("a pilot answered %+v", m)
	}
}
