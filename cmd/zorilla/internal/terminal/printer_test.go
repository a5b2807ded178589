package terminal

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestPrinterUsesCodes checks that the fields of an event decide what is shown, not its wording.
func TestPrinterUsesCodes(t *testing.T) {
	const text = "ANY TEXT"
	worker := record.RunStarted{Workers: 1}
	sweep := record.RunStarted{Workers: 1, Sweep: &record.SweepStarted{Tasks: 9}}
	for _, tt := range []struct {
		name  string
		start record.RunStarted
		event record.EventData
		shown bool
	}{
		{"over its memory", worker, record.WorkerChanged{State: record.WorkerDone, Signal: "SIGKILL", Reason: text, Code: wire.ReasonOverMemory}, true},
		{"killed", worker, record.WorkerChanged{State: record.WorkerDone, Signal: "SIGKILL", Reason: text}, false},
		{"sweep stopped", sweep, record.RunEnded{Stopped: hint.Failure{Text: text}}, true},
		{"sweep complete", sweep, record.RunEnded{Error: text}, false},
	} {
		var out strings.Builder
		p := NewPrinter(&Screen{stdout: &out, stderr: &out}, PrinterOptions{Workers: 1})
		p.Event(record.Event{Data: tt.start})
		p.Event(record.Event{Data: tt.event})
		if strings.Contains(out.String(), text) != tt.shown {
			t.Errorf("%s: printed %q; want the reason shown: %v", tt.name, out.String(), tt.shown)
		}
	}
}

func TestOnlyWasteIsPrinted(t *testing.T) {
	for _, quiet := range []bool{false, true} {
		var out strings.Builder
		p := NewPrinter(&Screen{stdout: &out, stderr: &out}, PrinterOptions{Quiet: quiet})
		p.Event(record.Event{Data: record.RunStarted{Workers: 1, Memory: 4e9, Cores: 2, Sweep: &record.SweepStarted{Tasks: 1}}})
		p.Event(record.Event{Data: record.TasksEnded{Site: "a", Tasks: []record.TaskEnded{{Seconds: 100, Usage: tasks.Usage{CPU: 100, Memory: 310e6}}}}})
		p.Event(record.Event{Data: record.RunEnded{Outcome: record.OutcomeOK}})
		if got := out.String(); strings.Contains(got, "--memory 500MB") == quiet || strings.Contains(got, "--cores") {
			t.Errorf("quiet %v: printed %q", quiet, got)
		}
	}
}

func failedSite(site string, err error) record.SiteChanged {
	changed := record.SiteChanged{Site: site, State: record.SiteFailed}
	changed.SetFailures(hint.Of(err))
	return changed
}

func TestEachFailureIsPrintedOnce(t *testing.T) {
	const text = "FAILURE; tried:\n  DETAIL"
	hints := []string{"ADVICE"}
	err := hint.Failures{{Text: text, Hints: hints}}.Err()
	failed := failedSite("a", err)
	lost := record.WorkerChanged{Site: "a", State: record.WorkerLost, Reason: text, Hints: hints}
	for name, events := range map[string][]record.EventData{
		"site":             {failed, failed},
		"site on one line": {failedSite("a", format.Flattened(err).Err())},
		"two sites":        {failed, failedSite("b", err)},
		"site and warning": {failed, record.ErrorWarning("a", format.Flattened(err).Err())},
		"start of worker":  {lost, lost, lost, record.ErrorWarning("a", fmt.Errorf("host x: %w", err))},
	} {
		var out strings.Builder
		p := NewPrinter(&Screen{stdout: &out, stderr: &out}, PrinterOptions{Workers: 1})
		for _, e := range events {
			p.Event(record.Event{Data: e})
		}
		for _, part := range []string{"FAILURE", "DETAIL", "ADVICE"} {
			if n := strings.Count(out.String(), part); n != 1 {
				t.Errorf("%s: %s is printed %d times:\n%s", name, part, n, out.String())
			}
		}
	}
}

func TestRoutineStepsNeedVerbose(t *testing.T) {
	for _, d := range []record.EventData{
		record.Noted{Text: "NOTE", Code: record.NoteRoutine},
		record.PackagesInstalled{Site: "a", Seconds: 1},
	} {
		for _, verbose := range []bool{false, true} {
			var out strings.Builder
			p := NewPrinter(&Screen{stdout: &out, stderr: &out}, PrinterOptions{Verbose: verbose})
			p.Event(record.Event{Data: d})
			if printed := out.Len() > 0; printed != verbose {
				t.Errorf("%+v with verbose = %t: printed %q", d, verbose, out.String())
			}
		}
	}
}

func TestFailedRunEndsWithItsCause(t *testing.T) {
	err := errors.New("FAILURE")
	failed := failedSite("a", err)
	for _, tt := range []struct {
		events []record.EventData
		times  int
	}{
		{nil, 1},
		{[]record.EventData{failed, record.RunEnded{Outcome: record.OutcomeSites, NotStarted: true}}, 1},
		{[]record.EventData{failed, record.RunEnded{Outcome: record.OutcomeSites}}, 2},
		{[]record.EventData{failed, record.Noted{Text: "NOTE"}}, 2},
	} {
		var out strings.Builder
		p := NewPrinter(&Screen{stdout: &out, stderr: &out}, PrinterOptions{Workers: 1})
		for _, e := range tt.events {
			p.Event(record.Event{Data: e})
		}
		p.Failed(gat.AtSite("a", err))
		if got := out.String(); !strings.HasSuffix(got, "FAILURE\n") || strings.Count(got, "FAILURE") != tt.times {
			t.Errorf("after %v: printed %q; want the cause %d times, and last", tt.events, got, tt.times)
		}
	}
}

func TestDifferentFailureIsNotHidden(t *testing.T) {
	const shared = "a long explanation that both errors end with"
	for _, tt := range []struct{ printed, site, final string }{
		{"exit status 127", "a", "exit status 1"},
		{"exit status 1", "b", "exit status 1"},
		{"connect to x: " + shared, "a", "connect to y: " + shared},
		{"first:\n  DETAIL", "b", "second:\n  DETAIL"},
	} {
		var out strings.Builder
		p := NewPrinter(&Screen{stdout: &out, stderr: &out}, PrinterOptions{Workers: 1})
		p.Event(record.Event{Data: failedSite("a", errors.New(tt.printed))})
		out.Reset()
		p.Failed(errors.Join(errors.New("SUMMARY"), gat.SiteErrorf(tt.site, "%s", tt.final)))
		if !strings.Contains(format.Flat(out.String()), format.Flat(tt.final)) {
			t.Errorf("after %q, the error %q is printed as %q", tt.printed, tt.final, out.String())
		}
	}
}

func TestHintOfQueuedSite(t *testing.T) {
	var out strings.Builder
	p := NewPrinter(&Screen{stdout: &out, stderr: &out}, PrinterOptions{Workers: 1})
	p.Event(record.Event{Data: record.SiteChanged{Site: "a", State: record.SiteQueued, Reason: "FAILURE", Hints: []string{"ADVICE"}}})
	_, last, _ := strings.Cut(out.String(), "FAILURE\n")
	if !strings.Contains(last, "ADVICE") {
		t.Errorf("the hint is not on its own line:\n%s", out.String())
	}
}

func TestSteps(t *testing.T) {
	var list steps
	start := time.Unix(1000, 0)
	update := func(after time.Duration, done int64) string {
		return list.update(start.Add(after), progress.Update{Step: "a step", Done: done, Total: 100e6, Finished: done == 100e6})
	}
	if update(0, 0) == "" || update(time.Second, 10e6) != "" || update(plainEvery, 50e6) == "" {
		t.Errorf("want a plain line at first, and then one every %v", plainEvery)
	}
	lines := list.lines(80, 5)
	if len(lines) != 1 || strings.Count(lines[0], "=") != barWidth/2 || !strings.Contains(lines[0], "100 MB") {
		t.Errorf("live view = %q, want a half-full bar and the size", lines)
	}
	if update(2*plainEvery, 100e6) != "" || len(list) != 0 {
		t.Errorf("a finished step is still shown")
	}
}

func TestSiteLineShowsBusySlots(t *testing.T) {
	line := pilotsText(record.SiteChanged{Site: "lab", State: record.SiteUp, Up: 1, Slots: 8, Busy: 7})
	if !strings.Contains(line, "7") {
		t.Errorf("got %q, want the number of busy slots", line)
	}
}

// writeList is a writer that stores each write.
type writeList []string

func (l *writeList) Write(p []byte) (int, error) {
	*l = append(*l, string(p))
	return len(p), nil
}

// The outputs of tasks that arrive together are written at once, but never overtaken by standard error.
func TestTaskOutputsAreJoined(t *testing.T) {
	var got writeList
	p := NewPrinter(&Screen{stdout: &got, stderr: &got}, PrinterOptions{Workers: 1})
	for _, o := range []record.OutputWritten{
		{Rank: 1, Stream: record.Stdout, Data: []byte("a"), More: true},
		{Rank: 2, Stream: record.Stdout, Data: []byte("b\n"), More: true},
		{Rank: 2, Stream: record.Stderr, Data: []byte("c\n"), More: true},
		{Rank: 3, Stream: record.Stdout, Data: []byte("d\n")},
	} {
		o.Task = true
		p.Event(record.Event{Data: o})
	}
	if want := []string{"a\nb\n", "c\n", "d\n"}; !slices.Equal(got, want) {
		t.Errorf("got the writes %q, want %q", got, want)
	}
}

// A task that succeeds on another host is not counted as failed, and its new output is shown.
func TestRequeuedFailureIsForgotten(t *testing.T) {
	var out strings.Builder
	p := NewPrinter(&Screen{stdout: &out, stderr: &out}, PrinterOptions{Quiet: true})
	failed := func(number int) record.TaskEnded { return record.TaskEnded{Task: number, Exit: 1, Signature: "a"} }
	for _, e := range []record.EventData{
		record.RunStarted{Workers: 1, Sweep: &record.SweepStarted{Tasks: 4}},
		record.TasksEnded{Site: "a", Tasks: []record.TaskEnded{failed(100), failed(200), failed(300), failed(400)}},
		record.OutputWritten{Task: true, Rank: 200, Stream: record.Stderr, Data: []byte("OLD\n")},
		record.TasksRequeued{Site: "a", Tasks: 2, Failed: 2, Numbers: []int{200, 300}},
		record.TasksEnded{Site: "b", Tasks: []record.TaskEnded{{Task: 200}}},
		record.OutputWritten{Task: true, Rank: 200, Stream: record.Stderr, Data: []byte("NEW\n")},
		record.RunEnded{},
	} {
		p.Event(record.Event{Data: e})
	}

	for part, want := range map[string]bool{"100": true, "200": false, "300": false, "400": true, "OLD": false, "NEW": true} {
		if strings.Contains(out.String(), part) != want {
			t.Errorf("printed %q; want %s shown: %v", out.String(), part, want)
		}
	}
}

func TestPackageStepsNameTheirSourceOnce(t *testing.T) {
	var out strings.Builder
	p := NewPrinter(&Screen{stdout: &out, stderr: &out}, PrinterOptions{})
	for _, e := range []record.PackagesFound{
		{From: "VENV", Step: "FIRST"},
		{From: "VENV", Step: "SECOND"},
		{From: "VENV", Step: "FIRST"},
		{From: "VENV", Bytes: 1},
		{From: "VENV", Step: "INSTALL", Site: "a"},
		{From: "OTHER", Step: "THIRD"},
	} {
		p.Event(record.Event{Data: e})
	}

	for _, part := range []string{"VENV", "OTHER", "FIRST", "SECOND", "THIRD"} {
		if n := strings.Count(out.String(), part); n != 1 {
			t.Errorf("%s is printed %d times:\n%s", part, n, out.String())
		}
	}
}

func TestLongHintIsPrintedWhole(t *testing.T) {
	advice := "add" + strings.Repeat(" --input a:b", maxLine/2)
	message, hints, _ := strings.Cut(Plain(hint.Add(strings.Repeat("x", 2*maxLine), advice)), "\n")
	if len(message) > maxLine+100 || !strings.HasSuffix(hints, advice) {
		t.Errorf("got a message of %d bytes, and %d bytes for a hint of %d", len(message), len(hints), len(advice))
	}
}

func TestHintsOfAnySizeAreBounded(t *testing.T) {
	for size, count := range map[int]int{1 << 20: 1, format.MaxHintBytes - 100: 4} {
		message := format.WithHints("failed", slices.Repeat([]string{strings.Repeat("x", size)}, count))
		if got := len(Plain(message)); got > 2*format.MaxHintBytes {
			t.Errorf("%d hints of %d bytes: printed %d bytes", count, size, got)
		}
	}
}

func TestCauseOfWorkerIsFromItsLastAttempt(t *testing.T) {
	var e errorOutput
	e.write(record.OutputWritten{Stream: record.Stderr, Data: []byte("old")})
	e.observe(record.WorkerChanged{State: record.WorkerGranted})
	e.write(record.OutputWritten{Stream: record.Stdout, Data: []byte("new")})
	if got := e.causeInStdout(0); got != "new" {
		t.Errorf("got %q, want new", got)
	}
}
