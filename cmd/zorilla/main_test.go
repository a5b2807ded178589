package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/testbed/hermetic"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/slurm/commands"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// TestMain lets the test binary act as zorilla in the scripts, and as zorilla-pilot at their sites.
func TestMain(m *testing.M) {
	if strings.TrimSuffix(filepath.Base(os.Args[0]), ".exe") == "zorilla" || pilot.Answers(os.Args) || commands.IsCommand(os.Args[0]) {
		os.Exit(runMain(os.Args, os.Stdout, os.Stderr))
	}
	load.Oversubscribe()
	testscript.Main(suite{m}, map[string]func(){"zorilla": func() {}})
}

// A suite runs the tests with the directory pilotCache, and removes it afterwards.
type suite struct{ m *testing.M }

func (s suite) Run() int {
	var err error
	pilotCache, err = os.MkdirTemp("", "zorilla-test-pilots-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(pilotCache)
	if signal.Ignored(syscall.SIGHUP) { // under nohup; child processes must not inherit the ignored signal
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	return hermetic.WithOwnCache(s.m.Run)
}

// params returns the parameters for the scripts in dir. Each script gets its own home, state and temporary
// directories.
func params(t *testing.T, dir string) testscript.Params {
	deadline := scriptDeadline(t)
	return testscript.Params{
		Dir: dir,
		Setup: func(env *testscript.Env) error {
			tmp := filepath.Join(env.WorkDir, ".tmp")
			for k, v := range map[string]string{
				"HOME": env.WorkDir, "XDG_STATE_HOME": filepath.Join(env.WorkDir, ".state"), "XDG_CACHE_HOME": filepath.Join(env.WorkDir, ".cache"),
				"XDG_CONFIG_HOME": filepath.Join(env.WorkDir, ".config"), "TMPDIR": tmp, "ZORILLA_PILOT": "", "NO_COLOR": "1",
			} {
				env.Setenv(k, v)
			}
			restart, stop := watchScript(env.WorkDir, scriptTimeout(), deadline, env.T().(testing.TB).Errorf)
			env.Values[restartKey{}] = restart
			env.Defer(stop)
			return os.MkdirAll(tmp, 0o700)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"status":  cmdStatus,
			"await":   cmdAwait,
			"clean":   cmdClean,
			"guest":   cmdGuest,
			"queue":   cmdQueue,
			"pilot":   cmdPilot,
			"far":     cmdFar,
			"running": cmdRunning,
			"until":   cmdUntil,
			"short":   cmdShort,
			"rebuild": cmdRebuild,
		},
		Condition: func(cond string) (bool, error) {
			switch cond {
			case "root":
				return os.Getuid() == 0, nil
			case "guest": // this machine can be a guest
				return canBeGuest(), nil
			case "mount": // a file system can be mounted in a new user namespace
				return exec.CommandContext(t.Context(), "unshare", "-rm", "mount", "-t", "tmpfs", "none", os.TempDir()).Run() == nil, nil
			case "overlayfs": // overlayfs can be mounted as a pilot does it, which uses no user namespace for root
				namespaces := "-m"
				if mountns.NeedsUserNamespace() {
					namespaces = "-rm"
				}
				probe := `cd "$1" && mkdir -p l/d u w && mount -t overlay -o userxattr,lowerdir=l,upperdir=u,workdir=w none l && rmdir l/d && mkdir l/d; ok=$?; chmod 700 w/work; exit $ok`
				return exec.CommandContext(t.Context(), "unshare", namespaces, "sh", "-c", probe, "sh", t.TempDir()).Run() == nil, nil
			case "loop": // a file can be mounted as an ext4 file system
				probe := `truncate -s 8M "$1/disk" && mkfs.ext4 -q "$1/disk" && mount -o loop "$1/disk" "$1" && command -v perl`
				return os.Getenv("ZORILLA_TESTBED") != "" && exec.CommandContext(t.Context(), "unshare", "-m", "sh", "-c", probe, "sh", t.TempDir()).Run() == nil, nil
			case "long": // slow tests are enabled
				return long.Enabled(), nil
			case "registry": // packages may be downloaded
				return os.Getenv("ZORILLA_TESTBED") == "install", nil
			}
			return false, fmt.Errorf("unknown condition %q", cond)
		},
		RequireUniqueNames: true,
	}
}

func TestScripts(t *testing.T) {
	t.Parallel()
	skip.UnlessShell(t)
	testscript.Run(t, params(t, "testdata"))
}

// TestWaitingScripts runs the scripts that spend most of their time waiting for Zorilla's timers. They all
// start immediately, regardless of the limit on parallel tests, so that they overlap with the other scripts.
func TestWaitingScripts(t *testing.T) {
	t.Parallel()
	skip.UnlessShell(t)
	p := params(t, filepath.Join("testdata", "waiting"))
	p.Deadline, _ = t.Deadline()
	var scripts sync.WaitGroup
	testscript.RunT(eagerT{t, &scripts}, p)
	scripts.Wait()
}

// An eagerT is a [testscript.T] that starts each subtest immediately, in a goroutine.
type eagerT struct {
	*testing.T
	subtests *sync.WaitGroup
}

func (t eagerT) Parallel()     {}
func (t eagerT) Verbose() bool { return testing.Verbose() }

func (t eagerT) Run(name string, f func(testscript.T)) {
	t.subtests.Go(func() {
		t.T.Run(name, func(sub *testing.T) { f(eagerT{sub, t.subtests}) })
	})
}

// cmdStatus implements "status N PROGRAM [ARG...]", which requires the program to exit with status N.
func cmdStatus(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: status N PROGRAM [ARG...]")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		e, ok := errors.AsType[*exec.ExitError](err)
		if !ok {
			ts.Fatalf("%s: %v", args[1], err)
		}
		got = e.ExitCode()
	}
	if got != want {
		ts.Fatalf("%s ended with status %d, want %d", args[1], got, want)
	}
}

// cmdRunning implements "running TASK...", which waits until some run lists exactly these tasks as running.
// The tasks are given in ascending order.
func cmdRunning(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: running TASK...")
	}
	state, err := record.OpenState(filepath.Join(ts.Getenv("XDG_STATE_HOME"), "zorilla"))
	ts.Check(err)
	want := fmt.Sprint(args)
	var list []control.RunningTask
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); <-tick.C {
		sockets, _ := filepath.Glob(filepath.Join(ts.Getenv("XDG_STATE_HOME"), "zorilla", "runs", "*", record.ControlSocket))
		for _, socket := range sockets {
			client, err := control.OpenRun(state, filepath.Base(filepath.Dir(socket)))
			if err != nil {
				continue
			}
			list, _ = client.RunningTasks(context.Background()) // the run may be starting or ending
			var numbers []int
			for _, t := range list {
				if t.Site == "" || t.Host == "" || time.Since(t.Started).Abs() > time.Hour {
					ts.Fatalf("running task %+v lacks its site, host or start", t)
				}
				numbers = append(numbers, t.Task)
			}
			slices.Sort(numbers)
			if fmt.Sprint(numbers) == want {
				return
			}
		}
	}
	ts.Fatalf("timed out waiting for the running tasks %s; the last list was %+v", want, list)
}

// cmdAwait implements "await FILE [PATTERN]", which waits until the file exists and matches the pattern.
// FILE may be a glob.
//
// Its timeout counts only idle time. A guest has the lowest priority, and searches the machine's system directories
// before its first task. That takes minutes while other tests keep all cores busy.
func cmdAwait(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 || len(args) > 2 {
		ts.Fatalf("usage: await FILE [PATTERN]")
	}
	pattern := regexp.MustCompile("")
	if len(args) == 2 {
		pattern = regexp.MustCompile(`(?m)` + args[1])
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := load.IdleTime() + waitTimeout; ; <-tick.C {
		files, err := filepath.Glob(ts.MkAbs(args[0]))
		ts.Check(err)
		for _, f := range files {
			if data, err := os.ReadFile(f); err == nil && pattern.Match(data) {
				return
			}
		}
		if load.IdleTime() > deadline {
			ts.Fatalf("waited %v for %s", waitTimeout, strings.Join(args, " to match "))
		}
	}
}

// cmdQueue implements "queue SYSTEM", which puts the commands of a fake scheduler, such as slurm, on the
// PATH. The scheduler stores its jobs in the directory .queue.
func cmdQueue(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: queue SYSTEM")
	}
	bin := filepath.Join(ts.Getenv("WORK"), ".bin")
	queue := filepath.Join(ts.Getenv("WORK"), ".queue")
	ts.Check(batchtest.Install(args[0], bin, queue))
	ts.Defer(func() { os.RemoveAll(queue) }) // this also ends the jobs that are held
	ts.Setenv("PATH", bin+string(os.PathListSeparator)+ts.Getenv("PATH"))
	ts.Setenv("GAT_QUEUE", queue)
}

// cmdFar implements "far FILE", which writes a sites file with the site far. That is an imitation of Slurm on this
// machine, which Zorilla treats as another machine.
func cmdFar(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: far FILE")
	}
	cmdQueue(ts, false, []string{"slurm"})
	cmdPilot(ts, false, nil)

	file := ts.MkAbs(args[0])
	shared := filepath.Join(ts.Getenv("WORK"), ".shared")
	ts.Check(errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.Mkdir(shared, 0o700)))
	text := fmt.Sprintf("[site.far]\nurl = 'slurm+local:'\nshared = %q\nscratch = %q\n", shared, ts.Getenv("TMPDIR"))
	ts.Check(os.WriteFile(file, []byte(text), 0o600))
}

// pilotCache is the directory in which buildPilot stores the binary.
var pilotCache string

// buildPilot links or builds a real pilot binary, once for all scripts.
var buildPilot = sync.OnceValues(func() (*binary.Binary, error) {
	f := binary.New(binary.Options{Pilot: hermetic.LinkPilot(pilotCache), Cache: pilotCache})
	defer f.Close()
	return f.Find(context.Background(), "linux/"+runtime.GOARCH)
})

// cmdPilot implements "pilot", which sets ZORILLA_PILOT to a real pilot binary.
func cmdPilot(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 0 {
		ts.Fatalf("usage: pilot")
	}
	b, err := buildPilot()
	ts.Check(err)
	ts.Setenv("ZORILLA_PILOT", b.Path)
}

// cmdClean implements "clean", which waits until the temporary directory is empty and no process has the
// script's environment.
func cmdClean(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 0 {
		ts.Fatalf("usage: clean")
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(waitTimeout); ; <-tick.C {
		left := leftoverFiles(ts.Getenv("TMPDIR"))
		expired := time.Now().After(deadline)
		if len(left) == 0 || expired { // reading the environment of every process is expensive
			left = append(left, leftoverProcesses(ts.Getenv("WORK"))...)
		}
		if len(left) == 0 {
			return
		}
		if expired {
			ts.Fatalf("left behind:\n%s", strings.Join(left, "\n"))
		}
	}
}

// leftoverFiles lists all files and directories below tmp.
func leftoverFiles(tmp string) (left []string) {
	filepath.WalkDir(tmp, func(path string, d os.DirEntry, err error) error {
		if err == nil && path != tmp {
			left = append(left, path)
		}
		return nil
	})
	return left
}

// leftoverProcesses lists the processes that have the environment of the script in the directory work.
func leftoverProcesses(work string) (left []string) {
	dirs, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		return nil
	}
	for _, dir := range dirs {
		env, err := os.ReadFile(filepath.Join(dir, "environ"))
		if err != nil || !strings.Contains(string(env), "XDG_STATE_HOME="+filepath.Join(work, ".state")+"\x00") {
			continue
		}
		cmd, _ := os.ReadFile(filepath.Join(dir, "cmdline"))
		if len(cmd) == 0 {
			continue // a zombie
		}
		left = append(left, filepath.Base(dir)+" "+strings.ReplaceAll(string(cmd), "\x00", " "))
	}
	return left
}

// Each example dialect is valid, and produces a job script and shell commands.
func TestExampleDialects(t *testing.T) {
	t.Parallel()
	examples, err := filepath.Abs(filepath.Join("..", "..", "examples"))
	if err != nil {
		t.Fatal(err)
	}
	hello := filepath.Join(examples, "hello")
	files, err := filepath.Glob(filepath.Join(examples, "dialects", "*.toml"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%d files, %v", len(files), err)
	}
	for _, path := range files {
		t.Run(filepath.Base(path), func(t *testing.T) {
			catalog := newCatalog()
			file, err := sites.Read(path, provision.RulesOf(catalog))
			if err != nil {
				t.Fatal(err)
			}
			if len(file.Dialects) != 1 || len(file.List) != 1 {
				t.Fatalf("%d dialects and %d sites, want one of each", len(file.Dialects), len(file.List))
			}
			cfg := frontend.Config{Machines: workload.Machines{Dir: hello, SitesFile: path, New: true}, StateDir: t.TempDir()}
			p, err := frontend.Plan(t.Context(), cfg, workload.FullSpec{Spec: workload.Spec{Command: []string{"./hello.sh"}, Dir: hello, Workers: 1}})
			if err != nil {
				t.Fatal(err)
			}
			q := p.Sites[0].Queue
			if len(q.Submit) == 0 || len(q.Status) == 0 || len(q.Cancel) == 0 || !strings.HasPrefix(q.Script, "#!/bin/sh\n") {
				t.Fatalf("the plan lacks a command or the script: %+v", q)
			}
			if testing.Verbose() {
				printAllSteps(os.Stdout, p, false)
			}
			for _, text := range append([]string{q.Script}, slices.Concat(q.Submit, q.Status, q.Cancel)...) {
				if strings.Contains(text, "{native}") || strings.Contains(text, "{name}") || strings.Contains(text, "%s}") {
					t.Errorf("a placeholder was not replaced: %s", text)
				}
			}
			sh := exec.CommandContext(t.Context(), "/bin/sh", "-n")
			sh.Stdin = strings.NewReader(q.Submit[len(q.Submit)-1] + "\n" + q.Status[len(q.Status)-1] + "\n" + q.Cancel[len(q.Cancel)-1])
			if out, err := sh.CombinedOutput(); err != nil && runtime.GOOS != "windows" {
				t.Errorf("the commands are not valid shell syntax: %v: %s", err, out)
			}
		})
	}
}

// TestExamples runs the script of each example, which follows that example's README.
func TestExamples(t *testing.T) {
	t.Parallel()
	skip.UnlessShell(t)
	for _, name := range []string{"backend", "dialects", "hello", "jobscript", "montecarlo", "pool", "primes", "sites", "sweep", "uv"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, err := filepath.Abs(filepath.Join("..", "..", "examples", name))
			if err != nil {
				t.Fatal(err)
			}
			p := params(t, dir)
			setup := p.Setup
			p.Setup = func(env *testscript.Env) error {
				env.Setenv("EXAMPLE", dir)
				if cache, err := exec.Command("go", "env", "GOCACHE").Output(); err == nil { // an empty cache would take long to fill
					env.Setenv("GOCACHE", strings.TrimSpace(string(cache)))
				}
				for _, name := range []string{"SSL_CERT_FILE", "SSL_CERT_DIR"} { // for tools that download packages
					if value, ok := os.LookupEnv(name); ok {
						env.Setenv(name, value)
					}
				}
				config := filepath.Join(env.WorkDir, ".config", "zorilla")
				if err := errors.Join(setup(env), os.MkdirAll(config, 0o700)); err != nil {
					return err
				}
				sites := "[site.here]\nurl = \"local:\"\nslots = 2\n"
				return os.WriteFile(filepath.Join(config, "sites.toml"), []byte(sites), 0o600)
			}
			testscript.Run(t, p)
		})
	}
}

// An error cannot contain escape sequences, or a line that looks like a separate message.
func TestReportErrorEscapesText(t *testing.T) {
	var b bytes.Buffer
	reportError(errors.New("no \x1b[31m\nzorilla: file"), &b)
	if got, want := b.String(), "zorilla: no ?[31m\n  zorilla: file\n"; got != want {
		t.Errorf("printed %q, want %q", got, want)
	}
}

// cmdShort sets $SHORT to a new directory with a short path. As a scratch directory, it gives workers their own $TMPDIR.
func cmdShort(ts *testscript.TestScript, _ bool, _ []string) {
	dir, err := os.MkdirTemp("/tmp", "z")
	ts.Check(err)
	ts.Defer(func() { os.RemoveAll(dir) })
	ts.Setenv("SHORT", dir)
}
