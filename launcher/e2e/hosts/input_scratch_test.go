package hosts_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// badScratch is a site whose pilots would live in a directory.
func badScratch(b *e2e.Bench, h *testbed.Host, dir string) string {
	return e2e.BadURL(b.URL(h)) + fmt.Sprintf("scratch = %q\n", dir)
}

// usualPlaces are where scratch is looked for when the sites file names none. The home
// directory is not among them.
var usualPlaces = []string{"/tmp", "/var/tmp", "/dev/shm"}

const alice = "zorilla-$(id -u alice)" // the directory of hers in scratch

func TestScratchUnusable(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	for _, c := range []struct {
		name   string
		size   int64 // of the file system at /bad; 0 means that there is none
		noexec bool
		make   string // run there as root
		says   []string
	}{
		{"missing", 0, false, "", []string{"/bad: no such directory", `scratch = "/path"`}},
		{"full", 16 << 20, false, "dd if=/dev/zero of=/bad/fill bs=1M 2>/dev/null; true", []string{"disk full", `scratch = "/path"`}},
		{"too small", 16 << 20, false, "", []string{"KiB free", `scratch = "/path"`}},
		{"no programs", 64 << 20, true, "", []string{"noexec", `scratch = "/path"`}},
		{"read only", 64 << 20, false, "chmod 755 /bad", []string{"/bad: not writable"}},
		{"mounted read-only", 64 << 20, false, "mount -o remount,ro /bad", []string{"/bad: not writable"}},
		{"open to all", 64 << 20, false, "chmod 777 /bad", []string{"/bad: others may rename what is in it", `scratch = "/path"`}},
		{"open to a group", 64 << 20, false, "chmod 770 /bad; chown alice:bob /bad", []string{"/bad: others may rename what is in it"}},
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
			failsAlone(b, e2e.Bad{Site: badScratch(b, farm.Plain, "/bad"), Says: c.says})
			othersSuffice(b, e2e.Bad{Site: badScratch(b, farm.Plain, "/bad"), Says: c.says})
			if after := e2e.OnHost(t, farm.Plain, "ls -lanR --time-style=+ /bad /home/alice 2>/dev/null; true"); after != before {
				t.Errorf("the host changed from\n%s\nto\n%s", before, after)
			}
		})
	}
}

// TestScratchNext finds the first of the usual places that will do.
func TestScratchNext(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		make func(t *testing.T, h *testbed.Host)
		want string
	}{
		{"no programs in the first", func(t *testing.T, h *testbed.Host) { h.Scratch(t, "/tmp", 64<<20, true) }, "/var/tmp"},
		{"the first two full", func(t *testing.T, h *testbed.Host) {
			h.Scratch(t, "/tmp", 1<<20, false)
			h.Scratch(t, "/var/tmp", 1<<20, false)
		}, "/dev/shm"},
		{"the first open to all", func(t *testing.T, h *testbed.Host) {
			h.Scratch(t, "/tmp", 64<<20, false)
			e2e.OnHost(t, h, "chmod 777 /tmp")
		}, "/var/tmp"},
		{"made by another user", func(t *testing.T, h *testbed.Host) {
			h.Scratch(t, "/tmp", 64<<20, false)
			e2e.OnHost(t, h, "install -d -m 700 -o bob /tmp/"+alice)
		}, "/tmp"},
		{"a link to her home", func(t *testing.T, h *testbed.Host) {
			h.Scratch(t, "/tmp", 64<<20, false)
			e2e.OnHost(t, h, "ln -s /home/alice /tmp/"+alice+" && chown -h bob /tmp/"+alice)
		}, "/tmp"},
		{"open to others", func(t *testing.T, h *testbed.Host) {
			h.Scratch(t, "/tmp", 64<<20, false)
			e2e.OnHost(t, h, "install -d -m 777 -o alice /tmp/"+alice)
		}, "/tmp"},
		{"a file", func(t *testing.T, h *testbed.Host) {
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
				t.Errorf("ran in %q, want a directory in %s", got, c.want)
			}
			if after := e2e.OnHost(t, farm.Plain, "ls -lanR --time-style=+ /tmp /home/alice"); after != before {
				t.Errorf("the host changed from\n%s\nto\n%s", before, after)
			}
		})
	}
}

// TestScratchNowhere has no place at all, and the error tells of all.
func TestScratchNowhere(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	for _, dir := range usualPlaces {
		farm.Plain.Scratch(t, dir, 1<<20, dir == "/dev/shm")
	}
	before := e2e.OnHost(t, farm.Plain, "ls -lanR --time-style=+ /tmp /home/alice")
	b.Fails(e2e.Bad{Site: e2e.BadURL(b.URL(farm.Plain)),
		Says: []string{"/tmp/zorilla-", "/var/tmp/zorilla-", "/dev/shm/zorilla-", "KiB free", "noexec", `scratch = "/path"`}})
	if after := e2e.OnHost(t, farm.Plain, "ls -lanR --time-style=+ /tmp /home/alice"); after != before {
		t.Errorf("the host changed from\n%s\nto\n%s", before, after)
	}
}

// TestScratchFills has scratch fill up after it was found good.
func TestScratchFills(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	b := e2e.NewBench(t, farm)
	for _, run := range []func(*e2e.Bench, e2e.Bad){(*e2e.Bench).Fails, othersSuffice} {
		farm.Plain.Scratch(t, "/fills", 48<<20, false)
		run(b, e2e.Bad{Site: badScratch(b, farm.Plain, "/fills"),
			Says: []string{"upload the pilot: cannot write to /fills/zorilla-", "No space left", `scratch = "/path"`},
			Change: func(o *runner.Config) {
				e2e.Also(o, func(e record.Event) {
					if c, ok := e.Data.(record.SiteChanged); ok && c.Site == "bad" && c.State == record.SiteUploading {
						e2e.OnHost(t, farm.Plain, "dd if=/dev/zero of=/fills/fill bs=1M 2>/dev/null; true")
					}
				})
			}})
		if got := e2e.OnHost(t, farm.Plain, "ls -A /fills; rm -f /fills/fill"); got != "fill\n" {
			t.Errorf("the run left %q", got)
		}
	}
	farm.NoLeftovers(t)
}

// TestScratchFilledByInputs has no room for the job's own files.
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
	r, _ := attempt(b, job, badScratch(b, farm.Plain, "/small"), nil)
	if r.Outcome != record.OutcomeSites || r.Exit != record.ExitSites {
		t.Errorf("outcome %q, exit %d; want sites, 3", r.Outcome, r.Exit)
	}
	e2e.WantError(t, r.Err, "plain", "no space left on device")

	// One of two workers is lost there, and starts again where the other ran.
	job.Workers = 2
	r, events := attempt(b, job, badScratch(b, farm.Plain, "/small")+e2e.Here, nil)
	e2e.WantOK(t, r)
	if text := e2e.SiteError(events, "bad"); !strings.Contains(text, "no space left on device") {
		t.Errorf("the site's events say %q; want the reason", text)
	}
}

// TestScratchFilledByWorker has a program fill the disk. That is its own affair:
// it sees the error, and what it prints and leaves still comes home.
func TestScratchFilledByWorker(t *testing.T) {
	t.Parallel()
	farm := testbed.SSH(t)
	farm.Plain.Scratch(t, "/small", 48<<20, false)
	b := e2e.NewBench(t, farm)
	r, _ := attempt(b, workload.Job{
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
		t.Errorf("kept.txt holds %q, %v", got, err)
	}
}
