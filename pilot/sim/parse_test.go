package sim_test

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/pilot/sim"
)

// Each error in a scenario is reported with its file and line.
func TestParseRejectsInvalidScenario(t *testing.T) {
	const site = "site a\npilots a 8\nend 1m\n"
	for _, line := range []string{
		"whatever",
		"site",
		"site a",
		"site b.c",
		"site b hubs 0",
		"site b hubs 1 hubs 1",
		"site b reach far",
		"site b behind c",
		"site b lan",
		"site b lan 1ms more",
		"pilots b 3",
		"pilots a 0",
		"pilots a 1 slots 100000",
		"grid 100",
		"wan a b 1ms",
		"seed x",
		"clocks wrong",
		"noise 5",
		"noise NaN%",
		"job",
		"job x workers 0",
		"job x workers 1 min 2",
		"job x by a.1",
		"job x on-failure pray",
		"at",
		"at 10s",
		"at 10s kill",
		"at 10s kill a.9",
		"at 10s kill a.3-1",
		"at 10s kill a.0-9",
		"at 10s kill a.hub1",
		"at 10s kill a.0 twice",
		"at 10s cut a",
		"at 10s cut a for 5",
		"at 10s apart b for 5s",
		"at 10s starve a.1 for 5s",
		"at 2m kill a.1",
		"at 10s cancel x",
		"end",
		"end 0s",
		"expect",
		"expect job x ok",
		"expect seen",
		"expect deaths many",
		"job x\nexpect job x fine",
		"job x\nexpect job x ok within",
		"job x\nexpect lost x -1",
		"job x\nexpect job x ok in 5s",
		"pilots a 3 # and so on\nexpected",
	} {
		_, err := sim.ParseScenario("s.txt", site+line+"\n")
		if err == nil || !strings.HasPrefix(err.Error(), "s.txt:") {
			t.Errorf("%q: got %v, want an error that names the file", line, err)
		}
		golden.Check(t, line, err)
	}
	for _, text := range []string{"", "end 1m", "site a\nend 1m", "grid 10", "site a\npilots a 100000\nend 1m"} {
		if _, err := sim.ParseScenario("s.txt", text); err == nil {
			t.Errorf("ParseScenario(%q) succeeded, want an error", text)
		}
	}
}

func FuzzParseScenario(f *testing.F) {
	for _, name := range sim.Scenarios() {
		text, _ := sim.BuiltIn(name)
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if s, err := sim.ParseScenario("f", text); (s == nil) == (err == nil) {
			t.Errorf("scenario %v, error %v", s, err)
		}
	})
}
