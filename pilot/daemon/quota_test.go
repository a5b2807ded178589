//go:build linux

package daemon

import (
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// The launcher's adverts state that its jobs need nothing. Each job then exceeds a limit in another way.
func TestGuestKeepsLimits(t *testing.T) {
	t.Parallel()
	const memory, disk = 500_000_000, 20_000_000
	v := newVictimWithin(t, memory, disk)
	for _, c := range []struct {
		name   string
		script string
		change func(*hostileJob)
	}{
		{"memory in the grant", "true", func(j *hostileJob) { j.Program.Memory = 2 * memory }},
		{"memory without a limit", "(head -c 520M /dev/zero; sleep 600) | tail", func(*hostileJob) {}},
		{"installer", "true", func(j *hostileJob) {
			step := install.Step{Argv: []string{"sh", "-c", `head -c 25M /dev/urandom >"$0/big"; sleep 600`, install.Tree}}
			v.addLayer(j, "", install.Recipe{Steps: []install.Step{step}}, map[string]string{})
		}},
	} {
		j := script(c.script)
		c.change(j)
		_, refusal := v.run(j)
		golden.Check(t, c.name, refusal)
	}
	v.succeeds("a later job", script("echo done"))
}

// No eviction frees the pilot's own memory, so the pilot leaves if that exceeds the limit.
func TestGuestLeavesAboveItsMemory(t *testing.T) {
	t.Parallel()
	newVictimWithin(t, 100_000, 0).pilot.waitExit(testTimeout)
}
