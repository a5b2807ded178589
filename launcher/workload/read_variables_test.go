package workload_test

import (
	"slices"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// The command in another user's record must not select variables of this user.
func TestForeignCommandGetsNoExportedVariable(t *testing.T) {
	skip.UnlessShell(t)
	t.Setenv("STEPS", "1000")
	dir := newProject(t)
	for _, isForeign := range []bool{false, true} {
		spec := workload.FullSpec{Spec: workload.Spec{Dir: dir, Command: []string{"sh", "-c", "echo $STEPS"}}}
		spec.Foreign = isForeign
		isSent := slices.Contains(resolveFull(t, spec, localTarget()).Env, "STEPS=1000")
		if isSent == isForeign {
			t.Errorf("the variable is sent: %v, and the command is foreign: %v", isSent, isForeign)
		}
	}
}
