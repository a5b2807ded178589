package packages_test

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/packages"
)

func TestDownload(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/circle":
			http.Redirect(w, r, "/circle", http.StatusFound)
		case "/missing":
			http.NotFound(w, r)
		default:
			fmt.Fprint(w, r.URL.Path)
		}
	}))
	defer server.Close()
	dir, sum := filepath.Join(t.TempDir(), "cache"), fmt.Sprintf("%x", sha256.Sum256([]byte("/data")))
	for path, want := range map[string]string{"/circle": "10 redirects", "/missing": "404", "/other": "its hash is"} {
		if _, err := packages.Download(t.Context(), dir, server.URL+path, sum, func() {}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
	fetches := 0
	for range 2 {
		file, err := packages.Download(t.Context(), dir, server.URL+"/data", sum, func() { fetches++ })
		if data, _ := os.ReadFile(file); err != nil || string(data) != "/data" || fetches != 1 {
			t.Errorf("%q after %d fetches, %v", data, fetches, err)
		}
	}
}
