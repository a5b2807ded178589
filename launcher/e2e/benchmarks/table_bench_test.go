package benchmarks_test

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

// BenchmarkTable compares Zorilla with other tools, and prints the guide's table:
//
//	ZORILLA_TESTBED=install go test ./launcher/e2e/benchmarks -run '^$' -bench Table -benchtime 1x
//
// Each row is a sub-benchmark. With -short, each runs once at a tenth of its size. With ZORILLA_REWRITE=1,
// the measured rows replace those in the guide, the README and its chart. The method is explained in
// cmd/zorilla/docs/benchmarks.md.
//
// A peer that cannot be installed is left out, and the table gives the reason. A contender that fails or
// returns a wrong result fails its row.
func BenchmarkTable(b *testing.B) {
	testbed.Require(b)
	if golden.Rewrite() && testing.Short() {
		b.Fatal("the guide's table needs the full sizes; remove -short or unset ZORILLA_REWRITE")
	}
	t := &tableRun{programs: buildPrograms(b), table: table{machine: machine(b), peers: make(map[string]string)}}
	b.Setenv("ZORILLA_PILOT", t.pilot)
	var order []string
	for _, r := range []struct {
		name    string
		work    string
		measure func(*testing.B) []timing // Zorilla's timing comes first
	}{
		{"sweep", fmt.Sprintf("%d tasks of `/bin/echo`, outputs kept", scaled(sweepTasks)), t.sweep},
		{"slurm-limit", "32 tasks of 5 s where Slurm runs two jobs for each user", t.slurmTime("two-jobs")},
		{"slurm-short", "320 tasks of 0.5 s on an idle Slurm cluster", t.slurmTime("short")},
		{"slurm-fragments", "56 tasks of 10 s where other jobs leave single cores", t.slurmTime("single-cores")},
		{"slurm-tail", "core time charged for 45 tasks of 4 s and three of 100 s", t.slurmCharge("uneven")},
		{"project-files", manyFiles.work(), t.project(manyFiles)},
		{"project-large", largeFile.work(), t.project(largeFile)},
		{"calls", fmt.Sprintf("%d empty Python calls", scaled(10_000)), t.calls("empty", 10_000, 0)},
		{"arguments-1MB", fmt.Sprintf("%d numpy arguments of 1 MB", scaled(300)), t.calls("arguments", 300, 1e6)},
		{"arguments-100MB", fmt.Sprintf("%d numpy arguments of 100 MB", scaled(10)), t.calls("arguments", 10, 100e6)},
		{"results-1MB", fmt.Sprintf("%d numpy results of 1 MB", scaled(300)), t.calls("results", 300, 1e6)},
		{"results-100MB", fmt.Sprintf("%d numpy results of 100 MB", scaled(10)), t.calls("results", 10, 100e6)},
		{"shared-1MB", fmt.Sprintf("%d calls that share an array of 1 MB", scaled(1000)), t.calls("shared", 1000, 1e6)},
		{"file", fmt.Sprintf("%d MB to 20 hosts at five sites", scaled(tableFileSize)/1e6), t.fileToHosts},
		{"container", "one more task in a container", t.container},
		{"sandbox", "one more task in a sandbox", t.sandbox},
		{"ssh-cold", "first output over SSH, new host", t.sshCold},
		{"ssh-cached", "first output over SSH, pilot cached", t.sshCached},
		{"ssh-session", "first output over SSH, in a session", t.sshSession},
	} {
		order = append(order, r.work)
		b.Run(r.name, func(b *testing.B) {
			for b.Loop() {
				t.table.set(newRow(r.work, r.measure(b)))
			}
		})
	}
	fmt.Printf("\n%s\n", t.table)
	if golden.Rewrite() {
		must(b, rewriteTable(t.table, order))
	}
}

// A tableRun measures the rows of the table.
type tableRun struct {
	*programs
	table table
}

// scaled returns the size of a piece of work, which is smaller with -short.
func scaled(n int) int {
	if testing.Short() {
		return n / 10
	}
	return n
}

// machine describes this machine.
func machine(b *testing.B) string {
	find := func(path, pattern string) string {
		data, err := os.ReadFile(path)
		must(b, err)
		if m := regexp.MustCompile(pattern).FindSubmatch(data); m != nil {
			return string(m[1])
		}
		return ""
	}
	processor := cmp.Or(find("/proc/cpuinfo", `model name\s*: (.*)`), runtime.GOARCH)
	memory := float64(field(find("/proc/meminfo", `(MemTotal:.*)`), "MemTotal:")) / (1 << 20)
	return fmt.Sprintf("%d cores (%s), %.0f GiB, Linux %s, %s", runtime.NumCPU(), processor, memory,
		find("/proc/sys/kernel/osrelease", `(\d+\.\d+)`), find("/etc/os-release", `PRETTY_NAME="(.*)"`))
}

// zorilla is the name of the first contender in each row.
const zorilla = "Zorilla"

// A contender is one tool with one configuration.
type contender struct {
	name string
	// run does the work once, checks the results, and returns the time of the work.
	run func() time.Duration
}

// A timing is the median time of a contender.
type timing struct {
	name string
	took time.Duration
}

const (
	// contenderBudget is the time, including setup and checks, after which a contender gets no more rounds.
	contenderBudget = 4 * time.Second
	// commandTimeout is the timeout for each command of a contender.
	commandTimeout = 5 * time.Minute
)

// compete runs the contenders in turn, for at most the given number of rounds. It prints all their times,
// and returns the medians. The contenders named in allRounds are exempt from contenderBudget.
func compete(b *testing.B, rounds int, list []contender, allRounds ...string) []timing {
	if testing.Short() {
		rounds = 1
	}
	times := make([][]time.Duration, len(list))
	spent := make([]time.Duration, len(list))
	for range rounds {
		for i, c := range list {
			if spent[i] > contenderBudget && !slices.Contains(allRounds, c.name) {
				continue
			}
			// A contender that flushes its results must not pay for the writes of the previous one.
			output(b, exec.Command("sync", "-f", os.TempDir()))
			began := time.Now()
			times[i] = append(times[i], c.run())
			spent[i] += time.Since(began)
		}
	}
	var medians []timing
	for i, c := range list {
		medians = append(medians, timing{c.name, median(times[i])})
		fmt.Printf("%s: %s: median %s of %d, from %s to %s\n", b.Name(), c.name, formatTime(medians[i].took), len(times[i]),
			formatTime(slices.Min(times[i])), formatTime(slices.Max(times[i])))
	}
	return medians
}

// output runs a command with a timeout, and returns its standard output. It fails the benchmark if the
// command fails.
func output(b *testing.B, cmd *exec.Cmd) string {
	b.Helper()
	var stdout, stderr strings.Builder
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	cmd.WaitDelay = 5 * time.Second
	must(b, cmd.Start())
	timeout := time.AfterFunc(commandTimeout, func() { cmd.Process.Kill() })
	defer timeout.Stop()
	if err := cmd.Wait(); err != nil {
		b.Fatalf("%v: %v\n%s", cmd.Args, err, stderr.String())
	}
	return stdout.String()
}

// have reports whether a peer is available, given the error of its installation. It adds the peer to the
// table, with the version that the command prints or with the reason why the peer is missing.
func (t *tableRun) have(b *testing.B, peer string, err error, versionCommand ...string) bool {
	b.Helper()
	if err != nil {
		b.Logf("%s: %v", peer, err)
		lines := strings.Split(strings.TrimSpace(err.Error()), "\n")
		t.table.peers[peer] = "not measured (" + strings.ReplaceAll(lines[len(lines)-1], ";", ",") + ")"
		return false
	}
	printed := output(b, exec.Command(versionCommand[0], versionCommand[1:]...))
	version := regexp.MustCompile(`\d+(\.\d+)+|\d{8}`).FindString(printed)
	if version == "" {
		b.Fatalf("%v printed no version: %q", versionCommand, printed)
	}
	t.table.peers[peer] = version
	return true
}

// debian is like have, and first installs the peer from Debian packages. The first package has the version.
func (t *tableRun) debian(b *testing.B, peer string, packages ...string) bool {
	b.Helper()
	return t.have(b, peer, testbed.TryRequire(b, packages...), "dpkg-query", "-W", "-f", "${Version}", packages[0])
}
