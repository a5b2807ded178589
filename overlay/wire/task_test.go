package wire_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// largest returns the largest valid TaskReport.
func largest() *wire.TaskReport {
	end := wire.TaskEnd{Index: wire.MaxTasks - 1, Attempt: 1 << 31, Exit: wire.Exit{Reason: wire.ExitLost, Code: -1 << 31, Signal: 64}, Took: wire.MaxTime, Missing: 1 << 31}
	end.CPU = 1 << 62
	end.Memory = wire.MaxBytes
	end.Start = -1 << 60
	end.Saved = true
	end.NeedsLauncher = true
	end.Mounts = 255
	m := &wire.TaskReport{Job: jobID, Term: 1 << 31, Life: 1 << 63, Seen: 1 << 63, Delay: wire.MaxTime, Now: 1 << 60}
	for i := range wire.MaxBundles {
		b := wire.Bundle{Seq: 1<<63 + uint64(i), Ended: repeat(end, wire.MaxEndedAll/wire.MaxBundles), Root: digest, Times: digest}
		b.Ended[0].Exit.Why = largestReason(wire.MaxReason - 48 - 24) // leaves room for the reason's numbers and code
		b.Ended[0].Warnings = []string{strings.Repeat("w", wire.MaxReason-8)}
		m.Bundles = append(m.Bundles, b)
	}
	return m
}

func TestLargestTasks(t *testing.T) {
	batch := wire.Batch{Attempt: 1 << 31, Root: digest, Times: digest}
	for i := range uint32(wire.MaxTaskRanges / wire.MaxBatches) {
		batch.Ranges = append(batch.Ranges, wire.Range{First: wire.MaxTasks/2 + 1000*i, Count: 999})
	}
	tasks := &wire.Tasks{Job: jobID, Life: 1 << 63, Term: 1 << 31, After: 1 << 62, Batches: repeat(batch, wire.MaxBatches), Known: 1 << 63, Delivered: 1 << 63}
	for i := range tasks.Batches {
		tasks.Batches[i].Seq = 1<<63 + uint64(i)
	}
	for _, m := range []wire.Message{tasks, largest()} {
		if err := m.Validate(); err != nil {
			t.Errorf("%T should be valid: %v", m, err)
			continue
		}
		if _, err := wire.Decode(wire.Encode(m)); err != nil {
			t.Errorf("%T: %v", m, err)
		}
	}
}

func TestRefusedTasks(t *testing.T) {
	batches := func(b ...wire.Batch) *wire.Tasks { return &wire.Tasks{Term: 1, After: 4, Batches: b} }
	ranges := func(r ...wire.Range) *wire.Tasks { return batches(wire.Batch{Seq: 5, Attempt: 1, Ranges: r}) }
	bundles := func(f func(m *wire.TaskReport)) *wire.TaskReport {
		m := largest()
		f(m)
		return m
	}
	for name, m := range map[string]wire.Message{
		"no term":                        &wire.Tasks{},
		"delivered but not acknowledged": &wire.Tasks{Term: 1, Delivered: 1},
		"batch number too low":           batches(wire.Batch{Seq: 4, Attempt: 1, Ranges: []wire.Range{{Count: 1}}}),
		"batch without attempt":          batches(wire.Batch{Seq: 5, Ranges: []wire.Range{{Count: 1}}}),
		"recall of an attempt":           batches(wire.Batch{Seq: 5, Attempt: 1, Recall: true, Ranges: []wire.Range{{Count: 1}}}),
		"empty batch":                    ranges(),
		"empty range":                    ranges(wire.Range{}),
		"ranges that overlap":            ranges(wire.Range{Count: 2}, wire.Range{First: 1, Count: 1}),
		"range that is too high":         ranges(wire.Range{First: 1, Count: wire.MaxTasks}),
		"range that wraps around":        ranges(wire.Range{First: 2, Count: 1<<32 - 1}),
		"too many batches":               batches(make([]wire.Batch, wire.MaxBatches+1)...),
		"report without a term":          &wire.TaskReport{Life: 1},
		"report without a life":          &wire.TaskReport{Term: 1},
		"bundle zero":                    bundles(func(m *wire.TaskReport) { m.Bundles[0].Seq = 0 }),
		"gap in bundle numbers":          bundles(func(m *wire.TaskReport) { m.Bundles[3].Seq++ }),
		"empty bundle":                   bundles(func(m *wire.TaskReport) { m.Bundles[0].Ended = nil }),
		"task that is too high":          bundles(func(m *wire.TaskReport) { m.Bundles[0].Ended[0].Index = wire.MaxTasks }),
		"task with attempt zero":         bundles(func(m *wire.TaskReport) { m.Bundles[0].Ended[0].Attempt = 0 }),
		"task without exit reason":       bundles(func(m *wire.TaskReport) { m.Bundles[0].Ended[0].Exit.Reason = 0 }),
		"negative run time":              bundles(func(m *wire.TaskReport) { m.Bundles[0].Ended[0].Took = -1 }),
		"negative CPU time":              bundles(func(m *wire.TaskReport) { m.Bundles[0].Ended[0].CPU = -1 }),
		"too much memory":                bundles(func(m *wire.TaskReport) { m.Bundles[0].Ended[0].Memory++ }),
		"start that is too early":        bundles(func(m *wire.TaskReport) { m.Bundles[0].Ended[0].Start-- }),
		"clock that is too late":         bundles(func(m *wire.TaskReport) { m.Now++ }),
		"one task too many":              bundles(func(m *wire.TaskReport) { m.Bundles[0].Ended = append(m.Bundles[0].Ended, m.Bundles[1].Ended[0]) }),
		"one blob too many":              bundles(func(m *wire.TaskReport) { m.Bundles[0].Blobs = [][]byte{nil} }),
		"one byte of output too many":    bundles(func(m *wire.TaskReport) { m.Bundles[0].Outputs = []byte{0} }),
		"empty warnings":                 bundles(func(m *wire.TaskReport) { m.Bundles[0].Ended[1].Warnings = []string{""} }),
		"one reason too many":            bundles(func(m *wire.TaskReport) { m.Bundles[0].Ended[1].Exit.Why = wire.Reason{Code: "x"} }),
	} {
		if err := m.Validate(); !errors.Is(err, wire.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Clip never shortens the copy of the outputs, and drops it before any warning.
func TestClippedOutputs(t *testing.T) {
	for size, want := range map[int]int{1000: 1000, 16 << 10: 0, 1 << 20: 0} {
		b := wire.Bundle{Seq: 1, Ended: []wire.TaskEnd{{Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}, Warnings: []string{"w"}}}, Outputs: make([]byte, size)}
		b.Clip()
		if err := b.Validate(); err != nil || len(b.Outputs) != want || len(b.Ended[0].Warnings) != 1 {
			t.Errorf("%d bytes after Clip: %d bytes, warnings %q, error %v; want %d bytes and a warning", size, len(b.Outputs), b.Ended[0].Warnings, err, want)
		}
	}
}

// After Clip a bundle is valid, however long or malformed its texts were.
func TestClippedBundles(t *testing.T) {
	b := wire.Bundle{Seq: 1, Ended: repeat(wire.TaskEnd{Attempt: 1, Exit: wire.Exit{Reason: wire.ExitStartFailed, Why: wire.Reason{Code: wire.ReasonError, Detail: strings.Repeat("x\xff", 1000)}}, Warnings: []string{"\x00\xff", "w"}}, wire.MaxEnded)}
	b.Clip()
	if err := b.Validate(); err != nil || b.Ended[0].Exit.Why.IsZero() {
		t.Errorf("after Clip: error %v, first reason %v; want a valid bundle that has a first reason", err, b.Ended[0].Exit.Why)
	}
	many := repeat(b, 9)
	if n := new(wire.TaskReport).Fits(many); n != wire.MaxEndedAll/wire.MaxEnded {
		t.Errorf("%d bundles of %d tasks fit, want %d", n, wire.MaxEnded, wire.MaxEndedAll/wire.MaxEnded)
	}
}
