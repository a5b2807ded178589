package member_test

import (
	"fmt"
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
