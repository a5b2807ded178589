package isolation_test

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
)

// BenchmarkStart compares the time for one task that does nothing, in a sandbox and in an image, with the start of
// bubblewrap and of Apptainer. All run as an ordinary user, one after another, in several rounds:
//
//	ZORILLA_TESTBED=install go test ./launcher/e2e/isolation -run '^$' -bench Start -benchtime 1x
func BenchmarkStart(b *testing.B) {
	testbed.Require(b, "mmdebstrap", "bubblewrap")
	apptainer := testbed.Conda(b, "apptainer", "apptainer")
	bench := e2e.NewBenchIn(b, testbed.OddHosts(b, testbed.Oddity{Name: "host", Setup: testbed.EnlargeScratch}).Net)
	host, bin, archive := bench.Net.Host("host"), e2e.BuildPrograms(b), debianArchive(b)
	unpacked := unpackWithApptainer(b, host, apptainer, archive)
	sites := filepath.Join(bench.Dir, "sites.toml")
	if err := os.WriteFile(sites, []byte(siteAt(bench, "host", 1)+"use = \"all\"\n"), 0o600); err != nil {
		b.Fatal(err)
	}

	// Each task prints the time, so the difference between the first and the last excludes the start of the run.
	const clock = "date +%s%N"
	perTask := func(n int, first, last string) float64 {
		from, err1 := strconv.ParseInt(strings.TrimSpace(first), 10, 64)
		to, err2 := strconv.ParseInt(strings.TrimSpace(last), 10, 64)
		if err := cmp.Or(err1, err2); err != nil {
			b.Fatal(err)
		}
		return time.Duration(to-from).Seconds() * 1e3 / float64(n-1)
	}
	zorilla := func(flags ...string) float64 {
		const n = 400
		out := filepath.Join(b.TempDir(), "out")
		argv := slices.Concat([]string{bin + "/zorilla", "run", "-q", "--sites", sites, "--out", out, "--dir", "none", "--array", "1-" + strconv.Itoa(n)}, flags, strings.Fields(clock))
		cmd := bench.Net.Command(b.Context(), argv...)
		cmd.Env = append(os.Environ(), "HOME="+bench.Home, "XDG_STATE_HOME="+bench.Dir, "XDG_CACHE_HOME="+bench.Dir, "ZORILLA_PILOT="+bin+"/zorilla-pilot")
		output, err := cmd.Output()
		if err != nil {
			b.Fatalf("%v: %v", argv, err)
		}
		times := slices.Sorted(strings.Lines(string(output)))
		return perTask(len(times), times[0], times[len(times)-1])
	}
	loop := func(n int, starter string) float64 {
		script := `PATH=$2/bin:$PATH; for i in $(seq "$1"); do ` + starter + " " + clock + "; done"
		times := slices.Collect(strings.Lines(e2e.OnHostAs(b, host, host.User, script+" 2>/dev/null", strconv.Itoa(n), apptainer)))
		if len(times) != n {
			b.Fatalf("%s printed %d lines, want %d", starter, len(times), n)
		}
		return perTask(n, times[0], times[n-1])
	}
	const bubblewrap = "bwrap --unshare-all --die-with-parent --ro-bind /usr /usr --ro-bind /etc /etc --ro-bind /opt /opt --ro-bind /sys /sys " +
		"--symlink usr/bin /bin --symlink usr/lib /lib --symlink usr/lib64 /lib64 --proc /proc --dev /dev --tmpfs /tmp --bind $HOME $HOME"
	ms := make(map[string][]float64)
	for range 5 {
		ms["plain"] = append(ms["plain"], zorilla())
		ms["sandbox"] = append(ms["sandbox"], zorilla("--sandbox"))
		ms["bwrap"] = append(ms["bwrap"], loop(400, bubblewrap))
		ms["image"] = append(ms["image"], zorilla("--image", archive))
		ms["apptainer"] = append(ms["apptainer"], loop(10, "apptainer exec "+unpacked))
	}
	median := func(name string) float64 { return slices.Sorted(slices.Values(ms[name]))[len(ms[name])/2] }
	for name := range ms {
		b.ReportMetric(median(name), name+"-ms")
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median("sandbox")/median("bwrap"), "sandbox/bwrap")
	b.ReportMetric(median("apptainer")/median("image"), "apptainer/image")
	if sandbox, image := median("sandbox")/median("bwrap"), median("apptainer")/median("image"); sandbox > 1.2 || image < 5 {
		b.Errorf("sandbox/bwrap is %.2f, want at most 1.2; apptainer/image is %.1f, want at least 5", sandbox, image)
		for name := range ms {
			b.Logf("%s: %.1f ms", name, median(name))
		}
	}
}

// unpackWithApptainer unpacks an image with Apptainer on a host, and returns its directory. Apptainer starts a directory faster
// than a SIF file, which it must mount or unpack first.
func unpackWithApptainer(b *testing.B, h *testbed.Host, apptainer, archive string) string {
	data, err := os.ReadFile(archive)
	if err == nil {
		err = h.WriteFile("/tmp/image.tar", data, 0o644)
	}
	if err != nil {
		b.Fatal(err)
	}
	e2e.OnHostAs(b, h, h.User, `PATH=$1/bin:$PATH; apptainer build --sandbox /tmp/image docker-archive:/tmp/image.tar`, apptainer)
	return "/tmp/image"
}
