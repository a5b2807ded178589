package benchmarks_test

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat/x/procstat"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

var (
	millionTasks    = flag.Int("million.tasks", 1_000_000, "the number of tasks of BenchmarkMillion; at least 30,000")
	millionJSON     = flag.Bool("million.json", false, "make each task of BenchmarkMillion print a JSON object of 200 bytes")
	millionPrograms = flag.String("million.programs", "", "a `directory` with the zorilla and zorilla-pilot that BenchmarkMillion runs, instead of building them")
)

// BenchmarkMillion runs a sweep of /bin/echo over SSH, and checks that each task counts exactly once. The
// targets are:
//   - the last tenth of the tasks takes at most 1.1 times as long as the first
//   - the launcher uses at most 45 µs of CPU time for a task, and 200 MB of memory
//   - ps, logs, attach and rerun answer within 2 s, during the run and after it
func BenchmarkMillion(b *testing.B) {
	farm := testbed.SSH(b)
	p := &programs{zorilla: filepath.Join(*millionPrograms, "zorilla"), pilot: filepath.Join(*millionPrograms, "zorilla-pilot")}
	if *millionPrograms == "" {
		p = buildPrograms(b)
	}
	for b.Loop() {
		s := &longSweep{b: b, programs: p, bench: e2e.NewBench(b, farm), tasks: *millionTasks, out: filepath.Join(b.TempDir(), "out")}
		if *millionJSON {
			s.prefix = `{"n": `
			s.suffix = `, "loss": 0.125, "note": "` + strings.Repeat("x", 160) + `"}`
		}
		s.run()
		s.checkEvents()
		s.measure("ps-after", "ps")
		s.measure("logs-after", "logs", strconv.Itoa(s.tasks))
		s.measure("attach-after", "attach")
		start := time.Now()
		s.checkOnce("zorilla logs", s.measure("logs-all-after", "logs"))
		b.ReportMetric(time.Since(start).Seconds(), "s-logs-all-after-whole")
		s.rerunLastTask()
		farm.NoLeftovers(b)
	}
}

// A longSweep is one run of [BenchmarkMillion].
type longSweep struct {
	b        *testing.B
	programs *programs
	bench    *e2e.Bench
	tasks    int
	out      string // the output directory

	prefix, suffix string // the text that a task prints before and after its number
}

// A sweepSample is the state of a launcher at one time.
type sweepSample struct {
	at      time.Time
	printed int // number of tasks whose output the launcher has printed
	cpu     time.Duration
	peak    int64 // peak resident memory in bytes
}

// since returns the elapsed time and the launcher's CPU time since an earlier sample, in µs for each task.
func (s sweepSample) since(earlier sweepSample) (wall, cpu float64) {
	n := float64(s.printed - earlier.printed)
	return float64(s.at.Sub(earlier.at).Microseconds()) / n, float64((s.cpu - earlier.cpu).Microseconds()) / n
}

func (s *longSweep) command(args ...string) *exec.Cmd {
	return s.programs.command(s.bench, append([]string{s.programs.zorilla}, args...)...)
}

// run runs the sweep, and reports the figures of its launcher. It times the other commands when three
// quarters of the tasks are done, so that they do not slow the last tenth down.
func (s *longSweep) run() {
	b := s.b
	sites := filepath.Join(b.TempDir(), "sites.toml")
	text := fmt.Appendf(nil, "[site.a]\nurl = %q\nslots = %d\nuse = \"all\"\n", s.bench.URL(s.bench.Farm.Bastion), runtime.NumCPU())
	if err := os.WriteFile(sites, text, 0o600); err != nil {
		b.Fatal(err)
	}
	stdout, err := os.Create(filepath.Join(b.TempDir(), "stdout"))
	if err != nil {
		b.Fatal(err)
	}
	defer stdout.Close()
	cmd := s.command("run", "--quiet", "--sites", sites, "--out", s.out, "--pack-logs", "--array", fmt.Sprintf("1-%d", s.tasks), "/bin/echo", s.prefix+"{}"+s.suffix)
	cmd.Stdout = stdout
	cmd.Stderr = os.Stderr
	start := time.Now()
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	var commands sync.WaitGroup
	tenths, peak := s.watch(cmd, stdout, func() {
		commands.Go(func() {
			s.measure("ps-during", "ps")
			s.measure("logs-during", "logs", "1")
			s.measure("attach-during", "attach") // prints a task's output only when it has read all earlier events
		})
	})
	took := time.Since(start)
	commands.Wait()
	if !cmd.ProcessState.Success() || len(tenths) < 11 {
		b.Fatalf("the sweep ended with %v after %d samples", cmd.ProcessState, len(tenths))
	}
	_, echo := s.checkTable()
	var table strings.Builder
	for i, sample := range tenths[1:] {
		wall, cpu := sample.since(tenths[i])
		fmt.Fprintf(&table, "%9d tasks: %5.0f µs/task, echo %4.0f µs/task, launcher %5.1f µs/task and %3d MB\n", sample.printed, wall, echo[i], cpu, sample.peak/1e6)
	}
	fmt.Print(table.String()) // a benchmark's log is cut after ten lines
	first, _ := tenths[1].since(tenths[0])
	last, _ := tenths[10].since(tenths[9])
	_, steady := tenths[10].since(tenths[0])
	whole := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	b.ReportMetric(float64(s.tasks)/took.Seconds(), "tasks/s")
	b.ReportMetric(tenths[0].at.Sub(start).Seconds(), "s-first-output")
	b.ReportMetric(last/first, "x-last-tenth")
	b.ReportMetric(echo[9]/echo[0], "x-last-tenth-echo")
	b.ReportMetric(steady, "µs-launcher/task")
	b.ReportMetric(float64(whole.Microseconds())/float64(s.tasks), "µs-launcher/task-whole-run")
	b.ReportMetric(float64(peak)/1e6, "MB-launcher")
	printed, err := os.ReadFile(stdout.Name())
	if err != nil {
		b.Fatal(err)
	}
	s.checkOnce("the standard output", printed)
}

// watch waits for the launcher. It returns samples from the first output and from the end of each tenth
// of the tasks, and the peak memory. It calls late once, when three quarters of the tasks are done.
func (s *longSweep) watch(cmd *exec.Cmd, stdout *os.File, late func()) (tenths []sweepSample, peak int64) {
	late = sync.OnceFunc(late)
	exited := make(chan error)
	go func() { exited <- cmd.Wait() }()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	var now sweepSample
	var offset int64
	for running := true; running; {
		select {
		case <-tick.C:
		case <-exited:
			running = false
		}
		fresh, _ := io.ReadAll(io.NewSectionReader(stdout, offset, 1<<30))
		offset += int64(len(fresh))
		now.at = time.Now()
		now.printed += bytes.Count(fresh, []byte("\n"))
		if process, err := procstat.Read(cmd.Process.Pid); err == nil && running {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", process.PID))
			now.cpu = process.CPU
			now.peak = max(now.peak, e2e.PeakMemory(string(status)))
		}
		if now.printed >= max(1, len(tenths)*s.tasks/10) {
			tenths = append(tenths, now)
		}
		if now.printed >= s.tasks*3/4 {
			late()
		}
	}
	return tenths, now.peak
}

// measure runs a command and reports the time until its first byte of standard output, or until its end if
// it prints none. It returns that output. It interrupts attach after the first byte.
func (s *longSweep) measure(name string, args ...string) []byte {
	cmd := s.command(args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	pipe, err := cmd.StdoutPipe()
	start := time.Now()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		s.b.Error(err)
		return nil
	}
	stdout := bufio.NewReader(pipe)
	_, err = stdout.Peek(1)
	s.b.ReportMetric(time.Since(start).Seconds(), "s-"+name)
	interrupt := err == nil && args[0] == "attach"
	if interrupt {
		cmd.Process.Signal(os.Interrupt)
	}
	printed, _ := io.ReadAll(stdout)
	if err := cmd.Wait(); err != nil && !interrupt {
		s.b.Errorf("zorilla %s: %v: %s", strings.Join(args, " "), err, &stderr)
	}
	return printed
}

// checkOnce checks that text has the number of each task exactly once, and nothing else.
func (s *longSweep) checkOnce(source string, text []byte) {
	seen := make([]bool, s.tasks+1)
	for line := range strings.Lines(string(text)) {
		n, err := strconv.Atoi(strings.TrimSuffix(strings.TrimPrefix(line, s.prefix), s.suffix+"\n"))
		if err != nil || n < 1 || n > s.tasks || seen[n] {
			s.b.Fatalf("%s: the line %q is invalid or repeated", source, line)
		}
		seen[n] = true
	}
	if i := slices.Index(seen[1:], false); i >= 0 {
		s.b.Fatalf("%s: task %d is missing", source, i+1)
	}
}

// checkEvents checks that the run's events have each task once, with its own result.
func (s *longSweep) checkEvents() {
	dirs, _ := filepath.Glob(filepath.Join(s.bench.Dir, "xdg", "zorilla", "runs", "*"))
	if len(dirs) != 1 {
		s.b.Fatalf("the state directory has the runs %v, want one", dirs)
	}
	var results []byte
	add := func(e record.Event) {
		ended, _ := e.Data.(record.TasksEnded)
		for _, t := range ended.Tasks {
			if t.Exit != 0 || t.Result != s.prefix+strconv.Itoa(t.Task)+s.suffix {
				s.b.Fatalf("the events have the task %+v", t)
			}
			results = fmt.Appendln(results, t.Result)
		}
	}
	for tail, more := (record.RunInfo{Path: dirs[0]}).Tail(), true; more; {
		var err error
		if more, err = tail.Read(add); err != nil {
			s.b.Fatal(err)
		}
	}
	s.checkOnce("the events", results)
}

// checkTable checks that the table has each task once, as done and with its own result. It returns the
// table's text, and the mean CPU time of echo in µs for each tenth of the tasks. Echo's work is constant, so
// those times show changes in the speed of the machine.
func (s *longSweep) checkTable() (table []byte, echo [10]float64) {
	table, err := os.ReadFile(filepath.Join(s.out, tasks.TableName))
	if err != nil {
		s.b.Fatal(err)
	}
	rows, err := csv.NewReader(bytes.NewReader(table)).ReadAll()
	if err != nil {
		s.b.Fatal(err)
	}
	state := slices.Index(rows[0], "state")
	result := slices.Index(rows[0], "result")
	var results []byte
	cpu := slices.Index(rows[0], "cpu_seconds")
	for i, row := range rows[1:] {
		if row[state] != string(tasks.Done) || row[result] != s.prefix+row[0]+s.suffix {
			s.b.Fatalf("%s has the row %q", tasks.TableName, row)
		}
		results = fmt.Appendln(results, row[result])
		seconds, _ := strconv.ParseFloat(row[cpu], 64) // an empty cell counts as zero
		echo[10*i/s.tasks] += 1e6 * seconds / float64(s.tasks/10)
	}
	s.checkOnce(tasks.TableName, results)
	return table, echo
}

// rerunLastTask stores the last task as waiting, and times the rerun of that task. The first figure is
// the time until rerun prints its task count. The second includes the login, the task and the cleanup.
func (s *longSweep) rerunLastTask() {
	s.checkTable()
	state, err := os.OpenFile(filepath.Join(s.out, record.TasksPath), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		s.b.Fatal(err)
	}
	_, err = fmt.Fprintf(state, `{"task":%d,"state":"waiting"}`+"\n", s.tasks)
	if err := errors.Join(err, state.Close()); err != nil {
		s.b.Fatal(err)
	}

	start := time.Now()
	var ran []int
	for line := range bytes.Lines(s.measure("rerun", "rerun", "--json")) {
		e, err := record.DecodeEvent(line)
		if err != nil {
			s.b.Fatal(err)
		}
		ended, _ := e.Data.(record.TasksEnded)
		for _, t := range ended.Tasks {
			ran = append(ran, t.Task)
		}
	}
	s.b.ReportMetric(time.Since(start).Seconds(), "s-rerun-whole")
	if !slices.Equal(ran, []int{s.tasks}) {
		s.b.Errorf("rerun ran the tasks %v, want only %d", ran, s.tasks)
	}
	s.checkTable()
}
