package numbers_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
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

func (p *programs) sessions(b *testing.B) {
	b.Run("first-output", p.sessionFirstOutput)
	b.Run("python-pool", p.pythonPool)
	b.Run("slurm-commands", p.slurmCommands)
}

// reportSeconds runs a command that prints a number and its unit on each line, and reports them as
// metrics.
func reportSeconds(b *testing.B, cmd *exec.Cmd) {
	out, err := cmd.Output()
	if err != nil {
		b.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		seconds, unit := 0.0, ""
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
		cmd.Dir, cmd.Stderr = b.TempDir(), os.Stderr
		reportSeconds(b, cmd)
	}
}

// pythonPool compares empty function calls in the Python pool with those in dask.distributed.
func (p *programs) pythonPool(b *testing.B) {
	env, h := testbed.Venv(b, "dask", "distributed"), e2e.NewBench(b, nil)
	source, _ := filepath.Abs("../../python")
	for b.Loop() {
		cmd := p.command(h, filepath.Join(env, "bin", "python"), "-B", filepath.Join(source, "tests", "beside_dask.py"))
		cmd.Env, cmd.Stderr = append(cmd.Env, "PYTHONPATH="+source, "PATH="+p.dir+":"+os.Getenv("PATH")), os.Stderr
		reportSeconds(b, cmd)
	}
}

// sessionFirstOutput compares a run in a session with ssh over an open connection. The target is at most
// 100 ms more.
func (p *programs) sessionFirstOutput(b *testing.B) {
	farm := testbed.SSH(b)
	h := e2e.NewBench(b, farm)
	ssh := func(args ...string) *exec.Cmd {
		return p.command(h, append([]string{"ssh", "-F", farm.SSHConfig, "-S", "master", "bastion"}, args...)...)
	}
	if err := errors.Join(ssh("-MNf").Run(), p.command(h, p.zorilla, "up", "--sites", p.siteFile(b, h, "")).Run()); err != nil {
		b.Fatal(err)
	}
	defer ssh("-O", "exit").Run()
	defer p.command(h, p.zorilla, "down", "--yes").Run()
	app := h.Script("echo here\n")
	for b.Loop() {
		var ours, theirs []time.Duration
		for range 3 * rounds {
			theirs, ours = append(theirs, firstByte(b, ssh("echo", "here"))), append(ours, firstByte(b, p.run(b, h, app)))
		}
		b.ReportMetric(ms(median(ours)), "ms")
		b.ReportMetric(ms(slices.Max(ours)), "ms-at-worst")
		b.ReportMetric(ms(median(theirs)), "ms-ssh")
	}
}
