package frontend

import "testing"

// A job that is restricted to this machine must not pack its environment for the session's other sites.
func TestOnlySitesIsRemote(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]bool{"here": false, "lab": true} {
		info := onlySites(Info{Remote: true, RemoteSites: []string{"lab"}}, []string{name})
		if info.Remote != want {
			t.Errorf("site %s: Remote is %v, want %v", name, info.Remote, want)
		}
	}
}
