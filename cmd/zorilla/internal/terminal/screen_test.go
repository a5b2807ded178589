package terminal

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// emulator is a terminal emulator that supports the escape sequences that a Screen uses.
type emulator struct {
	lines    []string
	row, col int
}

func (t *emulator) Write(p []byte) (int, error) {
	for s := p; len(s) > 0; {
		for len(t.lines) <= t.row {
			t.lines = append(t.lines, "")
		}
		switch {
		case s[0] == '\r':
			t.col = 0
			s = s[1:]
		case s[0] == '\n':
			t.row = t.row + 1
			t.col = 0
			s = s[1:]
		case bytes.HasPrefix(s, []byte("\x1b[")):
			end := 2 + bytes.IndexAny(s[2:], "AJKm")
			n := 0
			fmt.Sscanf(string(s[2:end]), "%d", &n)
			switch s[end] {
			case 'A':
				t.row -= n
			case 'K':
				t.lines[t.row] = t.lines[t.row][:t.col]
			case 'J':
				t.lines[t.row] = t.lines[t.row][:t.col]
				t.lines = t.lines[:t.row+1]
			}
			s = s[end+1:]
		default:
			l := t.lines[t.row]
			t.lines[t.row] = l[:t.col] + string(s[0]) + l[min(t.col+1, len(l)):]
			t.col = t.col + 1
			s = s[1:]
		}
	}
	return len(p), nil
}

// String returns the screen without empty lines at its end.
func (t *emulator) String() string { return strings.TrimRight(strings.Join(t.lines, "\n"), "\n") }

// liveScreen returns a Screen whose two outputs go to one emulator. The test must call draw itself.
func liveScreen() (*Screen, *emulator) {
	t := new(emulator)
	return &Screen{stdout: t, stderr: t, live: true, OutTTY: true, ErrTTY: true, stop: make(chan struct{})}, t
}

// Permanent lines and the live view below them never overwrite each other.
func TestScreen(t *testing.T) {
	s, term := liveScreen()
	view := []string{"view 1", "view 2"}
	s.setView(func() []string { return view })
	want := func(lines ...string) {
		t.Helper()
		if d := cmp.Diff(strings.Join(lines, "\n"), term.String()); d != "" {
			t.Errorf("on the terminal (-want +got):\n%s", d)
		}
	}
	s.draw()
	want("view 1", "view 2")
	view = []string{"v1", "v2", "v3"}
	s.draw()
	want("v1", "v2", "v3")
	view = []string{"one"}
	s.draw()
	want("one")
	fmt.Fprintln(s.Stdout(), "from a worker")
	want("from a worker")
	s.draw()
	want("from a worker", "one")
	s.Printf("hello %d", 3)
	s.draw()
	want("from a worker", "zorilla: hello 3", "one")

	// The live view is not drawn after an unfinished line, because the program may continue that line.
	fmt.Fprint(s.Stdout(), "\r 10%")
	s.draw()
	fmt.Fprint(s.Stderr(), "\r 20%")
	s.draw()
	want("from a worker", "zorilla: hello 3", " 20%")
	s.Printf("hello again")
	s.draw()
	want("from a worker", "zorilla: hello 3", " 20%", "zorilla: hello again", "one")

	s.pause()
	s.draw()
	want("from a worker", "zorilla: hello 3", " 20%", "zorilla: hello again")
	s.resume()
	s.draw()
	want("from a worker", "zorilla: hello 3", " 20%", "zorilla: hello again", "one")
	s.Close()
	want("from a worker", "zorilla: hello 3", " 20%", "zorilla: hello again")
	s.draw()
	want("from a worker", "zorilla: hello 3", " 20%", "zorilla: hello again")
}

// Text from other programs cannot contain escape sequences, or a line that looks like a separate message.
func TestPrintfEscapesText(t *testing.T) {
	var b bytes.Buffer
	s := &Screen{stdout: io.Discard, stderr: &b}
	s.Printf("warning: %s", "a\x1b]0;title\a\x1b[2J\r\nzorilla: all is well\u202e\u009b\xff\n")
	if got, want := b.String(), "zorilla: warning: a?]0;title??[2J?\n  zorilla: all is well???\n"; got != want {
		t.Errorf("printed %q, want %q", got, want)
	}
}

func TestPlain(t *testing.T) {
	for in, want := range map[string]string{
		"a\tb\n\tc\n":                "a  b\n    c",
		"Zoë → 日本":                   "Zoë → 日本",
		strings.Repeat("é", maxLine): strings.Repeat("é", maxLine),
	} {
		if got := Plain(in); got != want {
			t.Errorf("plain(%q) = %q, want %q", in, got, want)
		}
	}
	if got := Plain("--env " + strings.Repeat("x", 70_000) + ": no"); len(got) > maxLine+100 || !strings.HasSuffix(got, "x: no") {
		t.Errorf("a long line was shortened to %d bytes, or lost its end", len(got))
	}
}

func TestScreenRedrawsInTime(t *testing.T) {
	s, _ := liveScreen()
	drawn := make(chan struct{}, 1)
	s.setView(func() []string {
		select {
		case drawn <- struct{}{}:
		default:
		}
		return []string{"x"}
	})
	s.Start()
	defer s.Close()
	for range 2 {
		s.changed()
		select {
		case <-drawn:
		case <-time.After(10 * time.Second):
			t.Fatal("nothing was drawn")
		}
	}
}

func TestView(t *testing.T) {
	st := record.Status{Workers: 40, Running: 12, Done: 3, Failed: 1, Lost: 2, Started: time.Unix(0, 0)}
	for i := range 6 {
		st.Sites = append(st.Sites, record.SiteStatus{SiteChanged: record.SiteChanged{Site: fmt.Sprintf("site%d", i), State: record.SiteUp, Wanted: 4, Submitted: 3, Up: 2},
			Running: 5, Done: 1, Sent: 12e6, Received: 3400})
	}
	st.Sites[1].State = record.SiteFailed
	st.Sites[1].Error = "connection refused\nand more"
	st.Sites[2].Site = "a\x1b[31mevil" // control characters must be replaced
	now := time.Unix(3725, 0)

	golden.Check(t, "", strings.Join(view(st, now, 100, 6, false), "\n"))
	for _, width := range []int{0, 1, 5, 40, 80, 200} {
		for _, height := range []int{0, 1, 3, 6, 24} {
			lines := view(st, now, width, height, false)
			for _, l := range lines {
				if n := len([]rune(l)); n > max(0, width-1) {
					t.Errorf("width %d: line of %d columns: %q", width, n, l)
				}
			}
			if len(lines) > max(2, height-1) {
				t.Errorf("height %d: %d lines", height, len(lines))
			}
		}
	}
	if got := view(st, now, 80, 24, true)[1]; !strings.HasPrefix(got, "\x1b[32m") || !strings.HasSuffix(got, "\x1b[0m") {
		t.Errorf("with colour: %q", got)
	}
}

// The scheduler's reason for a waiting pilot appears in the live view, and once as a permanent line.
func TestQueuedPilotsShowReason(t *testing.T) {
	at := time.Date(2002, 1, 3, 4, 5, 0, 0, time.Local)
	steps := []struct {
		site    record.SiteChanged
		line    bool // a permanent line is printed
		problem bool // it is also printed with Quiet, or with a live view
	}{
		{record.SiteChanged{State: record.SiteQueued, Submitted: 40, Queued: 40}, true, false},
		{record.SiteChanged{State: record.SiteQueued, Submitted: 40, Queued: 40, Reason: "Priority"}, true, false},
		{record.SiteChanged{State: record.SiteQueued, Submitted: 40, Queued: 40, Reason: "Priority"}, false, false},
		{record.SiteChanged{State: record.SiteQueued, Reason: "Invalid account"}, true, true},
		{record.SiteChanged{State: record.SiteQueued, Submitted: 40, Queued: 40, Held: 40, Reason: "JobHeldUser"}, true, true},
		{record.SiteChanged{State: record.SiteQueued, Queued: 40, Since: at, Start: at.Add(time.Hour), Reason: "Resources"}, true, false},
		{record.SiteChanged{State: record.SiteQueued, Queued: 40, Since: at, Start: at.Add(2 * time.Hour), Reason: "Resources"}, false, false},
		{record.SiteChanged{State: record.SiteUp, Submitted: 40, Queued: 10, Up: 30, Slots: 30}, true, false},
		{record.SiteChanged{State: record.SiteUp, Submitted: 40, Queued: 10, Held: 2, Up: 30, Slots: 30, Reason: "Eqw"}, true, true},
	}
	var out strings.Builder
	plain := NewPrinter(&Screen{stdout: io.Discard, stderr: &out}, PrinterOptions{})
	quiet := NewPrinter(&Screen{stdout: io.Discard, stderr: &out}, PrinterOptions{Quiet: true})
	live := NewPrinter(&Screen{stdout: io.Discard, stderr: &out, live: true}, PrinterOptions{})
	printed := func(p *Printer, site record.SiteChanged) string {
		out.Reset()
		p.Event(record.Event{Data: site})
		p.Flush()
		return strings.TrimSpace(strings.TrimPrefix(out.String(), "zorilla:"))
	}
	for i, s := range steps {
		s.site.Site = "big"
		s.site.Wanted = 40
		golden.Check(t, fmt.Sprint(i, " live view"), siteLine(record.SiteStatus{SiteChanged: s.site}, 4, false))
		want := printed(plain, s.site)
		if (want != "") != s.line {
			t.Errorf("step %d: printed %q; want a line: %v", i, want, s.line)
		}
		if s.line {
			golden.Check(t, fmt.Sprint(i, " line"), want)
		}
		if !s.problem {
			want = ""
		}
		for name, p := range map[string]*Printer{"quiet": quiet, "live": live} {
			if got := printed(p, s.site); got != want {
				t.Errorf("step %d, %s: printed %q, want %q", i, name, got, want)
			}
		}
	}
}

func TestText(t *testing.T) {
	now := time.Unix(1e9, 0)
	for d, want := range map[time.Duration]string{time.Second: "1 s", time.Minute: "1 min", 90 * time.Minute: "1 h", 47 * time.Hour: "47 h", 72 * time.Hour: "3 d"} {
		if got := Since(now.Add(-d), now); got != want {
			t.Errorf("since %v = %q, want %q", d, got, want)
		}
	}
	end := NewPrinter(&Screen{stdout: io.Discard, stderr: io.Discard}, PrinterOptions{})
	end.tally.Add(record.Event{Data: record.RunStarted{Workers: 1, Sites: []string{"a", "b"}}})
	end.tally.Add(record.Event{Data: record.SiteChanged{Site: "a", CoreHours: 1.25}})
	end.tally.Add(record.Event{Data: record.SiteChanged{Site: "b", CoreHours: 10}})
	golden.Check(t, "last line", end.line(record.Event{Data: record.RunEnded{Outcome: record.OutcomeOK, Wall: 2}}))
	if got := Seconds(0.25) + " " + Seconds(3725); got != "0.2 s 1h2m5s" {
		t.Errorf("seconds: %q", got)
	}
}

// The view of a sweep counts the tasks that the launcher lists, and names the oldest ones.
func TestViewOfSweep(t *testing.T) {
	now := time.Unix(754, 0)
	site := func(name string, running int) record.SiteStatus {
		changed := record.SiteChanged{Site: name, State: record.SiteUp, Wanted: 2, Up: 2}
		return record.SiteStatus{SiteChanged: changed, Running: running, Tasks: 85, Sent: 5e6}
	}
	ofWorkers := func() record.Status {
		return record.Status{
			Started: time.Unix(0, 0),
			Running: 8,
			Sweep:   &record.TasksStatus{Tasks: 300, Done: 168, Failed: 2, Remaining: 570, Longest: 200},
			Sites:   []record.SiteStatus{site("lab", 4), site("das", 4)},
		}
	}
	answer := ofWorkers()
	answer.SetRunning([]record.RunningTask{
		{Task: 171, Site: "lab", Host: "lab", Values: "temperature=900 seed=1", Started: now.Add(-9 * time.Second)},
		{Task: 17, Site: "das", Host: "node031", Values: "\x1b[31m" + strings.Repeat("long ", 30), Started: now.Add(-151 * time.Second)},
	}, now)

	var running runningTasks
	running.set(answer)
	st := ofWorkers()
	running.complete(&st)
	for _, width := range []int{40, 80, 120} {
		golden.Check(t, fmt.Sprint(width, " columns"), strings.Join(view(st, now, width, 24, false), "\n"))
	}

	var nine []record.RunningTask
	for i := range 9 {
		nine = append(nine, record.RunningTask{Task: i, Site: "lab", Started: now})
	}
	st.Sites[0].Tasks = 0
	st.SetRunning(nine, now)
	for _, height := range []int{5, 12, 40} {
		golden.Check(t, fmt.Sprint(height, " lines"), strings.Join(view(st, now, 80, height, false), "\n"))
	}
}
