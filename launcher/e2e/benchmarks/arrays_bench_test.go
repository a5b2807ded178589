package benchmarks_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// BenchmarkArrayLink measures how much of a link of 1 Gbit/s the Python pool fills with arrays, in each
// direction. The target is 90 %. The headers of the packets take 4.4 %.
func BenchmarkArrayLink(b *testing.B) {
	const rate = "1000000000" // bits per second
	total := "2000000000"     // bytes
	if testing.Short() {
		total = "300000000"
	}
	testbed.Require(b, "python3-cloudpickle", "python3-numpy")
	p := buildPrograms(b)
	farm := testbed.SSH(b)
	h := e2e.NewBench(b, farm)
	limit := fmt.Sprintf(`ip -o -4 address show scope global | while read -r _ device _; do
		tc qdisc replace dev "$device" root tbf latency 50ms burst 1m rate %s || exit
	done`, rate)
	e2e.OnHostAs(b, farm.Bastion, "root", limit)
	if out, err := farm.Command(b.Context(), "sh", "-c", limit).CombinedOutput(); err != nil {
		b.Fatalf("limit the client's rate: %v: %s", err, out)
	}
	sites := filepath.Join(b.TempDir(), "sites.toml")
	if err := os.WriteFile(sites, fmt.Appendf(nil, "[site.bastion]\nurl = %q\nslots = 2\nuse = \"all\"\n", h.URL(farm.Bastion)), 0o600); err != nil {
		b.Fatal(err)
	}
	source, _ := filepath.Abs("../../python")
	script, _ := filepath.Abs("testdata/arrays.py")
	for b.Loop() {
		cmd := p.command(h, "/usr/bin/python3", "-B", script, sites, rate, total)
		cmd.Env = append(cmd.Env, "PYTHONPATH="+source, "PATH="+p.dir+":"+os.Getenv("PATH"))
		cmd.Dir = b.TempDir()
		cmd.Stderr = os.Stderr
		reportSeconds(b, cmd)
		b.ReportMetric(0, "ns/op")
	}
}
