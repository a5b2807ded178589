package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/arcce"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

func TestJobScriptsAtSlurm(t *testing.T) {
	testbed.Require(t, "openmpi-bin", "python3-mpi4py")
	atCluster(t, testbed.Slurm, "slurm")
}

func TestJobScriptsAtGridEngine(t *testing.T) { atCluster(t, testbed.SGE, "sge") }

func TestJobScriptsAtPBS(t *testing.T) { atCluster(t, testbed.PBS, "pbs") }

// TestSecretsStayInPlace gives its script the directory PYTHON_PACKAGE, which has the package of the pool.
func TestSecretsStayInPlace(t *testing.T) {
	testbed.Require(t, "python3-cloudpickle")
	dir, err := filepath.Abs("../../launcher/python")
	if err != nil {
		t.Fatal(err)
	}
	atCluster(t, testbed.Slurm, "marks", "PYTHON_PACKAGE="+dir)
}

// TestJobScriptsWithPrograms downloads about 3 GB of packages.
func TestJobScriptsWithPrograms(t *testing.T) {
	long.Require(t)
	atCluster(t, testbed.Slurm, "long",
		"LMOD="+testbed.Conda(t, "lmod", "lmod"),
		"MODULES="+testbed.Conda(t, "modules", "environment-modules"),
		"CONDA="+testbed.Conda(t, "conda", "conda"),
		"OPENMPI5="+testbed.Conda(t, "openmpi5", "openmpi=5", "mpi4py"),
		"LIGHTNING="+testbed.Conda(t, "lightning", "pytorch-cpu", "pytorch-lightning"))
}

// TestDataAtSite runs jobs whose inputs are stored at the cluster or at the SSH host.
func TestDataAtSite(t *testing.T) {
	long.Require(t)
	atNodes(t, testbed.Slurm, 2, "data")
}

// TestSweepsWithoutLauncher stops or kills the launcher during sweeps, with the real timeouts.
func TestSweepsWithoutLauncher(t *testing.T) {
	long.Require(t)
	env := slices.DeleteFunc(os.Environ(), func(kv string) bool { return !strings.HasPrefix(kv, "PIP_") && !strings.HasPrefix(kv, "SSL_") })
	env = append(env, "LOCKED="+e2e.LockedProject(t))

	// Pilots that have lost their hub continue only if they can put their results in a shared directory.
	t.Parallel()
	spec := testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 1, Shared: "/shared", SharedHome: true}
	atGrid(t, testbed.Clusters(t, spec), "night", env...)
}

// TestJobsWithoutLauncher suspends the launcher while the pilots of other jobs than sweeps are queued. Its scripts
// get these shell commands: BLOCK fills the cluster with another job, UNBLOCK ends that job, CANCEL ends all running jobs,
// and EMPTY prints a line on the head node if there are none.
func TestJobsWithoutLauncher(t *testing.T) {
	long.Require(t)
	t.Parallel()
	t.Run("slurm", func(t *testing.T) {
		atCluster(t, testbed.Slurm, "asleep",
			"BLOCK=cd /shared && sbatch -J block --exclusive -o /dev/null --wrap 'sleep 1000' && until squeue -h -t R | grep -q .; do sleep 1; done",
			"UNBLOCK=scancel -n block",
			"CANCEL=scancel --me --full --signal TERM --state RUNNING",
			`EMPTY=jobs=$(squeue -h) && [ -z "$jobs" ] && echo empty`)
	})
	t.Run("gridengine", func(t *testing.T) {
		atCluster(t, testbed.SGE, "asleep",
			"BLOCK=cd /shared && qsub -N block -t 1-64 -o /dev/null -e /dev/null -b y sleep 1000 && until qstat -s r | grep -q .; do sleep 1; done",
			"UNBLOCK=qdel block",
			"CANCEL=qdel -u $(id -un)",
			`EMPTY=jobs=$(qstat) && [ -z "$jobs" ] && echo empty`)
	})
}

// TestListen gives its scripts the address LISTEN, at which the compute node can reach the launcher, and the
// login HEAD of the head node.
func TestListen(t *testing.T) {
	long.Require(t)
	t.Parallel()
	grid := testbed.Clusters(t, testbed.Spec{Name: "das", System: testbed.Slurm, Nodes: 1, Shared: "/shared"})
	c := grid.Clusters[0]
	e2e.Masquerade(t, c)
	atGrid(t, grid, "public", "LISTEN="+grid.AddressFor(t, c.Head)+":7420", "HEAD="+c.Head.User+"@"+c.Head.Addr)
}

// TestARC gives its scripts the site grid, a real CE that can reach the launcher at LISTEN. The directory CE
// has the authority's certificate, and the user's credentials: token, proxy, and expired versions of both.
// The scripts have these additional commands:
//
//	manager SIGNAL   sends a signal to the CE's job manager
//	nojobs           waits until the CE has removed all jobs
func TestARC(t *testing.T) {
	arcce.Each(t, func(t *testing.T, grid *testbed.Grid, ce *arcce.CE) {
		dir := t.TempDir()
		ce.WriteCredentials(t, dir)
		p := params(t, filepath.Join("testdata", "arc"))
		p.Cmds["manager"] = func(_ *testscript.TestScript, _ bool, args []string) { ce.SignalManager(t, args[0]) }
		p.Cmds["nojobs"] = func(ts *testscript.TestScript, _ bool, _ []string) {
			poll(ts, func() bool { return len(ce.Jobs(t)) == 0 })
		}
		sites := fmt.Sprintf("[site.grid]\nurl = 'arc://%s'\n", ce.Addr)
		runIn(t, grid.Net, p, sites, []string{"CE=" + dir, "URL=arc://" + ce.Addr, "LISTEN=" + grid.AddressFor(t, ce.Host) + ":7420"})
	})
}

// atCluster runs the scripts in testdata/dir, one at a time. Their sites file has the SSH host lab and the
// cluster das. The scripts have these additional commands:
//
//	client PROGRAM...   a program that runs PROGRAM in the network that can reach the sites
//	everywhere LINE     runs a shell command as the user on all hosts
//	head LINE           runs a shell command as the user on the head node
//	node N LINE         likewise on the compute node with the index N
//	lab LINE            likewise on the SSH host
//	finally LINE        runs a shell command on all hosts when the script ends
//	untilAll N LINE     waits until a shell command prints N distinct lines on all hosts together
//	sbatch SCRIPT ARG   runs a script under the real Slurm, and prints its output
func atCluster(t *testing.T, system testbed.System, dir string, env ...string) {
	atNodes(t, system, 1, dir, env...)
}

// atNodes is like atCluster, with the given number of compute nodes.
func atNodes(t *testing.T, system testbed.System, nodes int, dir string, env ...string) {
	t.Parallel()
	spec := testbed.Spec{Name: "das", System: system, Nodes: nodes, Shared: "/shared"}
	spec.SharedHome = system == testbed.SGE // the pilots read their token there
	atGrid(t, testbed.Clusters(t, spec), dir, env...)
}

// atGrid is like atCluster, in a grid whose first cluster is das.
func atGrid(t *testing.T, grid *testbed.Grid, dir string, env ...string) {
	runIn(t, grid.Net, gridParams(t, grid, dir), gridSites(grid), env)
}

// gridSites returns the sites file that [atCluster] describes.
func gridSites(grid *testbed.Grid) string {
	const format = "[site.lab]\nurl = 'ssh://%s@%s'\nuse = 'all'\ncores = 2\n[site.das]\nurl = %q\n"
	return fmt.Sprintf(format, grid.Plain.User, grid.Plain.Addr, e2e.QueueURL(grid.Clusters[0]))
}

// gridParams returns the parameters for the scripts in testdata/dir, with the commands that reach the grid's hosts.
func gridParams(t *testing.T, grid *testbed.Grid, dir string) testscript.Params {
	cluster := grid.Clusters[0]
	on := func(ts *testscript.TestScript, h *testbed.Host, args ...string) {
		out, err := h.ExecAs(remoteContext(ts), h.User, append([]string{"sh", "-c"}, args...)...)
		ts.Stdout().Write(out)
		ts.Check(err)
	}
	p := params(t, filepath.Join("testdata", dir))
	p.Cmds["everywhere"] = func(ts *testscript.TestScript, _ bool, args []string) {
		for _, h := range grid.Hosts() {
			on(ts, h, args...)
		}
	}
	p.Cmds["sbatch"] = func(ts *testscript.TestScript, _ bool, args []string) {
		const submit = `cd "$(mktemp -d -p /shared)"; printf %s "$0" >job; sbatch -Q -W -o out job "$@" >&2; status=$?; cat out; rm -r "$PWD"; exit $status`
		on(ts, cluster.Head, append([]string{submit, ts.ReadFile(args[0])}, args[1:]...)...)
	}
	p.Cmds["head"] = func(ts *testscript.TestScript, _ bool, args []string) { on(ts, cluster.Head, args...) }
	p.Cmds["finally"] = func(ts *testscript.TestScript, _ bool, args []string) {
		ctx := t.Context()
		ts.Defer(func() {
			for _, h := range grid.Hosts() {
				_, _ = h.ExecAs(ctx, h.User, "sh", "-c", args[0]) // the check for leftovers reports a failure
			}
		})
	}
	p.Cmds["lab"] = func(ts *testscript.TestScript, _ bool, args []string) { on(ts, grid.Plain, args...) }
	p.Cmds["node"] = func(ts *testscript.TestScript, _ bool, args []string) {
		i, err := strconv.Atoi(args[0])
		ts.Check(err)
		on(ts, cluster.Nodes[i], args[1:]...)
	}
	p.Cmds["untilAll"] = func(ts *testscript.TestScript, _ bool, args []string) {
		want, err := strconv.Atoi(args[0])
		ts.Check(err)
		poll(ts, func() bool {
			var lines []string
			for _, h := range grid.Hosts() {
				out, _ := h.ExecAs(remoteContext(ts), h.User, "sh", "-c", "exec 2>/dev/null; "+args[1])
				lines = slices.AppendSeq(lines, strings.Lines(string(out)))
			}
			slices.Sort(lines)
			return len(slices.Compact(lines)) >= want
		})
	}
	return p
}

// runIn runs scripts one at a time. It gives them the program client, a sites file, and the SSH keys of
// net.
func runIn(t *testing.T, net *testbed.Net, p testscript.Params, sites string, env []string) {
	bench := e2e.NewBenchIn(t, net)
	var one sync.Mutex
	setup := p.Setup
	p.Setup = func(e *testscript.Env) error {
		one.Lock()
		e.Defer(one.Unlock)
		e.Defer(func() { net.NoLeftovers(t) })
		e.Defer(func() { killLeftovers(e.WorkDir) })
		e.Vars = append(e.Vars, env...)
		e.Setenv("PATH", filepath.Join(e.WorkDir, ".bin")+":"+e.Getenv("PATH"))
		for name, text := range map[string]string{
			".bin/client":                "#!/bin/sh\nexec " + strings.Join(net.Command(t.Context(), `"$@"`).Args, " ") + "\n",
			".config/zorilla/sites.toml": sites,
		} {
			path := filepath.Join(e.WorkDir, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), gattest.WriteProgram(path, []byte(text), 0o700)); err != nil {
				return err
			}
		}
		return errors.Join(os.Symlink(filepath.Join(bench.Home, ".ssh"), filepath.Join(e.WorkDir, ".ssh")), setup(e))
	}
	testscript.Run(t, p)
}

// remoteContext returns the context of one command that a script runs on a host. It has a timeout.
func remoteContext(ts *testscript.TestScript) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), load.Stretch(waitTimeout))
	ts.Defer(cancel)
	return ctx
}
