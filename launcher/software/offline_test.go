package software

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
)

// A setting that forbids downloads stops those of its package manager before any request, and is named.
func TestForbiddenDownloads(t *testing.T) {
	needUV(t)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("got a request for %s", r.URL) }))
	defer server.Close()
	sum := localfs.Sum(nil)
	project := map[string]string{
		"pylock.toml":     strings.Replace(lockOf("a", server.URL+"/a-1.0-py3-none-any.whl", sum), "path", "url", 1),
		"list.txt":        "@EXPLICIT\n" + server.URL + "/noarch/a-1-0.conda\n",
		"env/pyvenv.cfg":  "version = 3.12\n",
		".python-version": "3.12\n",
	}
	wheels := func(o *Options) { o.Choice = "pylock.toml" }
	archives := func(o *Options) { o.Choice = "list.txt" }
	python := func(o *Options) { o.Prefix = filepath.Join(o.Dir, "env") }

	for _, tt := range []struct {
		name, value string // a variable, or a file in the home directory
		choose      func(*Options)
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
				t.Setenv(name, "") // restores the variable after the test
				os.Unsetenv(name)
			}
			if tt.name[0] == '.' {
				writeFiles(t, home, map[string]string{tt.name: tt.value})
			} else {
				t.Setenv(tt.name, tt.value)
			}

			dir := t.TempDir()
			writeFiles(t, dir, project)
			_, err := find(t, dir, "python3", tt.choose).Prepare(t.Context(), LocalPlatform(), []string{"Python 3.12"}, func(string) {})
			if err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want an error that names %s", err, tt.want)
			}
		})
	}
}
