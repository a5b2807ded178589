package host_test

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// localHost returns this machine with a new scratch directory, and the path of the user's base directory in it.
func localHost(t *testing.T) (h *host.Host, base string) {
	site, err := gat.NewSite(gat.SiteConfig{Name: "here", URLs: []*url.URL{{Scheme: "local"}}, Backends: []gat.Backend{local.Backend{}}})
	must(t, err)
	t.Cleanup(func() { site.Close() })

	scratch := filepath.Join(t.TempDir(), "my scratch")
	return &host.Host{Name: "here", Gat: site, Scratch: scratch}, filepath.Join(scratch, disk.BaseName(os.Getuid()))
}

func writeFiles(t *testing.T, dir string, names ...string) {
	for _, name := range names {
		path := filepath.Join(dir, name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, []byte("0\n"), 0o600))
	}
}

func wantExist(t *testing.T, want bool, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := os.Lstat(filepath.Join(dir, name)); (err == nil) != want {
			t.Errorf("Lstat of %s: %v; want it to exist: %t", name, err, want)
		}
	}
}

func TestCleanAffectsOnlyItsSession(t *testing.T) {
	t.Parallel()
	h, base := localHost(t)
	own := strings.Fields("s-abcdefgh/worker/file s-abcdefgh.RENAMED/lock")
	others := strings.Fields("s-bbbbbbbb/worker/file s-abcdefghi/file results-abcdefgh/file pilot-cached ../data/s-abcdefgh/file ../../my/file")
	writeFiles(t, base, own...)
	writeFiles(t, base, others...)
	must(t, os.Symlink("../../data", filepath.Join(base, "s-abcdefgh/link")))
	must(t, os.Symlink("data", base+".12345678")) // has the name of a second base directory

	// A worker of another session has reused the process ID of one of this session's agents.
	worker := exec.CommandContext(t.Context(), "sleep", "600")
	worker.Dir = filepath.Join(base, "s-bbbbbbbb/worker")
	worker.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	must(t, worker.Start())
	writeFiles(t, base, fmt.Sprint("s-abcdefgh/agent-x-", worker.Process.Pid))

	left, err := h.Clean(t.Context(), "abcdefgh", nil, host.CleanOptions{})
	if err != nil || len(left.Left) > 0 {
		t.Errorf("Clean = %q, %v", left, err)
	}
	wantExist(t, false, base, own...)
	wantExist(t, true, base, others...)

	worker.Process.Signal(syscall.SIGUSR1)
	worker.Wait()
	if got := worker.ProcessState.Sys().(syscall.WaitStatus).Signal(); got != syscall.SIGUSR1 {
		t.Errorf("the other session's worker got the signal %q", got)
	}
}

func TestCleanPreservesFilesIfSessionIsUnknown(t *testing.T) {
	t.Parallel()
	h, base := localHost(t)
	others := []string{"s-bbbbbbbb/file", ".probe.bbbbbbbb.1"}
	writeFiles(t, base, others...)

	_, err := h.Clean(t.Context(), "abcdefgh", nil, host.CleanOptions{})
	must(t, err)

	for _, id := range []wire.SessionID{"", "*", "bbbbbbbb/file"} {
		if _, err := h.Clean(t.Context(), id, []string{base}, host.CleanOptions{}); err == nil {
			t.Errorf("Clean accepted the session %q", id)
		}
	}
	wantExist(t, true, base, others...)
}

// The cleanup refuses a directory with undelivered results, unless it is told to discard them.
func TestCleanKeepsUndeliveredResults(t *testing.T) {
	t.Parallel()
	h, base := localHost(t)
	const record = "s-abcdefgh/kept-1/bundle-1"
	writeFiles(t, base, record)
	dir := host.SessionDir(base, "abcdefgh")

	for _, discard := range []bool{false, true} {
		cleaned, err := h.Clean(t.Context(), "abcdefgh", []string{base}, host.CleanOptions{Discard: discard})
		if err != nil || len(cleaned.Left) > 0 || slices.Contains(cleaned.Kept, dir.Path()) == discard {
			t.Errorf("Clean with Discard %v = %+v, %v", discard, cleaned, err)
		}
		wantExist(t, !discard, base, record)

		if exists, attachable, err := h.Results(t.Context(), dir); err != nil || exists == discard || attachable == discard {
			t.Errorf("Results after Discard %v = %v, %v, %v", discard, exists, attachable, err)
		}
	}
}
