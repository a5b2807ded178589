package daemon

import (
	"context"
	"net/url"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// The command that adds a site answers the prompts of the login, and learns its outcome.
func TestAddSite(t *testing.T) {
	for _, test := range []struct {
		name     string
		remote   bool // the session already has a remote site
		password string
		states   []record.SiteState
		code     control.Code
	}{
		{"login", true, "right", []record.SiteState{record.SiteConnecting, record.SiteStarting}, ""},
		{"failed login", true, "wrong", []record.SiteState{record.SiteConnecting, record.SiteFailed}, control.CodeFailed},
		{"session of this machine", false, "right", nil, control.CodeBadRequest},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := startTestServer(t, nil)
			s.info.Remote = test.remote
			emit := func(site string, state record.SiteState) {
				change := record.SiteChanged{Site: site, State: state}
				if state == record.SiteFailed {
					change.SetFailures(hint.Failures{{Text: "wrong password"}})
				}
				s.logins.event(record.Event{Data: change})
			}
			s.add = func(site *sites.Site) error {
				go func() {
					emit(site.Name, record.SiteConnecting)
					emit("other", record.SiteUp)
					if answer, _ := s.logins.asker(nil)(t.Context(), site.Name, "password", true); answer == "right" {
						emit(site.Name, record.SiteStarting)
					} else {
						emit(site.Name, record.SiteFailed)
					}
				}()
				return nil
			}

			var states []record.SiteState
			site := &sites.Site{Name: "lab", URLs: []*url.URL{{Scheme: "ssh", Host: "lab"}}}
			err := s.client.AddSite(t.Context(), site, testVersion, control.Follower{
				Event: func(e record.Event) { states = append(states, e.Data.(record.SiteChanged).State) },
				Ask:   func(context.Context, string, string, bool) (string, error) { return test.password, nil },
			})

			wanted := (err == nil && test.code == "") || control.HasCode(err, test.code)
			if !wanted || !slices.Equal(states, test.states) {
				t.Errorf("%s: got %v after the states %v; want the code %q after %v", test.name, err, states, test.code, test.states)
			}
		})
	}
}
