package daemon

import (
	"io"
	"sync"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// A session that cannot start reports the reason to "zorilla up", and frees its name.
func TestServeFails(t *testing.T) {
	dir, state := openState(t)
	fromStarter, toServer := io.Pipe()
	fromServer, toStarter := io.Pipe()
	var wg sync.WaitGroup
	wg.Go(func() { Serve(t.Context(), runner.Config{State: dir, Name: "nosites"}, fromStarter, toStarter) })
	started, err := control.FollowPipe[startResult](fromServer, toServer, control.Follower{})
	wg.Wait()
	if end := started.End.decode(); err != nil || started.Info != nil || end.Exit != record.ExitSites || end.Err == nil {
		t.Errorf("got %+v, %v; want the failure of the sites", started, err)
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
