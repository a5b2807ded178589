package sites_test

import (
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/sites"
)

func TestIsURL(t *testing.T) {
	t.Parallel()
	for word, want := range map[string]bool{"ssh://lab": true, "slurm+ssh://me@das": true, "local:": true, "sge+local:": true,
		"lab": false, "me@lab": false, "lab:2222": false, "me@lab.example.org:22": false, "": false, "://x": false} {
		if got := sites.IsURL(word); got != want {
			t.Errorf("IsURL(%q) = %v", word, got)
		}
	}
}

// Sites from the command line get unique, valid names.
func TestNamesOfTypedSites(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ urls, want []string }{
		{[]string{"ssh://lab"}, []string{"lab"}},
		{[]string{"ssh://me@Lab_1.example.org", "slurm+ssh://das", "local:"}, []string{"lab-1", "das", "local"}},
		{[]string{"ssh://login.a.org", "ssh://login.b.org"}, []string{"login", "login-b-org"}},
		{[]string{"ssh://taken", "ssh://taken.a", "ssh://h:1", "ssh://h:2", "ssh://h:3"}, []string{"taken-2", "taken-a", "h", "h-2", "h-3"}},
		{[]string{"ssh://guest-1", "ssh://guest:1", "ssh://guest:2"}, []string{"guest1", "guest", "guest2"}},
		{[]string{"ssh://10.0.0.7", "ssh://[fe80::7]"}, []string{"10-0-0-7", "fe80--7"}},
		{[]string{"ssh://a23456789012345678901234567890-bcd", "ssh://a23456789012345678901234567890-bce"}, []string{"a23456789012345678901234567890-b", "a23456789012345678901234567890-2"}},
	} {
		rules := rules
		rules.Serves = func(string) bool { return true }
		list, err := sites.Choose(rules, "", "", append([]string{"ssh://first@taken"}, c.urls...))
		if err != nil {
			t.Fatalf("%q: %v", c.urls, err)
		}
		if got := sites.Names(list[1:]); !slices.Equal(got, c.want) {
			t.Errorf("names of %q = %q, want %q", c.urls, got, c.want)
		}
	}
}
