package main

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

func TestStartup(t *testing.T) {
	type events = []record.EventData
	site := func(name string, state record.SiteState) record.EventData {
		return record.SiteChanged{Site: name, State: state}
	}
	submitted := record.JobSubmitted{}
	for _, tt := range []struct {
		name      string
		inSession bool
		events    events
		want      bool
	}{
		{"inputs not read", false, events{site("a", record.SiteUp), site("b", record.SiteUp)}, false},
		{"login in progress", false, events{submitted, site("a", record.SiteUp), site("b", record.SiteConnecting)}, false},
		{"login not begun", false, events{submitted, site("a", record.SiteUp)}, false},
		{"standby site", false, events{record.JobSubmitted{Standby: []string{"b"}}, site("a", record.SiteUp)}, true},
		{"one site left", false, events{submitted, site("a", record.SiteQueued), site("b", record.SiteFailed)}, true},
		{"all sites failed", false, events{submitted, site("a", record.SiteFailed), site("b", record.SiteFailed)}, false},
		{"never started", false, events{record.RunEnded{NotStarted: true}}, false},
		{"already ended", false, events{record.RunEnded{}}, true},
		{"open pipe", true, events{record.JobSubmitted{Piped: true}}, false},
		{"pipe has ended", true, events{record.JobSubmitted{Piped: true}, record.Noted{Code: record.NotePipeEnded}}, true},
		{"session", true, events{submitted}, true},
	} {
		s := startup{inSession: tt.inSession}
		got := s.add(record.RunStarted{Sites: []string{"a", "b"}})
		for _, e := range tt.events {
			got = s.add(e)
		}
		if got != tt.want {
			t.Errorf("%s: ready = %v, want %v", tt.name, got, tt.want)
		}
	}
}
