package runner

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A job gets its explainer before its project is scanned.
func TestExplainerSearchesScannedSources(t *testing.T) {
	dir := t.TempDir()
	cache := t.TempDir()
	t.Setenv("HF_HUB_CACHE", cache)
	if err := os.Mkdir(filepath.Join(cache, "models--google--bert"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "train.py"), []byte(`load("bert")`), 0o600); err != nil {
		t.Fatal(err)
	}
	p, err := project.New(project.Options{WorkDir: dir, ReadsDir: true})
	if err != nil {
		t.Fatal(err)
	}

	explainer := newExplainer(&workload.Job{Project: p})
	if err := p.Scan(); err != nil {
		t.Fatal(err)
	}

	got := explainer.Explain(wire.Exit{Reason: wire.ExitProgram, Code: 1}, []byte("LocalEntryNotFoundError"))
	if !strings.Contains(got, "models--google--bert") {
		t.Errorf("got %q, want a hint that sends only the model of train.py", got)
	}
}
