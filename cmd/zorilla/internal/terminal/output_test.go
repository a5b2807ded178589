package terminal

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// When the only worker is restarted, its earlier output is removed from a file that has no other writer.
// Otherwise the Printer warns that the file has several attempts.
func TestOutputOfRestartedWorker(t *testing.T) {
	granted := func(attempt int) record.Event {
		return record.Event{Data: record.WorkerChanged{Attempt: attempt, State: record.WorkerGranted}}
	}
	wrote := func(attempt int, text string) record.Event {
		return record.Event{Data: record.OutputWritten{Attempt: attempt, Stream: record.Stdout, Data: []byte(text)}}
	}
	for _, tt := range []struct {
		name   string
		flags  int
		others bool // another process also writes to the file
		want   string
		mixed  bool
	}{
		{"new", os.O_TRUNC, false, "second", false},
		{"appended", os.O_APPEND, false, "before\nsecond", false},
		{"shared", os.O_APPEND, true, "before\nfirst, longother\nsecond", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.flags == os.O_APPEND && !tt.mixed {
				skip.UnlessUnix(t, "Windows cannot truncate a file that is open for appending")
			}
			path := filepath.Join(t.TempDir(), "out")
			if err := os.WriteFile(path, []byte("before\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			f, err := os.OpenFile(path, os.O_WRONLY|tt.flags, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			var stderr strings.Builder
			p := NewPrinter(&Screen{stdout: f, stderr: &stderr}, PrinterOptions{Workers: 1})
			p.Event(granted(1))
			p.Event(wrote(1, "first, "))
			p.Event(wrote(1, "long"))
			if tt.others {
				fmt.Fprintln(f, "other")
			}
			p.Event(granted(2))
			p.Event(wrote(1, "late"))
			p.Event(wrote(2, "second"))
			if err := p.Close(); err != nil {
				t.Error(err)
			}
			if got, _ := os.ReadFile(path); string(got) != tt.want {
				t.Errorf("the file has %q, want %q", got, tt.want)
			}
			if got := strings.Contains(stderr.String(), "worker-RANK/stdout"); got != tt.mixed {
				t.Errorf("printed %q; want a warning about several attempts: %v", &stderr, tt.mixed)
			}
		})
	}
}

// With several workers, an unfinished line such as a progress bar is shown at growing intervals.
func TestPartialLinesBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stderr strings.Builder
		p := NewPrinter(&Screen{stdout: io.Discard, stderr: &stderr}, PrinterOptions{Workers: 2})
		write := func(text string) {
			p.Event(record.Event{Data: record.OutputWritten{Rank: 1, Stream: record.Stderr, Data: []byte(text)}})
		}
		write("0%")
		// The offset keeps writes from coinciding with the display of a line.
		time.Sleep(50 * time.Millisecond) //nolint:forbidigo // it advances the fake clock
		for i := range 100 {
			write(fmt.Sprintf("\r%d%%", i))
			time.Sleep(100 * time.Millisecond) //nolint:forbidigo // it advances the fake clock
		}
		write("\r100%\nafter")
		time.Sleep(2 * time.Second) //nolint:forbidigo // it advances the fake clock
		p.Close()
		if d := cmp.Diff([]string{"9%", "19%", "39%", "79%", "100%", "after", ""}, strings.Split(stderr.String(), "\n")); d != "" {
			t.Errorf("printed lines (-want +got):\n%s", d)
		}
	})
}

func TestAppendTail(t *testing.T) {
	got := appendTail(appendTail(nil, []byte("xxxxxxxxxabc"), 5), []byte("de"), 5)
	if string(got) != "abcde" {
		t.Errorf("got %q, want abcde", got)
	}
}
