package sites

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
)

func appendEntry(t *testing.T, path, name, address string, settings ...string) error {
	t.Helper()
	entry, err := NewEntry(path, name, address)
	if err != nil {
		return err
	}
	entry.Settings = settings
	entry.Comments = []string{"Slurm\nsetup = \"evil\"\r[site.evil]\x00\x7f\xff\u2028"}
	_, err = entry.Append(t.Context(), kindRules)
	return err
}

func TestAppendQuotesEverything(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "new", "sites.toml")
	const account, native = `a"]\#'`, "--comment=\u00a0\"x\""
	if err := appendEntry(t, path, "", "slurm+ssh://me@das.example.org", "account="+account, "native="+native, "max_core_hours=2"); err != nil {
		t.Fatal(err)
	}
	f, err := Read(path, kindRules)
	if err != nil {
		t.Fatal(err)
	}
	das := f.List[0]
	if len(f.List) != 1 || das.Name != "das" || das.Account != account || !slices.Equal(das.Native, []string{native}) || das.MaxCoreHours != 2 || das.Setup != nil {
		t.Errorf("got %d sites, the first is %+v", len(f.List), das)
	}
	wantMode(t, path, 0o600)
}

func TestAppendPreservesFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	target := filepath.Join(dir, "target")
	link := filepath.Join(dir, "link")
	const old = "# mine\n[defaults]\nlease = '1h' # no newline"
	if err := errors.Join(os.WriteFile(target, []byte(old), 0o600), os.Chmod(target, 0o664)); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(target, link); err != nil {
		t.Skip(err)
	}
	if err := appendEntry(t, link, "lab", "ssh://lab"); err != nil {
		t.Fatal(err)
	}
	if err := appendEntry(t, link, "lab", "ssh://other"); !errors.Is(err, ErrExists) {
		t.Errorf("the same name again: %v", err)
	}
	if err := appendEntry(t, link, "other", "ssh://other", "queue=long"); !errors.Is(err, ErrNotApplicable) {
		t.Errorf("a queue without a scheduler: %v", err)
	}
	data, err := os.ReadFile(target)
	if err != nil || !strings.HasPrefix(string(data), old+"\n\n[site.lab]\n") || strings.Contains(string(data), "ssh://other") {
		t.Errorf("got %v and\n%s", err, data)
	}
	wantMode(t, target, 0o664)
}

func TestAppendConcurrently(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "sites.toml")
	var wg sync.WaitGroup
	for i := range 3 {
		wg.Go(func() {
			if err := appendEntry(t, path, fmt.Sprint("s", i), "local:"); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	f, err := Read(path, kindRules)
	if err != nil || len(f.List) != 3 {
		t.Errorf("got %+v, %v; want 3 sites", f, err)
	}
}

func wantMode(t *testing.T, path string, want fs.FileMode) {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if got := info.Mode().Perm(); got != want && runtime.GOOS != "windows" {
		t.Errorf("%s has mode %v, want %v", path, got, want)
	}
}
