package benchmarks_test

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// BenchmarkCommandList compares the time to the first task of a file of commands with that of a table which forms the
// same commands. The target is a ratio of 2.
func BenchmarkCommandList(b *testing.B) {
	p := &programs{zorilla: filepath.Join(e2e.BuildPrograms(b), "zorilla")}
	for _, shape := range []struct{ name, line string }{
		{"echo", "echo {n}"},
		{"pipes", "sh sim.sh --seed={n} | sort | tee out/{n}.txt 2> log-{n}.err"},
		{"inputs", "wc -c in/{n}.txt"},
	} {
		b.Run(shape.name, func(b *testing.B) {
			h := e2e.NewBench(b, nil)
			dir := commandProject(b, shape.line)
			firstTask := func(args ...string) time.Duration {
				cmd := p.run(b, h, args...)
				var took time.Duration
				began := time.Now()
				cmd.Dir = dir
				cmd.Stdout = onWrite(sync.OnceFunc(func() {
					took = time.Since(began)
					cmd.Process.Signal(os.Interrupt)
				}))
				if err := cmd.Run(); took == 0 {
					b.Fatalf("%v printed nothing: %v", args, err)
				}
				return took
			}

			var table, list []time.Duration
			for b.Loop() {
				table = append(table, firstTask("--table", "table.csv", shape.line))
				list = append(list, firstTask("--each", "@commands.txt"))
			}
			b.ReportMetric(median(list).Seconds(), "s/list")
			b.ReportMetric(median(list).Seconds()/median(table).Seconds(), "list/table")
		})
	}
}

// commandProject returns a directory with a table of the values of {n}, and a list with one line for each.
func commandProject(b *testing.B, line string) string {
	dir := b.TempDir()
	write := func(name, text string) { must(b, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)) }
	must(b, os.Mkdir(filepath.Join(dir, "in"), 0o700))
	must(b, os.Mkdir(filepath.Join(dir, "out"), 0o700))

	var table, list strings.Builder
	for i := range scaled(50_000) {
		n := strconv.Itoa(i)
		table.WriteString(n + "\n")
		list.WriteString(strings.ReplaceAll(line, "{n}", n) + "\n")
		if strings.Contains(line, "in/") {
			write("in/"+n+".txt", n)
		}
	}
	write("sim.sh", "echo $1\n")
	write("table.csv", "n\n"+table.String())
	write("commands.txt", list.String())
	return dir
}
