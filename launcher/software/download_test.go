package software_test

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/software"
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
	dir := filepath.Join(t.TempDir(), "cache")
	sum := fmt.Sprintf("%x", sha256.Sum256([]byte("/data")))
	for path, want := range map[string]string{"/circle": "10 redirects", "/missing": "404", "/other": sum[:16]} {
		if _, err := software.Download(t.Context(), dir, server.URL+path, sum, nil, func() {}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Download(%s) = %v, want an error that contains %q", path, err, want)
		}
	}
	fetches := 0
	for range 2 {
		file, err := software.Download(t.Context(), dir, server.URL+"/data", sum, nil, func() { fetches++ })
		if data, _ := os.ReadFile(file); err != nil || string(data) != "/data" || fetches != 1 {
			t.Errorf("Download() = %q, %v after %d requests; want /data after 1", data, err, fetches)
		}
	}
}

func TestDownloadResumes(t *testing.T) {
	const data = "before the break, and after it"
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Range") == "":
			w.Header().Set("Content-Length", fmt.Sprint(len(data)))
			fmt.Fprint(w, data[:16])
		case r.URL.Path == "/with-ranges":
			http.ServeContent(w, r, "", time.Time{}, strings.NewReader(data))
		default:
			fmt.Fprint(w, data)
		}
	}))
	defer server.Close()
	for _, path := range []string{"/with-ranges", "/without"} {
		if _, err := software.Download(t.Context(), filepath.Join(t.TempDir(), "cache"), server.URL+path, fmt.Sprintf("%x", sha256.Sum256([]byte(data))), nil, func() {}); err != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
}
