package faults_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// onBothInner runs a worker on each of the two hosts behind the bastion, and returns what
// the user was told. Each host must have had one pilot.
func onBothInner(b *e2e.Bench, farm *testbed.Farm, more string) (warnings, notes string) {
	b.T.Helper()
	sites := fmt.Sprintf("[site.lab]\nurl = %q\nhosts = [\"inner1\", \"inner2\"]\nslots = 1\n%s\n", b.URL(farm.Bastion), more)
	x := b.Start(workload.Job{App: b.Script("uname -n\n"), Workers: 2, Min: 2}, sites, nil)
	e2e.WantOK(b.T, x.End(3*time.Minute))
	var up []string
	x.Count(func(e record.Event) bool {
		switch d := e.Data.(type) {
		case record.Warned:
			warnings += d.Text + "\n"
		case record.Noted:
			notes += d.Text + "\n"
		case record.PilotChanged:
			if d.Role == wire.RolePilot && d.State == record.PilotUp {
				up = append(up, d.Name)
			}
		}
		return false
	})
	if slices.Sort(up); !slices.Equal(up, []string{"inner1", "inner2"}) {
		b.T.Errorf("pilots came up on %q, want one on each host", up)
	}
	b.Clean(x.Name)
	return warnings, notes
}

// A pilot that hangs before it joins is ended and replaced. Its neighbour, which was started
// earlier and has joined, is not taken for it.
func TestPilotHangsAtItsStart(t *testing.T) {
	farm, b := ownFarm(t)
	b.Exec(farm.Inner2, "sh", "-c", `touch ~alice/hang && printf %s "$1" >/usr/local/bin/setsid && chmod 755 /usr/local/bin/setsid`, "sh", `#!/bin/sh
case $* in *" agent "*) rm ~/hang 2>/dev/null && exec /usr/bin/setsid sleep 600 ;; esac
exec /usr/bin/setsid "$@"
`)
	warnings, _ := onBothInner(b, farm, "")
	if want := "a pilot on inner2 was started and did not join within 1m0s; starting another\n"; warnings != want {
		t.Errorf("warned %q, want %q", warnings, want)
	}
}

// Lines of setup may take longer than a pilot has for joining.
func TestSlowSetup(t *testing.T) {
	farm, b := ownFarm(t)
	warnings, notes := onBothInner(b, farm, `setup = ["[ $(uname -n) = inner1 ] || sleep 63"]`)
	if warnings != "" || strings.Count(notes, "its lines of setup run first") != 1 {
		t.Errorf("warned %q and noted %q; want one note about setup", warnings, notes)
	}
}
