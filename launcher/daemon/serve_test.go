package daemon

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// A session that cannot start reports the reason to "zorilla up", and frees its name.
func TestServeFails(t *testing.T) {
	dir, state := openState(t)
	end := Serve(t.Context(), runner.Config{State: dir, Name: "nosites"}, nil, func(runner.Info) { t.Error("the session is up") })
	if end.Exit != record.ExitSites || end.Err == nil {
		t.Errorf("got %+v; want the failure of the sites", end)
	}
	if up, dead := state.SessionNames(); len(up)+len(dead) > 0 {
		t.Errorf("sessions that are up: %v; dead: %v", up, dead)
	}
}

func TestReady(t *testing.T) {
	type states = []record.SiteState
	for _, test := range []struct {
		name    string
		states  states
		hadSlot bool
		want    bool
	}{
		{"no slot yet", states{record.SiteQueued}, false, false},
		{"a slot", states{record.SiteUp, record.SiteQueued}, true, true},
		{"a login may still prompt", states{record.SiteUp, record.SiteConnecting}, true, false},
		{"a login has not begun", states{record.SiteUp, ""}, true, false},
		{"only a cloud is left", states{record.SiteFailed, record.SiteStandby}, false, true},
		{"a queue and a cloud", states{record.SiteQueued, record.SiteStandby}, false, false},
		{"all have failed", states{record.SiteFailed}, false, false},
	} {
		var list []*sites.Site
		var info runner.Info
		for i, state := range test.states {
			site := sites.LocalSite()
			site.Name = string(rune('a' + i))
			list = append(list, site)
			info.Sites = append(info.Sites, record.SiteChanged{Site: site.Name, State: state})
		}
		if got := ready(list, info, test.hadSlot); got != test.want {
			t.Errorf("%s: ready(%v) = %v, want %v", test.name, test.states, got, test.want)
		}
	}
}
