package cache

import (
	"net/url"
	"testing"
)

func TestLoginIsSentOnlyToItsHost(t *testing.T) {
	var l Logins
	l.Add("https://lab.test/a/simple", "a")
	l.Add("https://lab.test/b/simple", "b")
	for address, want := range map[string]string{"https://lab.test/b/files/x": "b", "http://lab.test/a": "", "https://lab.test:8/a": "", "https://lab.test.evil.test/a": ""} {
		if u, _ := url.Parse(address); l.header(t.Context(), u) != want {
			t.Errorf("the Authorization header for %s is not %q", address, want)
		}
	}
}
