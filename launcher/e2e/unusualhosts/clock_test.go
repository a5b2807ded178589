//go:build unix

package unusualhosts_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// skewFile is the file on a host that contains the offset of its clock in seconds. Only the pilot from
// [skewedPilot] reads it. Linux has one wall clock for all namespaces, so the hosts of a testbed cannot
// have their own clocks.
const skewFile = "/run/clock-skew"

// skewSource is an additional file for Go's package time. It reads the file that $CLOCK_SKEW names, or skewFile.
const skewSource = `package time

import "syscall"

var skew = readSkew()

func readSkew() (sec int64) {
	path, ok := syscall.Getenv("CLOCK_SKEW")
	if !ok {
		path = "` + skewFile + `"
	}
	fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return 0
	}
	defer syscall.Close(fd)
	var b [32]byte
	n, _ := syscall.Read(fd, b[:])
	sign := int64(1)
	for _, c := range b[:max(n, 0)] {
		switch {
		case c == '-':
			sign = -1
		case '0' <= c && c <= '9':
			sec = sec*10 + int64(c-'0')
		}
	}
	return sign * sec
}
`

// skewedPilot builds a pilot whose time.Now is wrong by the offset in its host's skewFile.
func skewedPilot(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	library, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	original := filepath.Join(strings.TrimSpace(string(library)), "src", "time")
	source, err := os.ReadFile(filepath.Join(original, "time.go"))
	if err != nil {
		t.Fatal(err)
	}
	const read = "func Now() Time {\n\tsec, nsec, mono := runtimeNow()\n"
	if strings.Count(string(source), read) != 1 {
		t.Fatalf("the source of time.Now has changed in %s, so the test cannot patch it", runtime.Version())
	}
	replace := make(map[string]string)
	for name, text := range map[string]string{
		"time.go": strings.Replace(string(source), read, read+"\tsec += skew\n", 1),
		"skew.go": skewSource,
	} {
		replace[filepath.Join(original, name)] = filepath.Join(dir, name)
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "overlay.json"), overlay, 0o600); err != nil {
		t.Fatal(err)
	}
	pilot := filepath.Join(dir, binary.LocalName)
	args := slices.Concat([]string{"build", "-overlay", filepath.Join(dir, "overlay.json"), "-o", pilot},
		binary.Flags(), []string{"../../../cmd/zorilla-pilot"})
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build a pilot: %v\n%s", err, out)
	}
	return pilot
}

// TestWrongClocks runs a job on hosts whose clocks are ahead or behind, by minutes or by more than the
// validity of certificates. The hosts are a head node with its hub, the compute nodes behind it, and a
// single host. All of them join, serve the input to each other, run for longer than their lease, and
// return their output.
func TestWrongClocks(t *testing.T) {
	long.Require(t)
	c, b := e2e.Cluster(t, e2e.Tulip())
	const lease = 15 * time.Second
	plain := c.Grid().Plain
	pilot := skewedPilot(t)
	wrong := map[*testbed.Host]time.Duration{
		c.Head:     10 * time.Minute,
		c.Nodes[0]: -10 * time.Minute,
		c.Nodes[1]: 5 * 24 * time.Hour,
		c.Nodes[2]: -5 * 24 * time.Hour,
		plain:      -10 * time.Minute,
	}
	for h, by := range wrong {
		if err := h.WriteFile(skewFile, fmt.Appendf(nil, "%d\n", int(by/time.Second)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	x := b.Start(workload.Job{
		App:           b.Script(e2e.Waiting + "cksum <data.bin >sum\n"),
		Workers:       4,
		Inputs:        []workload.Input{{Src: b.File("data.bin", 8<<20)}},
		WorkerOptions: wire.WorkerOptions{Outputs: []string{"sum"}},
	}, fmt.Sprintf("[defaults]\nslots = 1\n[site.%s]\nurl = %q\npilots = 3\nexclusive = true\n[site.plain]\nurl = %q\n",
		c.Spec.Name, e2e.QueueURL(c), b.URL(plain)), func(o *runner.Config) {
		o.Pilot = pilot
		o.Lease = lease
	})
	x.Running(4)
	up := time.Now()
	for h, by := range wrong {
		first := b.Exec(h, "sh", "-c", "grep -h ' role=.* pid=' /tmp/zorilla-*/s-"+x.Name+"/log-* | tail -n 1")
		stamp, _, _ := strings.Cut(strings.TrimPrefix(first, "time="), " ")
		at, err := time.Parse(time.RFC3339, stamp)
		if off := time.Until(at); err != nil || (off-by).Abs() > time.Minute {
			t.Errorf("%s: the log starts with %q, so the clock's offset is %v, want %v", h.Name, first, off, by)
		}
	}
	<-time.After(lease*3/2 - time.Since(up))
	b.OpenGates()
	r := x.End(time.Minute)
	b.CloseGates()
	b.WantFinished(r, 4)
	want, err := exec.Command("sh", "-c", `cksum <"$0"`, filepath.Join(b.Dir, "data.bin")).Output()
	if err != nil {
		t.Fatal(err)
	}
	hosts := make(map[string]bool)
	for rank := range 4 {
		got, err := os.ReadFile(filepath.Join(r.Out, fmt.Sprintf("worker-%d", rank), "sum"))
		if err != nil || string(got) != string(want) {
			t.Errorf("rank %d has a sum %q, want %q: %v", rank, got, want, err)
		}
		_, host, _ := strings.Cut(b.Stdout(r, rank), " on ")
		hosts[strings.Fields(host)[0]] = true
	}
	if len(hosts) != 4 {
		t.Errorf("the workers ran on %v, want 4 hosts", hosts)
	}
	for h := range wrong {
		b.Exec(h, "rm", skewFile)
	}
	c.NoLeftovers(t)
	plain.NoLeftovers(t)
	e2e.WantNoLocalLeftovers(t, r.Run)
}
