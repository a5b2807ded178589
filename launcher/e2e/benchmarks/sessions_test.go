package benchmarks_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// command returns a command that runs as the bench's user, on the client of the bench's network if it has
// one.
func (p *programs) command(h *e2e.Bench, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(h.T.Context(), args[0], args[1:]...)
	if h.Net != nil {
		cmd = h.Net.Command(h.T.Context(), args...)
	}
	cmd.Env = append(os.Environ(), "HOME="+h.Home, "XDG_STATE_HOME="+filepath.Join(h.Dir, "xdg"), "ZORILLA_PILOT="+p.pilot, "SSH_AUTH_SOCK=")
	cmd.Dir = h.Dir
	return cmd
}

// reportSeconds runs a command that prints a number and its unit on each line, and reports them as
// metrics.
func reportSeconds(b *testing.B, cmd *exec.Cmd) {
	out, err := cmd.Output()
	if err != nil {
		b.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		seconds := 0.0
		unit := ""
		if _, err := fmt.Sscan(line, &seconds, &unit); err != nil {
			b.Fatalf("%q: %v", line, err)
		}
		b.ReportMetric(seconds, unit)
	}
}

// slurmCommands times 1,000 calls of sbatch (target: 10 s), and squeue with 10,000 jobs (target: 0.1 s).
func (p *programs) slurmCommands(b *testing.B) {
	const script = `exec 2>&1
		TIMEFORMAT='%R s-1000-sbatch'
		time for _ in {1..1000}; do sbatch -Q --hold --wrap true; done
		sbatch -Q --hold -a 1-9000 --wrap true
		TIMEFORMAT='%R s-squeue'
		time [ $(squeue -h | wc -l) = 10000 ]
		scancel --me`
	h := e2e.NewBench(b, nil)
	for b.Loop() {
		cmd := p.command(h, p.zorilla, "slurm", "-q", "bash", "-ec", script)
		cmd.Dir = b.TempDir()
		cmd.Stderr = os.Stderr
		reportSeconds(b, cmd)
	}
}
