package hostlist_test

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/compat/hostlist"
)

func TestExpandList(t *testing.T) {
	const limit = 6
	for list, want := range map[string]string{
		"":                "",
		"a,n[08-10,7].x,": "a n08.x n09.x n10.x n7.x",
		"r[1-2]n[1,3],b":  "r1n1 r1n3 r2n1 r2n3 b",
		"me@[fe80::7]:22": "me@[fe80::7]:22",
	} {
		hosts, err := hostlist.ExpandList(list, limit)
		if got := strings.Join(hosts, " "); got != want || err != nil {
			t.Errorf("ExpandList(%q) = %q, %v; want %q", list, got, err, want)
		}
	}
	for _, list := range []string{"n[1-4", "n[4-1]", "n[]", "n[a]", "n[1-7]", "n[1-4],m[1-3]", "n[1-3]m[1-3]"} {
		if hosts, err := hostlist.ExpandList(list, limit); err == nil {
			t.Errorf("ExpandList(%q) = %q, want an error", list, hosts)
		}
	}
}
