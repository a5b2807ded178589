package host_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// TestDenied follows an agent's error through its standard error to the launcher's decision.
func TestDenied(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		err    error
		exit   int
		denied bool
		class  gat.Class
	}{
		{"policy", &policy.Denial{Host: "node", Message: "no"}, policy.ExitDenied, true, gat.Denied},
		{"exit status only", errors.New("lost"), policy.ExitDenied, true, gat.Denied},
		{"setup", boot.SetupFailed("", errors.New("no")), 1, true, gat.Permanent},
		{"program", boot.MissingProgram("java", ""), 1, true, gat.Permanent},
		{"GPU", boot.MissingGPU("a100", nil), 1, true, gat.Permanent},
		{"not admitted", boot.NotAdmitted(errors.New("late")), 1, false, 0},
		{"text of a denial", errors.New((&policy.Denial{}).Error()), 1, false, 0},
	} {
		var stderr strings.Builder
		stderr.WriteString("output of a setup line\n")
		boot.WriteFailure(&stderr, tt.err)
		output := host.ParseAgentOutput(stderr.String())
		if !strings.HasPrefix(output.Text, "output of a setup line\n") || strings.Contains(output.Text, "{") {
			t.Errorf("%s: the text is %q, want the other output and no JSON", tt.name, output.Text)
		}
		err := host.Denied("site", "node", output.Reason, tt.exit)
		if (err != nil) != tt.denied || (tt.denied && gat.ClassOf(err) != tt.class) {
			t.Errorf("%s: Denied returned %v; want an error: %v, of class %v", tt.name, err, tt.denied, tt.class)
		}
	}
}
