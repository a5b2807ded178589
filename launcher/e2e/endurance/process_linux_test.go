package endurance_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// buildWithProbe builds zorilla and zorilla-pilot with testdata/probe.go, and returns their directory.
func buildWithProbe(t *testing.T, probeDir string) string {
	dir := t.TempDir()
	overlay, _ := json.Marshal(map[string]any{"Replace": map[string]string{
		"../../../cmd/zorilla/probe.go":       "testdata/probe.go",
		"../../../cmd/zorilla-pilot/probe.go": "testdata/probe.go",
	}})
	overlayPath := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(overlayPath, overlay, 0o644); err != nil {
		t.Fatal(err)
	}

	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-buildvcs=false", "-overlay", overlayPath,
		"-ldflags", "-s -w -X main.probeDir="+probeDir, "-o", dir, "../../../cmd/zorilla", "../../../cmd/zorilla-pilot")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return dir
}

// resources lists the figures of a sample, and by how much each may grow.
var resources = [...]struct {
	name   string
	margin int
}{
	{"KiB of heap", 1 << 10},
	{"goroutines", 10},
	{"KiB resident", 8 << 10},
	{"descriptors", 8},
	{"KiB on disk", 2 << 10},
}

// sampleScript prints the resources of the process $pid in one line, and then its profiles. It removes the directory
// $probe again, which would count as a leftover on a host.
const sampleScript = `set -e
install -d -m 777 $probe
kill -40 $pid
timeout 60 sh -c "until test -s $probe/$pid; do sleep 0.1; done"
echo $(cat $probe/$pid; grep RssAnon /proc/$pid/status; ls /proc/$pid/fd | wc -l; du -skc --exclude=$probe "$@" 2>/dev/null | tail -n 1)
cat $probe/$pid.*
ls -l /proc/$pid/fd 2>&1 || true
du -ak "$@" 2>&1 || true
rm $probe/*
rmdir --ignore-fail-on-non-empty $probe ${probe%/*}
`

// A process is a launcher, hub or pilot whose resources are measured.
type process struct {
	name  string
	pid   string
	files string                     // the arguments with which du finds its files
	probe string                     // the directory to which its probe writes
	shell func(script string) string // runs a script on its host

	samples [len(resources)][]int
}

// measure adds a sample. It saves the process's profiles and files as an artifact; see go test -artifacts.
func (p *process) measure(t *testing.T) {
	out := p.shell(fmt.Sprintf("pid=%s probe=%s; set -- %s\n%s", p.pid, p.probe, p.files, sampleScript))
	line, _, _ := strings.Cut(out, "\n")
	sample := e2e.Numbers(line)
	if len(sample) != len(resources) {
		t.Fatalf("%s: invalid sample %q", p.name, line)
	}
	for i, n := range sample {
		p.samples[i] = append(p.samples[i], n)
	}

	name := fmt.Sprintf("%s-%04d.txt", strings.ReplaceAll(p.name, " ", "-"), len(p.samples[0]))
	if err := os.WriteFile(filepath.Join(t.ArtifactDir(), name), []byte(out), 0o644); err != nil {
		t.Fatal(err)
	}
}

// wantFlat compares the medians of the second and the last quarter of the samples. The first quarter fills the caches.
func (p *process) wantFlat(t *testing.T) {
	for i, r := range resources {
		samples := p.samples[i]
		if len(samples) < 4 {
			t.Fatalf("%s: only %d samples", p.name, len(samples))
		}

		var medians [4]int
		for q := range medians {
			quarter := slices.Sorted(slices.Values(samples[q*len(samples)/4 : (q+1)*len(samples)/4]))
			medians[q] = quarter[len(quarter)/2]
		}

		t.Logf("%-14s %-12s %6d", p.name, r.name, medians)
		if growth := medians[3] - medians[1]; growth > r.margin {
			t.Errorf("%s grew by %d %s, want at most %d", p.name, growth, r.name, r.margin)
		}
	}
}
