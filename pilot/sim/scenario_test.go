package sim_test

import (
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/pilot/sim"
)

var update = flag.Bool("update", false, "rewrite the expected output of the scenarios")

// TestScenarios runs the built-in scenarios. All their expectations must hold, and the list of
// expectations must match the golden file.
func TestScenarios(t *testing.T) {
	t.Parallel()
	for _, name := range sim.Scenarios() {
		if name == "starved" && !long.Enabled() {
			continue // it simulates ten hours
		}
		t.Run(name, func(t *testing.T) {
			text, ok := sim.BuiltIn(name)
			if !ok {
				t.Fatal("the built-in scenario does not exist")
			}
			s, err := sim.ParseScenario(name+".txt", text)
			if err != nil {
				t.Fatal(err)
			}
			out := s.Play(nil, nil)
			for _, v := range out.Violations {
				t.Errorf("%s\nreplay with: go run ./cmd/zorilla-sim run --scenario %s --log", v, name)
			}
			golden := "testdata/" + name + ".golden"
			got := strings.Join(out.Report, "\n") + "\n"
			if *update {
				if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(golden)
			if err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(string(want), got); d != "" {
				t.Errorf("%s (-want +got):\n%s", golden, d)
			}
			if again := s.Play(nil, nil); again.Digest != out.Digest {
				t.Errorf("two runs have the different digests %s and %s", out.Digest, again.Digest)
			}
		})
	}
}
