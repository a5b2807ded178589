package rest_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/gat"
)

// serve starts a server, and returns its URL and a client that trusts it.
func serve(t *testing.T, handler http.HandlerFunc) (string, *rest.Client) {
	server := httptest.NewUnstartedServer(handler)
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	t.Cleanup(server.Close)
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	client := rest.New(rest.Options{TLS: &tls.Config{RootCAs: roots}})
	t.Cleanup(client.Close)
	return server.URL, client
}

func TestLostResponse(t *testing.T) {
	for retry, want := range map[bool]int32{false: 1, true: 2} {
		var requests atomic.Int32
		url, client := serve(t, func(http.ResponseWriter, *http.Request) {
			if requests.Add(1) == 1 {
				panic(http.ErrAbortHandler)
			}
		})
		_, err := client.Do(t.Context(), rest.Request{Method: http.MethodPost, URL: url, Retry: retry})
		if requests.Load() != want || errors.Is(err, rest.ErrLost) == retry {
			t.Errorf("Retry %v: %d requests and error %v, want %d requests", retry, requests.Load(), err, want)
		}
	}
}

func TestStatus(t *testing.T) {
	url, client := serve(t, func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.URL.RawQuery)
		w.Header().Set("Location", "/?200")
		w.WriteHeader(status)
	})
	for status, want := range map[int]gat.Class{307: gat.Permanent, 403: gat.Denied, 404: gat.NotFound, 503: gat.Transient} {
		response, err := client.Do(t.Context(), rest.Request{Method: http.MethodGet, URL: url + "?" + strconv.Itoa(status)})
		if err != nil {
			t.Fatal(err)
		}
		if err := response.Err(""); err == nil || gat.ClassOf(err) != want {
			t.Errorf("status %d: error %v, want class %v", status, err, want)
		}
	}
}

func TestUntrustedServer(t *testing.T) {
	url, _ := serve(t, http.NotFound)
	client := rest.New(rest.Options{TLS: &tls.Config{RootCAs: x509.NewCertPool()}})
	_, err := client.Do(t.Context(), rest.Request{Method: http.MethodGet, URL: url})
	if gat.ClassOf(err) != gat.Denied || errors.Is(err, rest.ErrLost) {
		t.Errorf("error %v, want class Denied without ErrLost", err)
	}
}

func TestText(t *testing.T) {
	if got, want := rest.Text(" a\r\n\x1b[2Jb "), "a [2Jb"; got != want {
		t.Errorf("Text = %q, want %q", got, want)
	}
}
