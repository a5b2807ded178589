package ssh_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/internal/sshconfig"
	"github.com/zorilla-grid/zorilla/gat/x/textfile/textfiletest"
)

func TestAlteredConfiguration(t *testing.T) {
	home := t.TempDir()
	if err := os.Mkdir(filepath.Join(home, ".ssh"), 0o700); err != nil {
		t.Fatal(err)
	}

	for seed := range textfiletest.Seeds {
		data := textfiletest.Alter(seed, "Host lab\n# é\n\tHostName lab.example.org \n  User me\n", "\n", "\r\n")
		if err := os.WriteFile(filepath.Join(home, ".ssh", "config"), data, 0o600); err != nil {
			t.Fatal(err)
		}
		h, err := sshconfig.Resolver{Program: "none"}.Resolve(t.Context(), home, "lab", "", "")
		if err != nil || h.HostName != "lab.example.org" || h.User != "me" {
			t.Errorf("%q: got %+v and %v", data, h, err)
		}
	}
}
