package jobscript_test

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

// TestFormsInUse counts the effects of the directives found in real scripts. ZORILLA_DIRECTIVES is the
// path of a table with one line for each form of directive: the scheduler, the number of repositories that
// use the form, and the form itself. In a form, 9 stands for any number and NAME for any word. The test
// replaces each number with 1.
func TestFormsInUse(t *testing.T) {
	if os.Getenv("ZORILLA_DIRECTIVES") == "" {
		t.Skip("set ZORILLA_DIRECTIVES to a table of directives to run this test")
	}
	table, err := os.ReadFile(os.Getenv("ZORILLA_DIRECTIVES"))
	if err != nil {
		t.Fatal(err)
	}
	prefixes := map[string]string{"slurm": "#SBATCH ", "pbs": "#PBS ", "lsf": "#BSUB "}
	// The table also replaces the names of signals and of LSF's long options with NAME.
	fill := strings.NewReplacer("-gNAME", "-gpu", "-aNAME \"", "-alloc_flags \"", "-sNAME", "-sp", "-cNAME ", "-cwd ", "-eNAME '", "-ext '", "-eNAME ", "-eo ",
		"signal=NAME", "signal=SIGUSR1", "NAME", "word", "9", "1")
	const unknown = "unknown option"
	worst := []jobscript.Effect{jobscript.Applied, jobscript.SiteSpecific, jobscript.NotApplicable, unknown, jobscript.Ignored, jobscript.Refused}
	counts := make([]float64, len(worst))
	all := 0.0
	for line := range strings.Lines(string(table)) {
		f := strings.Split(strings.TrimSpace(line), "\t")
		if len(f) != 3 || prefixes[f[0]] == "" {
			continue
		}
		s := read(t, prefixes[f[0]]+fill.Replace(f[2]), jobscript.Flags{})
		effect := 0
		for _, d := range s.Directives {
			effect = max(effect, slices.Index(worst, d.Effect))
		}
		if slices.ContainsFunc(s.Names, func(n gat.Name) bool { return n.Kind == gat.OptionName }) {
			effect = max(effect, slices.Index(worst, unknown))
		}
		if effect >= slices.Index(worst, unknown) {
			t.Logf("%s: %s", worst[effect], strings.Join(f, " "))
		}
		n, _ := strconv.ParseFloat(f[1], 64)
		counts[effect] = counts[effect] + n
		all = all + n
	}
	for i, effect := range worst {
		t.Logf("%5.2f %% %s", 100*counts[i]/all, effect)
	}
	if share := 1 - (counts[len(worst)-1]+counts[len(worst)-2])/all; !(share >= 0.99) {
		t.Errorf("%.2f%% of the directives are neither ignored nor refused, want at least 99%%", 100*share)
	}
}
