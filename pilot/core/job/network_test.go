package job_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// Each step is either a pilot's claim for one worker (a1 is pilot 1 of site a) or the pilot's death (-a1).
// A trailing ! marks a pilot whose host cannot provide a private network.
func TestNetworkChoice(t *testing.T) {
	for _, c := range []struct {
		name        string
		wanted      wire.Network
		steps, want string
	}{
		{"one site", wire.NetworkAuto, "a1 a2!", "a1:host a2:host"},
		{"two sites", wire.NetworkAuto, "a1 b1", "a1:job b1:job"},
		{"job network requested", wire.NetworkJob, "a1 a2! a3", "a2:excluded a1:job a3:job"},
		{"host network requested", wire.NetworkHost, "a1 b1! -a1 c1", "a1:host b1:host c1:host"},
		{"one host without private network", wire.NetworkAuto, "a1 b1! c1", "b1:excluded a1:job c1:job"},
		{"one site without private network", wire.NetworkAuto, "a1 b1! a2", "b1:excluded a1:host a2:host"},
		{"replaced at the site", wire.NetworkAuto, "a1 a2 -a1 b1 a3", "a1:host a2:host a3:host"},
		{"replaced anywhere", wire.NetworkAuto, "a1 b1 -a1 c1! c2", "a1:job b1:job c1:excluded c2:job"},
		{"the site dies", wire.NetworkAuto, "a1 a2 -a1 -a2 b1 c1", "a1:host a2:host b1:job c1:job"},
		{"the site returns", wire.NetworkAuto, "a1 a2 -a1 -a2 a3 b1 a4", "a1:host a2:host a3:host a4:host"},
	} {
		s := spec(2)
		s.Program.Network = c.wanted
		p, err := job.NewPrimary(0, s, job.View{Self: self, Order: 1})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for step := range strings.FieldsSeq(c.steps) {
			var fx job.Effects
			if step[0] == '-' {
				p.PilotsDown(1, []wire.NodeID{{step[1], step[2]}}, wire.Reason{Code: wire.ReasonKilled}, &fx)
				continue
			}
			p.Claim(1, wire.NodeID{step[0], step[1]}, step[:1], &wire.Claim{Job: id, Epoch: 1, Seq: 1, Workers: 1, NoNetwork: step[2:]}, &fx)
			for _, s := range fx.Excluded {
				got = append(got, fmt.Sprintf("%s:excluded", s.Node[:2]))
			}
			for _, u := range fx.Updates {
				got = append(got, fmt.Sprintf("%s:%s", u.Node[:2], u.Placement.Network))
			}
		}
		if got := strings.Join(got, " "); got != c.want {
			t.Errorf("%s: %s gives %s, want %s", c.name, c.steps, got, c.want)
		}
	}
}
