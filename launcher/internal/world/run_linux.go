package world

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// The variables with which a test starts the process of one scenario.
const (
	dirVariable = "ZORILLA_WORLD_DIR" // the directory for all files of the world
	logVariable = "ZORILLA_WORLD_LOG" // see the package's comment
)

// reportName is the file in which a scenario's process leaves its [Report].
const reportName = "report.json"

// A Report is the outcome of a scenario.
type Report struct {
	Broken     []Breach
	Protected  map[Promise]bool // the promises that had something to protect
	Duration   time.Duration    // in virtual time
	LastMinute int              // tasks that ran twice because they started just as the launcher left

	CPU        time.Duration `json:"-"`
	Transcript string        `json:"-"` // the faults, programs and events, one per line
}

// Run runs a scenario, and fails the test if it breaks a promise. A test may call it only once.
func Run(t *testing.T, scenario func(*World)) {
	t.Helper()
	r := Try(t, scenario)
	for _, b := range r.Broken {
		t.Error(b)
	}
}

// Try is like [Run], but leaves it to the caller to judge the broken promises.
//
// It starts the test again in a new process, in which Try runs the scenario and does not return.
func Try(t *testing.T, scenario func(*World)) Report {
	t.Helper()
	if dir := os.Getenv(dirVariable); dir != "" {
		go exitWhenStuck()
		synctest.Test(t, func(*testing.T) { newWorld(dir).play(scenario) })
	}

	t.Parallel()
	dir := t.TempDir()
	var output bytes.Buffer
	cmd := scenarioCommand(t, dir)
	cmd.Stdout = &output
	cmd.Stderr = &output
	if err := cmd.Run(); err != nil {
		t.Fatalf("the scenario's process failed: %v\n%s", err, &output)
	}

	r := Report{CPU: cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), Transcript: output.String()}
	data, err := os.ReadFile(filepath.Join(dir, reportName))
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err != nil {
		t.Fatalf("the scenario left no report: %v\n%s", err, &output)
	}

	t.Logf("%v of virtual time took %v of processor time\n%s", r.Duration, r.CPU.Round(time.Millisecond), r.Transcript)
	return r
}

// scenarioCommand returns the command that runs only the current test, with dir as its home directory.
func scenarioCommand(t *testing.T, dir string) *exec.Cmd {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	var pattern []string
	for name := range strings.SplitSeq(t.Name(), "/") {
		pattern = append(pattern, "^"+regexp.QuoteMeta(name)+"$")
	}

	cmd := exec.CommandContext(t.Context(), self, "-test.run="+strings.Join(pattern, "/"))
	cmd.Dir = dir
	cmd.Env = []string{
		dirVariable + "=" + dir, "HOME=" + dir, "TMPDIR=" + dir, "PATH=" + os.Getenv("PATH"),
		"GORACE=atexit_sleep_ms=0",
		"GOMAXPROCS=1", // a second thread would only spin, and can crash the race detector in a bubble
		"GOGC=400",
	}
	for _, kv := range os.Environ() {
		if strings.HasPrefix(kv, "ZORILLA_LONG=") || strings.HasPrefix(kv, "ZORILLA_WORLD_") {
			cmd.Env = append(cmd.Env, kv)
		}
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// play runs a scenario, writes its report and ends the process. Nodes that still run need not stop.
func (w *World) play(scenario func(*World)) {
	w.deadline = time.AfterFunc(maxDuration, func() {
		w.breach(Expectation, "the scenario has not ended after %v", maxDuration)
		w.exit()
	})
	go func() {
		for range time.Tick(time.Second) {
			ticks.Add(1)
		}
	}()
	go w.watch()

	scenario(w)
	w.checkAtEnd()
	w.exit()
}

// maxDuration is the longest virtual time of a scenario.
const maxDuration = 30 * time.Hour

func (w *World) exit() {
	w.mu.Lock()
	w.report.Duration = time.Since(w.began).Round(time.Second)
	data, err := json.Marshal(w.report)
	check(err)
	check(os.WriteFile(filepath.Join(w.dir, reportName), data, 0o600))
	os.Exit(0)
}

// ticks counts the seconds of virtual time, for exitWhenStuck.
var ticks atomic.Int64

// exitWhenStuck ends the process when the virtual clock has stopped for good. It must run outside the bubble.
//
// A slow machine does not count as stuck, because no limit is in real time alone. The process must either have used
// much processor time, or have no goroutine that is runnable or in a system call.
func exitWhenStuck() {
	const maxSpin, maxIdleChecks = 30 * time.Second, 5
	busy := regexp.MustCompile(`(?m)^goroutine \d+ \[(running|runnable|syscall|GC).*bubble`)
	notDurable := regexp.MustCompile(`(?m)^goroutine \d+ \[[^(\]]*bubble.*(\n.+)*`)
	buf := make([]byte, 16<<20)

	var seen int64
	var usedThen time.Duration
	idle := 0
	for range time.Tick(2 * time.Second) {
		if now := ticks.Load(); now != seen {
			seen = now
			usedThen = processorTime()
			idle = 0
			continue
		}

		stacks := buf[:runtime.Stack(buf, true)]
		idle++
		if busy.Match(stacks) {
			idle = 0
		}
		if idle == maxIdleChecks || processorTime()-usedThen > maxSpin {
			culprits := bytes.Join(notDurable.FindAll(stacks, -1), []byte("\n\n"))
			fmt.Printf("the virtual clock stands still because of these goroutines:\n\n%s\n\nall goroutines:\n\n%s", culprits, stacks)
			os.Exit(1)
		}
	}
}

func processorTime() time.Duration {
	var u syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// check panics if an operation of the world itself has failed.
func check(err error) {
	if err != nil {
		panic(err)
	}
}
