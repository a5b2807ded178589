package hosts_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// badScratch returns a sites file with the site "bad", whose scratch directory is dir.
func badScratch(b *e2e.Bench, h *testbed.Host, dir string) string {
	return e2e.BadURL(b.URL(h)) + fmt.Sprintf("scratch = %q\n", dir)
}

// defaultScratchDirs are the candidates for the scratch directory if the sites file names none. The home
// directory is not among them.
var defaultScratchDirs = []string{"/tmp", "/var/tmp", "/dev/shm"}

const alice = "zorilla-$(id -u alice)" // the user's directory below the scratch directory

func TestScratchUnusable(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	causes := make(map[string]string) // by error message; different causes must have different messages
	for _, c := range []struct {
		name   string
		size   int64 // size of the file system at /bad; 0 means that the directory does not exist
		noexec bool
		make   string // script that root runs on the host first
		cause  string
	}{
		{"missing", 0, false, "", "missing"},
		{"full", 16 << 20, false, "dd if=/dev/zero of=/bad/fill bs=1M 2>/dev/null; true", "full"},
		{"too small", 16 << 20, false, "", "small"},
		{"no programs", 64 << 20, true, "", "noexec"},
		{"read only", 64 << 20, false, "chmod 755 /bad", "read-only"},
		{"mounted read-only", 64 << 20, false, "mount -o remount,ro /bad", "read-only"},
		{"open to all", 64 << 20, false, "chmod 777 /bad", "insecure"},
		{"open to a group", 64 << 20, false, "chmod 770 /bad; chown alice:bob /bad", "insecure"},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := e2e.NewBench(t, farm)
			if c.size > 0 {
				farm.Plain.Scratch(t, "/bad", c.size, c.noexec)
			}
			if c.make != "" {
				e2e.OnHost(t, farm.Plain, c.make)
			}
			before := e2e.OnHost(t, farm.Plain, "ls -lanR --time-style=+ /bad /home/alice 2>/dev/null; true")
			bad := e2e.BadSite{Site: badScratch(b, farm.Plain, "/bad"), Mentions: []string{"/bad", "scratch"}}
			message := b.WantFailure(bad).Error()
			if other, ok := causes[message]; ok && other != c.cause {
				t.Errorf("the causes %q and %q have the same error: %s", other, c.cause, message)
			}
			causes[message] = c.cause
			farm.NoLeftovers(t)
			succeedsWithLocalSite(b, bad)
			if after := e2e.OnHost(t, farm.Plain, "ls -lanR --time-style=+ /bad /home/alice 2>/dev/null; true"); after != before {
				t.Errorf("the host changed from\n%s\nto\n%s", before, after)
			}
		})
	}
}

// TestScratchFallsBack checks that the run uses the first usable default directory.
func TestScratchFallsBack(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		make func(t *testing.T, h *testbed.Host)
		want string
	}{
		{"the first is noexec", func(t *testing.T, h *testbed.Host) { h.Scratch(t, "/tmp", 64<<20, true) }, "/var/tmp"},
		{"the first two are full", func(t *testing.T, h *testbed.Host) {
			h.Scratch(t, "/tmp", 1<<20, false)
			h.Scratch(t, "/var/tmp", 1<<20, false)
		}, "/dev/shm"},
		{"the first is world-writable", func(t *testing.T, h *testbed.Host) {
			h.Scratch(t, "/tmp", 64<<20, false)
			e2e.OnHost(t, h, "chmod 777 /tmp")
		}, "/var/tmp"},
		{"user directory owned by another user", func(t *testing.T, h *testbed.Host) {
			h.Scratch(t, "/tmp", 64<<20, false)
			e2e.OnHost(t, h, "install -d -m 700 -o bob /tmp/"+alice)
		}, "/tmp"},
		{"user directory is a link", func(t *testing.T, h *testbed.Host) {
			h.Scratch(t, "/tmp", 64<<20, false)
			e2e.OnHost(t, h, "ln -s /home/alice /tmp/"+alice+" && chown -h bob /tmp/"+alice)
		}, "/tmp"},
		{"user directory is world-writable", func(t *testing.T, h *testbed.Host) {
			h.Scratch(t, "/tmp", 64<<20, false)
			e2e.OnHost(t, h, "install -d -m 777 -o alice /tmp/"+alice)
		}, "/tmp"},
		{"user directory is a file", func(t *testing.T, h *testbed.Host) {
			h.Scratch(t, "/tmp", 64<<20, false)
			e2e.OnHost(t, h, "touch /tmp/"+alice+" && chown alice /tmp/*")
		}, "/tmp"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			farm := testbed.SSH(t)
			b := e2e.NewBench(t, farm)
			c.make(t, farm.Plain)
			before := e2e.OnHost(t, farm.Plain, "ls -lanR --time-style=+ /tmp /home/alice")
			r, _ := b.Run(workload.Job{App: b.Script("pwd\n"), Workers: 1}, e2e.BadURL(b.URL(farm.Plain)), nil)
			e2e.WantOK(t, r)
			if got := b.Stdout(r, 0); !strings.HasPrefix(got, c.want+"/zorilla-") {
				t.Errorf("the worker ran in %q, want a directory in %s", got, c.want)
			}
			if after := e2e.OnHost(t, farm.Plain, "ls -lanR --time-style=+ /tmp /home/alice"); after != before {
				t.Errorf("the host changed from\n%s\nto\n%s", before, after)
			}
		})
	}
}

// TestNoUsableScratch makes all default directories unusable. The error names each of them.
func TestNoUsableScratch(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	for _, dir := range defaultScratchDirs {
		farm.Plain.Scratch(t, dir, 1<<20, dir == "/dev/shm")
	}
	before := e2e.OnHost(t, farm.Plain, "ls -lanR --time-style=+ /tmp /home/alice")
	b.WantFailure(e2e.BadSite{Site: e2e.BadURL(b.URL(farm.Plain)),
		Mentions: []string{"/tmp/zorilla-", "/var/tmp/zorilla-", "/dev/shm/zorilla-", "KiB", "noexec", "scratch"}})
	if after := e2e.OnHost(t, farm.Plain, "ls -lanR --time-style=+ /tmp /home/alice"); after != before {
		t.Errorf("the host changed from\n%s\nto\n%s", before, after)
	}
}

// TestScratchFills fills the scratch directory after it has passed the probe.
func TestScratchFills(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	for _, run := range []func(*e2e.Bench, e2e.BadSite){func(b *e2e.Bench, c e2e.BadSite) { b.WantFailure(c) }, succeedsWithLocalSite} {
		farm.Plain.Scratch(t, "/fills", 48<<20, false)
		run(b, e2e.BadSite{Site: badScratch(b, farm.Plain, "/fills"),
			Mentions: []string{"/fills/zorilla-", "No space left", "scratch"},
			Change: func(o *runner.Config) {
				e2e.AddListener(o, func(e record.Event) {
					if c, ok := e.Data.(record.SiteChanged); ok && c.Site == "bad" && c.State == record.SiteUploading {
						e2e.OnHost(t, farm.Plain, "dd if=/dev/zero of=/fills/fill bs=1M 2>/dev/null; true")
					}
				})
			}})
		if got := e2e.OnHost(t, farm.Plain, "ls -A /fills; rm -f /fills/fill"); got != "fill\n" {
			t.Errorf("the scratch directory contains %q, want only the test's own file", got)
		}
	}
	farm.NoLeftovers(t)
}

// TestScratchFilledByInputs sends inputs that do not fit in the scratch directory.
func TestScratchFilledByInputs(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	farm.Plain.Scratch(t, "/small", 48<<20, false)
	b := e2e.NewBench(t, farm)
	input := filepath.Join(b.Dir, "big.dat")
	if err := os.WriteFile(input, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(input, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.CopyN(f, rand.NewChaCha8([32]byte{1}), 64<<20); err != nil {
		t.Fatal(err)
	}
	f.Close()
	job := workload.Job{App: b.Script("uname -n\n"), Workers: 1, Inputs: []workload.Input{{Src: input}}}
	r, _ := runAndCheckClean(b, job, badScratch(b, farm.Plain, "/small"), nil)
	if r.Outcome != record.OutcomeSites || r.Exit != record.ExitSites {
		t.Errorf("outcome %q, exit %d; want sites, 3", r.Outcome, r.Exit)
	}
	e2e.WantError(t, r.Err, "plain", syscall.ENOSPC.Error())

	// One of two workers is lost at that site, and restarts at the other site.
	job.Workers = 2
	r, events := runAndCheckClean(b, job, badScratch(b, farm.Plain, "/small")+e2e.LocalSite, nil)
	e2e.WantOK(t, r)
	if text := e2e.SiteError(events, "bad"); !strings.Contains(text, syscall.ENOSPC.Error()) {
		t.Errorf("the site's events report %q, want ENOSPC", text)
	}
}

// TestScratchFilledByWorker runs a program that fills the disk. The program gets the error, and the run
// does not fail. The program's output and files are still downloaded.
func TestScratchFilledByWorker(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	farm.Plain.Scratch(t, "/small", 48<<20, false)
	b := e2e.NewBench(t, farm)
	r, _ := runAndCheckClean(b, workload.Job{
		App:           b.Script("echo kept >kept.txt\ndd if=/dev/zero of=fill bs=1M 2>&1 | grep -c 'No space'\nseq 100000\n"),
		Workers:       1,
		WorkerOptions: wire.WorkerOptions{Outputs: []string{"*.txt"}},
	}, badScratch(b, farm.Plain, "/small"), nil)
	e2e.WantOK(t, r)
	var want strings.Builder
	want.WriteString("1\n")
	for i := range 100000 {
		fmt.Fprintln(&want, i+1)
	}
	if got := b.Stdout(r, 0); got != want.String() {
		t.Errorf("printed %d bytes that begin with %.20q, want %d", len(got), got, want.Len())
	}
	if got, err := os.ReadFile(filepath.Join(r.Out, "worker-0", "kept.txt")); string(got) != "kept\n" {
		t.Errorf("kept.txt contains %q, error %v", got, err)
	}
}
