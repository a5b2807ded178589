package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
	"github.com/zorilla-grid/zorilla/launcher/runner"
)

// Waiting is a worker script that prints its rank, attempt, PID and host, and then waits for [Gate].
const Waiting = "echo rank $ZORILLA_RANK attempt $ZORILLA_ATTEMPT pid $$ on ${ZORILLA_HOSTNAME:-$(uname -n)}\n" + GateScript + "echo done\n"

// PairOf returns a sites file with two hosts of two slots each.
func (b *Bench) PairOf(first, second *testbed.Host) string {
	return fmt.Sprintf("[defaults]\nslots = 2\n[site.%s]\nurl = %q\n[site.%s]\nurl = %q\n",
		first.Name, b.URL(first), second.Name, b.URL(second))
}

// WantFinished checks that the run succeeded, and that each [Waiting] worker printed its complete output
// once.
func (b *Bench) WantFinished(r runner.Result, workers int) {
	b.T.Helper()
	WantOK(b.T, r)
	for rank := range workers {
		if got := b.Stdout(r, rank); !strings.HasPrefix(got, fmt.Sprintf("rank %d attempt ", rank)) || !strings.HasSuffix(got, "\ndone\n") || strings.Count(got, "\n") != 2 {
			b.T.Errorf("rank %d printed %q", rank, got)
		}
	}
}

// Receipt returns the receipt in a run's output directory.
func Receipt(t testing.TB, r runner.Result) receipt.Receipt {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(r.Out, "receipt.json"))
	if err != nil {
		t.Fatal(err)
	}
	var parsed receipt.Receipt
	if err := json.Unmarshal(data, &parsed); err != nil {
		t.Fatal(err)
	}
	return parsed
}

// Counting is a worker that prints a numbered line every 100 ms until the gate opens.
const Counting = "i=0\nwhile [ ! -e " + Gate + " ]; do i=$((i+1)); echo line $i; sleep 0.1; done\necho end $i\n"

// OutputAfter waits until the launcher has received output from n workers after the time at.
func (l *Live) OutputAfter(n int, at time.Time, within time.Duration) {
	l.B.T.Helper()
	printed := make(map[int]bool)
	l.Await(fmt.Sprintf("output of %d workers after %v", n, at), within, func(e record.Event) bool {
		if o, ok := e.Data.(record.OutputWritten); ok && e.Time.After(at) {
			printed[o.Rank] = true
		}
		return len(printed) >= n
	})
}

// WantCounted checks that the output of each [Counting] worker has every line exactly once, in order.
func (b *Bench) WantCounted(r runner.Result, workers int) {
	b.T.Helper()
	for rank := range workers {
		lines := strings.Split(strings.TrimSuffix(b.Stdout(r, rank), "\n"), "\n")
		for i, line := range lines[:len(lines)-1] {
			if line != fmt.Sprintf("line %d", i+1) {
				b.T.Errorf("rank %d: line %d is %q", rank, i+1, line)
				break
			}
		}
		want := fmt.Sprintf("end %d", len(lines)-1)
		if got := lines[len(lines)-1]; got != want {
			b.T.Errorf("rank %d: the last line is %q, want %q", rank, got, want)
		}
	}
}
