//go:build unix

package batchjob

import (
	"os"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestRefusalsReadsOnlyRegularFiles(t *testing.T) {
	private := t.TempDir() + "/private"
	if err := os.WriteFile(private, []byte(`"secret"`), 0o600); err != nil {
		t.Fatal(err)
	}
	for kind, create := range map[string]func(path string) error{
		"link": func(path string) error { return os.Symlink(private, path) },
		"pipe": func(path string) error { return syscall.Mkfifo(path, 0o600) },
	} {
		j := &Allocation{dir: jobDir(t.TempDir())}
		if err := create(j.dir.file(refusedName)); err != nil {
			t.Fatal(err)
		}
		if got := j.Refusals(); got != nil {
			t.Errorf("%s: got %q, want nothing", kind, got)
		}
	}
}

func FuzzRefusals(f *testing.F) {
	f.Add([]byte("\"sbatch: a\\nb\"\n\"\\x1b\\xff\"\n`c`\n'd'\n"))
	j := &Allocation{dir: jobDir(f.TempDir())}
	f.Fuzz(func(t *testing.T, data []byte) {
		if err := os.WriteFile(j.dir.file(refusedName), data, 0o600); err != nil {
			t.Fatal(err)
		}
		warnings := j.Refusals()
		if len(warnings) > maxRefusals || j.Refusals() != nil {
			t.Errorf("got %q, which is too long or is returned twice", warnings)
		}
		for _, text := range warnings {
			if text != wire.Text(text) {
				t.Errorf("%q is not valid in a message", text)
			}
		}
	})
}
