package member_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestGroups(t *testing.T) {
	t.Parallel()
	w := clusters(t, 1, map[string]string{"a": "L", "b": "L", "c": "hub-b", "d": "L"})
	for _, p := range []struct{ site, hub string }{{"cloud", "hub-a"}, {"pods", "L"}, {"home", "L"}} {
		w.add(p.site, wire.RolePilot, p.site, nil)
		w.link(p.site, p.hub, time.Millisecond)
	}
	check := func(want string) {
		t.Helper()
		w.run(10 * time.Second)
		if got := fmt.Sprint(w.node("L").Groups()); got != want {
			t.Errorf("got the groups %s, want %s", got, want)
		}
	}
	check("[[a cloud] [b c] [d] [pods]]")

	w.link("hub-a", "hub-c", time.Millisecond)
	check("[[a b c cloud] [d] [pods]]")

	w.unlink("hub-a", "hub-c")
	check("[[a cloud] [b c] [d] [pods]]")

	if got := w.node("hub-a").Groups(); got != nil {
		t.Errorf("a hub returned the groups %v, want none", got)
	}
}

// A pilot without a hub connects to another site's hub, and uses it only while the launcher is silent.
func TestHublessPilotFindsHub(t *testing.T) {
	t.Parallel()
	w := clusters(t, 1, map[string]string{"a": "L"})
	w.direct = func(_, _ string) (time.Duration, bool) { return time.Millisecond, true }
	for _, name := range []string{"hubless", "home"} {
		w.add(name, wire.RolePilot, name, nil)
		w.link(name, "L", 10*time.Millisecond)
	}
	check := func(pilot string, want ...string) {
		t.Helper()
		var got []string
		for _, id := range w.node(pilot).Hubs() {
			got = append(got, w.names[id])
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s has the hubs %v, want %v", pilot, got, want)
		}
	}

	w.run(3 * time.Second)
	check("hubless", "L", "hub-a")
	check("home", "L")
	if got := fmt.Sprint(w.node("L").Groups()); got != "[[a hubless]]" {
		t.Errorf("got the groups %s, want one with both sites", got)
	}

	w.lose = func(from, to string, _ wire.Message) bool { return from == "L" || to == "L" }
	w.run(10 * time.Second)
	check("hubless", "hub-a", "L")
}
