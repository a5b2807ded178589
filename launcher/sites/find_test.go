package sites_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// newUserFile gives the test an empty configuration directory, and returns the path of the user's sites file.
func newUserFile(t *testing.T) string {
	config := t.TempDir()
	for _, name := range []string{"XDG_CONFIG_HOME", "HOME", "AppData"} {
		t.Setenv(name, config)
	}
	own, err := sites.UserFile()
	if err != nil {
		t.Fatal(err)
	}
	return own
}

func createEmpty(t *testing.T, path string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestFind(t *testing.T) {
	own := newUserFile(t)
	project := t.TempDir()
	inProject := filepath.Join(project, "sites.toml")
	createEmpty(t, inProject)

	if got := sites.Find(project, ""); got != "" {
		t.Errorf("found %q, although the user has no file", got)
	}
	createEmpty(t, own)
	if got := sites.Find(project, ""); got != own {
		t.Errorf("found %q, want the user's file %q", got, own)
	}
	if got := sites.Find(project, "sites.toml"); got != inProject {
		t.Errorf("found %q, want the named file %q", got, inProject)
	}
	if got := sites.Find("", "missing.toml"); got != "missing.toml" {
		t.Errorf("found %q, want the named file although it is missing", got)
	}
}

func TestCheckDefault(t *testing.T) {
	own := newUserFile(t)
	project := t.TempDir()
	createEmpty(t, own)
	createEmpty(t, filepath.Join(project, "sites.toml"))

	for _, tt := range []struct {
		name, dir, flag string
		refused         bool
	}{
		{name: "project with a file", dir: project, refused: true},
		{name: "project without a file", dir: t.TempDir()},
		{name: "the file is named", dir: project, flag: "sites.toml"},
		{name: "another file is named", dir: project, flag: own},
		{name: "configuration directory", dir: filepath.Dir(own)},
	} {
		err := sites.CheckDefault(tt.dir, tt.flag)
		if (err != nil) != tt.refused {
			t.Errorf("%s: got the error %v, want a refusal: %v", tt.name, err, tt.refused)
		}
		if err != nil && !strings.Contains(err.Error(), "--sites") {
			t.Errorf("%s: the error does not name the flag: %v", tt.name, err)
		}
	}
}
