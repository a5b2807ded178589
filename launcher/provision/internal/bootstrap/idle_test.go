package bootstrap_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/bootstrap"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// fakeInstance runs the idle timer for 100 steps of a fake clock, in the current directory. Its argument is the exit
// status of pgrep. It prints "on" or "off".
const fakeInstance = `
state=. ask=ask reply=. run=abcdefgh login=5 idle=5 up=0 pgrep_status=$1
stop() { trap - EXIT; echo "$1"; exit; }
tick() { up=$((up + 1)); [ $up -lt 100 ] || stop on; }
off() { stop off; }
sleep() { :; }
pgrep() { return "$pgrep_status"; }
: >used
watch
`

func TestIdleTimer(t *testing.T) {
	skip.UnlessLinux(t, "instances run Linux")
	functions := regexp.MustCompile(`(?ms)^(holds_results|in_use|watch)\(\) \{.*?^\}\n`).FindAllString(bootstrap.Script, -1)
	kept := filepath.Join("scratch", disk.BaseName(1000), sessiondir.Name("abcdefgh"), held.DirPrefix+"1")

	for name, c := range map[string]struct{ pgrepStatus, file, want string }{
		"an agent runs":                   {"0", "other", "on"},
		"a killed hub has left results":   {"1", filepath.Join(kept, held.RecordPrefix+"1"), "on"},
		"all results have been delivered": {"1", filepath.Join(kept, "index"), "off"},
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, c.file)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}

		cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", strings.Join(functions, "")+fakeInstance, "sh", c.pgrepStatus)
		cmd.Dir = dir
		out, err := cmd.Output()
		if got := strings.TrimSpace(string(out)); got != c.want || err != nil {
			t.Errorf("%s: the instance is %q (error %v), want %q", name, got, err, c.want)
		}
	}
}
