package packages

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
)

// A setting that forbids downloads stops those of its package manager before any request, and is named.
func TestForbiddenDownloads(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("got a request for %s", r.URL) }))
	defer server.Close()
	files := []artefact{{URL: server.URL + "/a", Hashes: map[string]string{"sha256": fmt.Sprintf("%x", sha256.Sum256(nil))}}}
	wheels := func(w *preparation) error { return w.fetch(files) }
	archives := func(w *preparation) error { return w.fetchConda(files) }
	python := func(w *preparation) error { return w.addInterpreter("3.12", "python") }

	for _, tt := range []struct {
		name, value string // a variable, or a file in the home directory
		download    func(*preparation) error
		want        string
	}{
		{"UV_OFFLINE", "1", wheels, "UV_OFFLINE"},
		{"UV_OFFLINE", "true", python, "UV_OFFLINE"},
		{"UV_PYTHON_DOWNLOADS", "never", python, "UV_PYTHON_DOWNLOADS"},
		{".config/uv/uv.toml", `python-downloads = "never"`, python, "uv.toml"},
		{".config/uv/uv.toml", "offline = true", wheels, "uv.toml"},
		{"CONDA_OFFLINE", "yes", archives, "CONDA_OFFLINE"},
		{".condarc", "offline: True", archives, "offline"},
	} {
		t.Run(filepath.Base(tt.name), func(t *testing.T) {
			home := t.TempDir()
			t.Setenv("HOME", home)
			t.Setenv("USERPROFILE", home)
			for _, name := range []string{"UV_OFFLINE", "UV_PYTHON_DOWNLOADS", "UV_CONFIG_FILE", "UV_NO_CONFIG", "XDG_CONFIG_HOME"} {
				t.Setenv(name, "")
			}
			if tt.name[0] == '.' {
				writeFiles(t, home, map[string]string{tt.name: tt.value})
			} else {
				t.Setenv(tt.name, tt.value)
			}
			cache, err := OpenCache(filepath.Join(home, "cache"))
			if err != nil {
				t.Fatal(err)
			}

			w := &preparation{
				Layer:    &Layer{opts: processOptions(), cache: cache},
				ctx:      t.Context(),
				platform: platform{"manylinux", 2, 28, "x86_64"},
			}
			if err := tt.download(w); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want an error that names %s", err, tt.want)
			}
		})
	}
}
