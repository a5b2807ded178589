package registry

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A limitedServer replies with status 429 until a given time.
type limitedServer struct {
	until      time.Time
	retryAfter string
	lastBody   string
}

func (s *limitedServer) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	s.lastBody = string(body)
	reply := &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Retry-After": {s.retryAfter}}, Body: http.NoBody}
	if time.Now().Before(s.until) {
		reply.StatusCode = http.StatusTooManyRequests
	}
	return reply, err
}

// The forms of Retry-After are those of RFC 9110, section 10.2.3.
func TestRateLimit(t *testing.T) {
	for name, test := range map[string]struct {
		lasts      time.Duration
		retryAfter string
		status     int
		wait       time.Duration
	}{
		"no limit":           {0, "", http.StatusOK, 0},
		"one pull a second":  {time.Second, "", http.StatusOK, 1500 * time.Millisecond},
		"announced seconds":  {time.Second, "3", http.StatusOK, 3 * time.Second},
		"announced date":     {time.Second, "Sat, 01 Jan 2000 00:00:04 GMT", http.StatusOK, 4 * time.Second},
		"hours":              {time.Hour, "", http.StatusTooManyRequests, 7500 * time.Millisecond},
		"hours as announced": {time.Hour, "3600", http.StatusTooManyRequests, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			server := &limitedServer{until: start.Add(test.lasts), retryAfter: test.retryAfter}
			request, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://registry.invalid/token", strings.NewReader("form"))
			reply, err := rateLimited{server}.RoundTrip(request)
			if err != nil {
				t.Fatal(err)
			}
			defer reply.Body.Close()
			if wait := time.Since(start); reply.StatusCode != test.status || wait != test.wait {
				t.Errorf("%s: status %d after %v, want %d after %v", name, reply.StatusCode, wait, test.status, test.wait)
			}
			if server.lastBody != "form" {
				t.Errorf("%s: the last request had the body %q", name, server.lastBody)
			}
		})
	}
}
