//go:build unix

package benchmarks_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/e2e/busy"
)

// BenchmarkPageReplies measures the page's server without a browser, for finished sweeps of two sizes:
//
//	go test ./launcher/e2e/benchmarks -run '^$' -bench PageReplies -benchtime 1x
//
// The metric ms-first is the time from the start of "zorilla ui" to the first rows of the table, sorted by a result. The
// baselines are ms-cat, which reads tasks.csv, and ms-sort, which gets the same rows from it. Each view then has its time
// and the size of its reply. MB is the server's peak memory.
func BenchmarkPageReplies(b *testing.B) {
	dir := busy.Programs(b)
	p := &programs{dir: dir, zorilla: filepath.Join(dir, "zorilla"), pilot: filepath.Join(dir, "zorilla-pilot")}
	for _, tasks := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(tasks), func(b *testing.B) { p.pageReplies(b, scaled(tasks)) })
	}
}

func (p *programs) pageReplies(b *testing.B, tasks int) {
	const sortedTable = "/tasks?sort=metric.loss&order=desc"
	views := []struct{ name, path string }{
		{"overview", ""},
		{"table", sortedTable},
		{"search", "/tasks?text=999"},
		{"task", fmt.Sprint("/tasks/", tasks)},
		{"timeline", "/timeline"},
		{"results", "/results"},
		{"efficiency", "/efficiency"},
	}

	h := e2e.NewBench(b, nil)
	project := b.TempDir()
	sweep := p.command(h, p.zorilla, "run", "-q", "--site", "local:", "--pack-logs", "--array", fmt.Sprint("1-", tasks), "/bin/echo", `{"loss": {} }`)
	sweep.Dir = project
	output(b, sweep)
	tables, err := filepath.Glob(filepath.Join(project, "zorilla-runs", "*", "tasks.csv"))
	must(b, err)
	table := tables[0]
	run := filepath.Base(filepath.Dir(table))

	timed := func(name string, f func()) {
		began := time.Now()
		f()
		b.ReportMetric(time.Since(began).Seconds()*1000, "ms-"+name)
	}
	for b.Loop() {
		timed("cat", func() { b.ReportMetric(float64(len(output(b, exec.Command("cat", table))))/1000, "kB-cat") })
		timed("sort", func() { output(b, exec.Command("sh", "-c", `sort -t, -k1,1nr "$0" | head -n 100`, table)) })

		server := p.command(h, p.zorilla, "ui", "--no-browser")
		var address string
		timed("first", func() {
			address = startServer(b, server) + "api/runs/" + run
			replySize(b, address+sortedTable)
		})
		for _, view := range views {
			timed(view.name, func() { b.ReportMetric(float64(replySize(b, address+view.path))/1000, "kB-"+view.name) })
		}

		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", server.Process.Pid))
		must(b, err)
		b.ReportMetric(float64(e2e.PeakMemory(string(status)))/1e6, "MB")
	}
}

// startServer starts "zorilla ui", and returns the address that it prints. The server ends with the benchmark.
func startServer(b *testing.B, server *exec.Cmd) string {
	printed, err := server.StdoutPipe()
	must(b, err)
	must(b, server.Start())
	b.Cleanup(func() { server.Wait() })

	address, err := bufio.NewReader(printed).ReadString('\n')
	must(b, err)
	return strings.TrimSpace(address)
}

// replySize requests an address, and returns the length of the reply in bytes.
func replySize(b *testing.B, address string) int {
	request, err := http.NewRequestWithContext(b.Context(), http.MethodGet, address, nil)
	must(b, err)
	response, err := http.DefaultClient.Do(request)
	must(b, err)
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	must(b, err)
	if response.StatusCode != http.StatusOK {
		b.Fatalf("%s: %s: %s", address, response.Status, body)
	}
	return len(body)
}
