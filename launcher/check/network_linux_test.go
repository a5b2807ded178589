package check

import (
	"os/exec"
	"strings"
	"testing"
	"time"
)

func TestNetworkMethod(t *testing.T) {
	const old = `uname() { [ $1 = -s ] && echo Linux || echo 4.18.0-553.el8; }; cat() { :; }; nsenter() { :; }; `
	for _, c := range []struct{ host, way, note string }{
		{`uname() { [ $1 = -s ] && echo Linux || echo 5.14.0; }; cat() { echo 1; }; grep() { :; }`, "seccomp", ""},
		{old + `unshare() { :; }`, "namespaces", ""},
		{old + `unshare() { false; }`, "none", "4.18.0"},
		{old + `unshare() { false; }; cat() { echo 2; }`, "none", "ptrace_scope"},
	} {
		out, err := exec.Command("sh", "-c", c.host+"\n"+checkNetworkScript).Output()
		var got SiteCheck
		got.recordProperties(parseProperties(out, time.Now()))
		if err != nil || got.Network != c.way || !strings.Contains(got.Notes.String(), c.note) {
			t.Errorf("%s: way %q, notes %q, error %v; want %q, %q", c.host, got.Network, got.Notes, err, c.way, c.note)
		}
	}
}
