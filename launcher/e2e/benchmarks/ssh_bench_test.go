package benchmarks_test

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// An sshHost is a host on which Zorilla and ssh each print one line.
type sshHost struct {
	*programs
	b     *testing.B
	bench *e2e.Bench
}

func (t *tableRun) newSSHHost(b *testing.B) *sshHost {
	t.debian(b, "OpenSSH", "openssh-client")
	return &sshHost{programs: t.programs, b: b, bench: e2e.NewBench(b, testbed.SSH(b))}
}

func (h *sshHost) ssh(args ...string) *exec.Cmd {
	return h.command(h.bench, append([]string{"ssh", "-F", h.bench.Farm.SSHConfig, "bastion"}, args...)...)
}

// withZorilla returns a contender that measures the time to the first output of a run with the given flags.
func (h *sshHost) withZorilla(flags ...string) contender {
	args := append(flags, h.bench.Script("echo here\n"))
	return contender{zorilla, func() time.Duration { return untilHere(h.b, h.run(h.b, h.bench, args...)) }}
}

// withSSH is like withZorilla for ssh.
func (h *sshHost) withSSH(name string, flags ...string) contender {
	args := append(flags, "echo", "here")
	return contender{name, func() time.Duration { return untilHere(h.b, h.ssh(args...)) }}
}

// sshTarget is the target for the first output of a cached pilot, given the time of ssh.
func sshTarget(ssh time.Duration) time.Duration { return ssh*3/2 + 200*time.Millisecond }

// sshCached is the table's row for a host that has the pilot.
func (t *tableRun) sshCached(b *testing.B) []timing {
	h := t.newSSHHost(b)
	ours := h.withZorilla("--sites", t.siteFile(b, h.bench, "cache = '20GB'\n"))
	ours.run() // uploads the pilot
	times := compete(b, rounds, []contender{ours, h.withSSH("ssh")})
	b.ReportMetric(times[0].took.Seconds()/sshTarget(times[1].took).Seconds(), "x-target")
	return times
}

// sshCold is the table's row for a host to which the pilot must be uploaded. The target is that of
// sshCached, plus 1.3 times the time that scp takes to copy the pilot.
func (t *tableRun) sshCold(b *testing.B) []timing {
	h := t.newSSHHost(b)
	scp := func() time.Duration {
		began := time.Now()
		output(b, t.command(h.bench, "scp", "-q", "-F", h.bench.Farm.SSHConfig, t.pilot, "bastion:/var/tmp/copy"))
		return time.Since(began)
	}
	times := compete(b, rounds, []contender{h.withZorilla("--sites", t.siteFile(b, h.bench, "")), h.withSSH("ssh"), {"scp of the pilot", scp}})
	b.ReportMetric(times[0].took.Seconds()/(sshTarget(times[1].took)+times[2].took*13/10).Seconds(), "x-target")
	return times[:2]
}

// sshSession is the table's row for a run in a session, against ssh over an open connection. The target is
// at most 100 ms more.
func (t *tableRun) sshSession(b *testing.B) []timing {
	h := t.newSSHHost(b)
	must(b, h.ssh("-S", "master", "-MNf").Run())
	defer h.ssh("-S", "master", "-O", "exit").Run()
	must(b, t.command(h.bench, t.zorilla, "up", "--sites", t.siteFile(b, h.bench, "")).Run())
	defer t.command(h.bench, t.zorilla, "down", "--yes").Run()
	return compete(b, 3*rounds, []contender{h.withZorilla(), h.withSSH("ssh with ControlMaster", "-S", "master")})
}

// untilHere is like [firstByte], and checks that the command prints "here".
func untilHere(b *testing.B, cmd *exec.Cmd) time.Duration {
	b.Helper()
	var printed strings.Builder
	cmd.Stdout = &printed
	took := firstByte(b, cmd)
	if printed.String() != "here\n" {
		b.Fatalf("%v printed %q, want here", cmd.Args, printed.String())
	}
	return took
}
