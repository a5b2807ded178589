package benchmarks_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
)

// A situation is something that a user of a cluster wants to do. Its fields are shell commands.
type situation struct {
	name            string
	before          string // prepares the situation; not measured
	script, zorilla string // the commands of the script and of Zorilla, one on each line
	answer          string // prints the result, given the output of those commands; $CONTENDER is "script" or "zorilla"
	lines           int    // the number of lines in the answer
}

// situations happen in this order, in one project. The scripts that they call are in testdata/second-day.
var situations = []situation{
	{
		name:    "(the first run)",
		script:  "sweep first 1-8",
		zorilla: "zorilla run --name first --out . --array 1-8 python3 sim.py {}",
		answer:  "cat results/*",
		lines:   8,
	},
	{
		name:    "change a line, run again",
		before:  "sed -i 's/^scale = 2/scale = 3/' sim.py",
		script:  "sweep edited 1-8",
		zorilla: "zorilla run --name edited --out . --array 1-8 python3 sim.py {}",
		answer:  "awk '$2 == 3 * $1' results/*",
		lines:   8,
	},
	{
		name:    "extend 8 points to 12",
		script:  "sweep wider 9-12",
		zorilla: "zorilla rerun --array 1-12",
		answer:  "cat results/*",
		lines:   12,
	},
	{
		name:    "prepare, sweep, aggregate",
		script:  "pipeline",
		zorilla: "pipeline",
		answer:  "grep '^4 ' summary.txt",
		lines:   1,
	},
	{
		name:    "large data on the cluster",
		script:  "checksums",
		zorilla: "zorilla run --each 'das:/shared/data/*.bin' 'cksum < {}'",
		answer:  "sort",
		lines:   4,
	},
	{
		name:    "results too large for the laptop",
		script:  "render",
		zorilla: "zorilla run --array 1-4 --out das:/shared/frames-zorilla python3 render.py {} {}.raw",
		answer:  `ssh das "find /shared/frames-$CONTENDER -name '*.raw' -execdir cksum {} ';'" | sort`,
		lines:   4,
	},
	{
		name:    "module load",
		script:  "solve",
		zorilla: "zorilla run --out . module.slurm",
		answer:  "cat solution.txt",
		lines:   1,
	},
	{
		name:    "the three stages in a session",
		before:  "rm summary.txt; ssh das rm -rf /shared/parts /shared/scores",
		script:  "pipeline",
		zorilla: "pipeline-in-session",
		answer:  "grep '^4 ' summary.txt",
		lines:   1,
	},
	{
		name:   "find an earlier run and its code",
		before: "git checkout -q sim.py",
		script: "ls history\ncat history/*-edited/changes.patch",
		// The user copies the run's ID from the list, as the substitution does.
		zorilla: "zorilla ps\ncat zorilla-runs/*/runs/$(zorilla ps | awk '/ edited / { print $1; exit }')/changes.patch",
		answer:  "grep '^[-+]scale'",
		lines:   2,
	},
	{
		name:    "clean up",
		script:  "ssh das rm -r /shared/work",
		zorilla: "zorilla gc --packages",
		answer:  `[ $CONTENDER = script ] && dirs=/shared/work || dirs='/shared/cache/* /tmp/zorilla-*'; ssh das "ls -d $dirs 2>/dev/null" || echo clean`,
		lines:   1,
	},
}

// clusterFiles creates the data and the module that the situations find at the cluster. $1 has Environment Modules.
const clusterFiles = `cd /shared && mkdir cache data modules modules/files modules/bin
for i in 1 2 3 4; do head -c 20000000 /dev/urandom >data/$i.bin; done
echo ". $1/init/bash; module use /shared/modules/files" >modules/init.sh
printf '#%%Module\nprepend-path PATH /shared/modules/bin\n' >modules/files/solver
printf '#!/bin/sh\necho 42\n' >modules/bin/solver && chmod +x modules/bin/solver`

// TestSecondDay compares Zorilla with scripts of ssh, rsync and sbatch on a real Slurm, and prints a table. Both must
// give the same answers, and Zorilla must need no more commands.
func TestSecondDay(t *testing.T) {
	long.Require(t)
	grid := testbed.Clusters(t, testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 2, Shared: "/shared"})
	compareWithScripts(t, grid.Net, grid.Clusters[0].Head, "")
}

// TestSecondDayFarAway is [TestSecondDay] with a round-trip time of 100 ms. Each situation begins without a connection.
func TestSecondDayFarAway(t *testing.T) {
	long.Require(t)
	wan := testbed.WideArea(t, testbed.Place{Name: "das", Inner: 2, Cluster: testbed.Spec{System: testbed.Slurm, Shared: "/shared"}})
	wan.SetRTT(wan.Local, wan.Sites[0], 100*time.Millisecond)
	compareWithScripts(t, wan.Net, wan.Sites[0].Head, "ssh -O exit das 2>/dev/null || true")
}

// compareWithScripts plays all situations at the cluster with the given head node. The shell command before runs
// ahead of each measurement.
func compareWithScripts(t *testing.T, net *testbed.Net, head *testbed.Host, before string) {
	testbed.Require(t, "rsync", "git", "python3-venv")
	modules := testbed.Conda(t, "modules", "environment-modules")
	programs := e2e.BuildPrograms(t)
	e2e.OnHostAs(t, head, "alice", clusterFiles, modules)

	script := newClusterUser(t, net, head, "script", programs)
	zorilla := newClusterUser(t, net, head, "zorilla", programs)
	zorilla.shell(t, "zorilla sites add das --cache /shared/cache", "")

	var table bytes.Buffer
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "script / Zorilla\tcommands typed\tlines of script\tseconds\tbytes through the laptop")
	for _, s := range situations {
		t.Run(s.name, func(t *testing.T) {
			s.before += "\n" + before
			theirs := script.try(t, s, s.script)
			ours := zorilla.try(t, s, s.zorilla)
			if ours.answer != theirs.answer || strings.Count(ours.answer, "\n") != s.lines {
				t.Fatalf("want the same %d lines; the script gives\n%s\nand Zorilla gives\n%s", s.lines, theirs.answer, ours.answer)
			}
			if ours.typed > theirs.typed || ours.written > theirs.written {
				t.Errorf("Zorilla needs more commands: %+v, against %+v", ours, theirs)
			}
			fmt.Fprintf(w, "%s\t%d / %d\t%d / %d\t%.1f / %.1f\t%s / %s\n", s.name, theirs.typed, ours.typed, theirs.written, ours.written,
				theirs.took.Seconds(), ours.took.Seconds(), bytesize.Format(theirs.bytes), bytesize.Format(ours.bytes))
		})
	}
	w.Flush()
	fmt.Print(table.String())
}

// A clusterUser has a laptop with a project, and an account at the cluster das.
type clusterUser struct {
	head    *testbed.Host
	project string
	scripts string // the directory with the user's own scripts
	env     []string
}

// newClusterUser returns the contender with the given name. The directory programs has zorilla.
func newClusterUser(t *testing.T, net *testbed.Net, head *testbed.Host, name, programs string) *clusterUser {
	data := make([]byte, 4<<20)
	rand.Read(data)
	files, err := filepath.Abs("testdata/second-day")
	if err != nil {
		t.Fatal(err)
	}
	u := &clusterUser{head: head, project: e2e.LockedProjectWith(t, data), scripts: filepath.Join(files, name)}

	// The laptop reaches package registries, and the cluster only through its SSH server. OpenSSH reuses its connection.
	home := t.TempDir()
	net.InstallKeys(t, home)
	config := fmt.Sprintf("Host das\nHostName 127.0.0.1\nPort %d\nHostKeyAlias %s\nUser alice\n", net.ForwardSSH(t, u.head), u.head.Addr)
	ssh := `#!/bin/sh
exec /usr/bin/ssh -F ~/.ssh/config -i ~/.ssh/id_ed25519 -o UserKnownHostsFile="$HOME/.ssh/known_hosts" -o ControlMaster=auto -o ControlPath="$HOME/c" -o ControlPersist=5 "$@"
`
	for file, text := range map[string]string{".ssh/config": config, "ssh": ssh} {
		if err := os.WriteFile(filepath.Join(home, file), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}

	path := strings.Join([]string{u.scripts, home, programs, "/usr/bin", "/bin"}, ":")
	u.env = append(os.Environ(), "CONTENDER="+name, "FILES="+files, "HOME="+home, "PATH="+path, "TMPDIR="+t.TempDir(),
		"XDG_STATE_HOME=", "XDG_CONFIG_HOME=", "XDG_CACHE_HOME=", "VIRTUAL_ENV=", "CONDA_PREFIX=", "ZORILLA_PILOT="+filepath.Join(programs, binary.LocalName))
	u.shell(t, `cp "$FILES"/project/* . && printf 'results/\nhistory/\n*.whl\n' >.gitignore
git init -q && git add . && git -c user.name=A -c user.email=a@example.org commit -qm first`, "")
	return u
}

// shell runs commands in the project, and returns their standard output.
func (u *clusterUser) shell(t *testing.T, commands, input string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-ec", commands)
	cmd.Dir = u.project
	cmd.Env = u.env
	cmd.WaitDelay = 10 * time.Second
	if input != "" {
		cmd.Stdin = strings.NewReader(input)
	}

	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", commands, err, out, &stderr)
	}
	if stderr.Len() > 0 {
		t.Logf("%s\n%s", commands, &stderr)
	}
	return string(out)
}

// An effort holds the answer and the measurements of one contender in one situation.
type effort struct {
	answer  string
	typed   int // commands
	written int // lines of the user's scripts that the commands need
	took    time.Duration
	bytes   int64 // in both directions, with packet headers
}

func (u *clusterUser) try(t *testing.T, s situation, commands string) effort {
	u.shell(t, s.before, "")
	e := effort{typed: strings.Count(commands, "\n") + 1, written: u.linesOf(strings.Fields(commands)[0])}

	before := u.traffic(t)
	began := time.Now()
	out := u.shell(t, commands, "")
	e.took = time.Since(began)
	e.bytes = u.traffic(t) - before

	e.answer = u.shell(t, s.answer, out)
	return e
}

// traffic returns the bytes that have crossed the link between the laptops and the head node.
func (u *clusterUser) traffic(t *testing.T) int64 {
	return ethernetBytes(e2e.OnHost(t, u.head, "grep eth0: /proc/net/dev"))
}

// linesOf counts the lines of code in one of the user's scripts, without the shared functions. It returns 0 for
// another program.
func (u *clusterUser) linesOf(program string) int {
	text, _ := os.ReadFile(filepath.Join(u.scripts, program))
	isNoCode := func(line string) bool { return line == "" || line[0] == '#' || line[0] == '.' }
	return len(slices.DeleteFunc(strings.Split(string(text), "\n"), isNoCode))
}
