package member_test

import (
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A launcher's links to two pilots go through a hub whose machine dies. Another site's hub then serves the
// pilots. One link is rerouted at once, and the other silently drops all messages. Both pilots must exit
// on Retire, and the launcher must close only the broken link.
func TestRetireOverDeadLink(t *testing.T) {
	t.Parallel()
	w := clusters(t, 2, map[string]string{"a": "L", "b": "L"})
	w.direct = func(a, b string) (time.Duration, bool) {
		return 8 * time.Millisecond, a != "L" && b != "L" && (strings.HasPrefix(a, "hub") || strings.HasPrefix(b, "hub"))
	}
	w.run(time.Minute)
	for _, pilot := range []string{"a0", "a1"} {
		if _, ok := w.delays[pair(pilot, "hub-b")]; !ok {
			t.Fatalf("%s has no second hub", pilot)
		}
		w.linkThroughHubs("L", pilot)
	}
	w.run(time.Second)
	w.kill("hub-a")
	dead := true
	closed := []string{}
	w.lose = func(from, to string, _ wire.Message) bool { return dead && pair(from, to) == pair("L", "a0") }
	w.onUnresponsive = func(from, to string) {
		if from != "L" {
			return
		}
		closed = append(closed, to)
		dead = dead && to != "a0"
		delete(w.routed, pair(from, to))
		w.after(1, func() { w.do(from, func(n *node) { n.LinkDown(w.now, w.peers[to].ID) }) })
	}
	w.run(20 * time.Second)
	if len(closed) > 0 {
		t.Fatalf("the launcher closed its links to %v before it needed them", closed)
	}
	w.do("L", func(n *node) { n.Orders.Retire(w.now, "", wire.Reason{Code: wire.ReasonRunOver}) })
	w.run(9 * time.Second)
	for _, pilot := range []string{"a0", "a1"} {
		if w.node(pilot) != nil {
			t.Errorf("%s did not exit", pilot)
		}
	}
	if len(closed) != 1 || closed[0] != "a0" {
		t.Errorf("the launcher closed its links to %v, want only a0", closed)
	}
}
