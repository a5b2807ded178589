package benchmarks_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

const sweepTasks = 5000

// sweep is the table's row for a sweep on all cores of this machine, in which task N runs "/bin/echo N".
// The targets are twice the rate of HyperQueue, and 0.9 times that of the bare loop.
func (t *tableRun) sweep(b *testing.B) []timing {
	s := &echoSweep{programs: t.programs, b: b, bench: e2e.NewBench(b, testbed.SSH(b)), tasks: scaled(sweepTasks)}
	list := []contender{{zorilla, s.withZorilla}, {"bare fork-exec loop", s.bareLoop}}
	hq, err := exec.LookPath("hq")
	if t.have(b, "HyperQueue", err, hq, "--version") {
		list = append(list, contender{"HyperQueue", s.hqFiles}, contender{"HyperQueue with streaming", s.hqStream})
	}
	vine, err := testbed.TryConda(b, "taskvine", "ndcctools")
	if t.have(b, "TaskVine", err, filepath.Join(vine, "bin", "vine_worker"), "--version") {
		list = append(list, contender{"TaskVine", func() time.Duration { return s.taskVine(vine) }})
	}
	if t.debian(b, "GNU parallel", "parallel") {
		list = append(list, contender{"GNU parallel", s.parallel})
	}
	if t.debian(b, "xargs", "findutils") {
		list = append(list, contender{"xargs", s.xargsFiles}, contender{"xargs into one file", s.xargsOneFile})
	}
	return compete(b, 5, list, zorilla, "bare fork-exec loop", "HyperQueue") // single runs vary too much to check the targets
}

// An echoSweep has a method for each contender. Commands run in the client's namespace of a test network,
// where they reach no outside address and end with the benchmark.
type echoSweep struct {
	*programs
	b     *testing.B
	bench *e2e.Bench
	tasks int
	dir   string // the working directory of the current contender
}

// shell runs a script in s.dir, with $TASKS and $CORES. It returns the script's output and its time.
func (s *echoSweep) shell(script string, args ...string) (string, time.Duration) {
	cmd := s.command(s.bench, append([]string{"sh", "-ec", script, "sh"}, args...)...)
	cmd.Dir = s.dir
	cmd.Env = append(cmd.Env, fmt.Sprint("TASKS=", s.tasks), fmt.Sprint("CORES=", runtime.NumCPU()))
	began := time.Now()
	return output(s.b, cmd), time.Since(began)
}

// timed runs a script in a new directory, and returns its time.
func (s *echoSweep) timed(script string, args ...string) time.Duration {
	s.dir = s.b.TempDir()
	_, took := s.shell(script, args...)
	return took
}

func (s *echoSweep) read(name string) string {
	data, err := os.ReadFile(filepath.Join(s.dir, name))
	must(s.b, err)
	return string(data)
}

// checkFiles checks the output file of each task. The format turns a task's number into its path.
func (s *echoSweep) checkFiles(format string) {
	for n := 1; n <= s.tasks; n++ {
		name := fmt.Sprintf(format, n)
		if got := s.read(name); got != fmt.Sprintln(n) {
			s.b.Fatalf("%s contains %q, want %d", name, got, n)
		}
	}
}

// checkLines checks that text has the output of each task once, in any order.
func (s *echoSweep) checkLines(text string) {
	var want []string
	for n := 1; n <= s.tasks; n++ {
		want = append(want, fmt.Sprintln(n))
	}
	slices.Sort(want)
	if got := slices.Sorted(strings.Lines(text)); !slices.Equal(got, want) {
		s.b.Fatalf("got %d lines, want the numbers from 1 to %d: %.100q", len(got), s.tasks, text)
	}
}

// withZorilla measures the whole command, including the start of the pilot and the cleanup.
func (s *echoSweep) withZorilla() time.Duration {
	took := s.timed(`"$1" run --quiet --out out --array 1-$TASKS /bin/echo {} >/dev/null`, s.zorilla)
	s.checkFiles("out/task-%d/stdout")
	return took
}

// hyperQueue measures one task array, from its submission to its end. The server and the worker are ready
// before that. HyperQueue passes a task's number only in the environment, so /bin/echo would need a shell.
// It runs printenv instead, which is as cheap as echo.
func (s *echoSweep) hyperQueue(flags ...string) time.Duration {
	s.dir = s.b.TempDir()
	printed, _ := s.shell(`export HQ_SERVER_DIR=$PWD/server
		exec 3>&1 >&2
		hq server start --host 127.0.0.1 &
		until hq server info; do sleep 0.1; done # "hq server wait" polls only every 5 s
		hq worker start --cpus $CORES &
		hq worker wait 1
		began=$(date +%s%N)
		hq submit --wait --array 1-$TASKS "$@" /usr/bin/printenv HQ_TASK_ID
		echo $(($(date +%s%N) - began))ns >&3
		hq server stop
		wait`, flags...)
	return parseTime(s.b, printed)
}

func (s *echoSweep) hqFiles() time.Duration {
	took := s.hyperQueue()
	s.checkFiles("job-1/%d.stdout")
	return took
}

// hqStream uses the configuration that HyperQueue's manual recommends for many tasks.
func (s *echoSweep) hqStream() time.Duration {
	took := s.hyperQueue("--stream", "stream")
	text, _ := s.shell("hq output-log stream cat 1 stdout")
	s.checkLines(text)
	return took
}

func (s *echoSweep) taskVine(env string) time.Duration {
	s.dir = s.b.TempDir()
	printed, _ := s.shell(`PATH=$1/bin:$PATH python -B "$2" $TASKS $CORES`, env, testdata(s.b, "vine.py"))
	s.checkLines(s.read("out"))
	return parseTime(s.b, printed)
}

// parallel gets the fastest shell, and collects all output in one file.
func (s *echoSweep) parallel() time.Duration {
	took := s.timed(`seq $TASKS | PARALLEL_SHELL=/bin/sh parallel -j $CORES /bin/echo >out`)
	s.checkLines(s.read("out"))
	return took
}

// xargsFiles needs a shell for each task to keep the outputs apart.
func (s *echoSweep) xargsFiles() time.Duration {
	took := s.timed(`seq $TASKS | xargs -P $CORES -n 1 sh -c 'exec /bin/echo $0 >$0.stdout 2>$0.stderr'`)
	s.checkFiles("%d.stdout")
	return took
}

func (s *echoSweep) xargsOneFile() time.Duration {
	took := s.timed(`seq $TASKS | xargs -P $CORES -n 1 /bin/echo >>out`)
	s.checkLines(s.read("out"))
	return took
}

// bareLoop starts the tasks from this process, each with a directory and two output files.
func (s *echoSweep) bareLoop() time.Duration {
	s.dir = s.b.TempDir()
	var next atomic.Int64
	var g errgroup.Group
	began := time.Now()
	for range runtime.NumCPU() {
		g.Go(func() error {
			for n := next.Add(1); n <= int64(s.tasks); n = next.Add(1) {
				number := strconv.FormatInt(n, 10)
				cmd := exec.Command("/bin/echo", number)
				cmd.Dir = filepath.Join(s.dir, number)
				err := os.Mkdir(cmd.Dir, 0o700)
				stdout, err1 := os.Create(filepath.Join(cmd.Dir, "stdout"))
				stderr, err2 := os.Create(filepath.Join(cmd.Dir, "stderr"))
				cmd.Stdout = stdout
				cmd.Stderr = stderr
				if err := errors.Join(err, err1, err2, cmd.Run(), stdout.Close(), stderr.Close()); err != nil {
					return err
				}
			}
			return nil
		})
	}
	must(s.b, g.Wait())
	took := time.Since(began)
	s.checkFiles("%d/stdout")
	return took
}

// parseTime parses the time that a contender has printed, such as "1.5s".
func parseTime(b *testing.B, printed string) time.Duration {
	b.Helper()
	took, err := time.ParseDuration(strings.TrimSpace(printed))
	must(b, err)
	return took
}

// testdata returns the absolute path of a file in testdata.
func testdata(b *testing.B, name string) string {
	path, err := filepath.Abs(filepath.Join("testdata", name))
	must(b, err)
	return path
}
