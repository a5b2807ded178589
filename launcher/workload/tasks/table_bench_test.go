package tasks_test

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// BenchmarkJSONTable measures the table of a million tasks that each print a JSON object of 200 bytes.
func BenchmarkJSONTable(b *testing.B) {
	const count = 1_000_000
	s := &tasks.Sweep{Numbers: make([]int, count)}
	for i := range s.Numbers {
		s.Numbers[i] = i
	}
	newTable := func(b *testing.B) *tasks.Table {
		file, err := os.Create(filepath.Join(b.TempDir(), "spill"))
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { file.Close() })
		table := tasks.NewTable(s)
		table.SpillTo(file)
		return table
	}
	// sweep writes the table after each tenth of the tasks, as a launcher would.
	sweep := func(b *testing.B) *tasks.Table {
		table := newTable(b)
		note := strings.Repeat("x", 160)
		for i := range count {
			if i%(count/10) == 0 {
				if err := table.Write(io.Discard); err != nil {
					b.Fatal(err)
				}
			}
			result := fmt.Sprintf(`{"n": %d, "loss": 0.125, "note": "%s"}`, i, note)
			table.Set(i, tasks.Row{State: tasks.Done, Seconds: 0.002, Site: "a", Host: "b", Result: result, Usage: tasks.Usage{CPU: 0.001, Memory: 1 << 20}})
		}
		if err := table.Write(io.Discard); err != nil {
			b.Fatal(err)
		}
		table.Keys()
		return table
	}
	b.Run("sweep", func(b *testing.B) {
		for b.Loop() {
			sweep(b)
		}
	})
	b.Run("read", func(b *testing.B) {
		var text bytes.Buffer
		if err := sweep(b).WriteState(&text, tasks.Export{}); err != nil {
			b.Fatal(err)
		}
		for b.Loop() {
			if _, err := newTable(b).ReadState(bytes.NewReader(text.Bytes())); err != nil {
				b.Fatal(err)
			}
		}
	})
}
