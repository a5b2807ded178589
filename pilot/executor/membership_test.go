package executor

import (
	"strings"
	"testing"
)

func TestNoProxy(t *testing.T) {
	for env, want := range map[string]string{
		"":                      "no_proxy=x,y NO_PROXY=x,y",
		"NO_PROXY=.org":         "no_proxy=.org,x,y NO_PROXY=.org,x,y",
		"no_proxy=a NO_PROXY=b": "no_proxy=a,x,y NO_PROXY=b,x,y",
		"no_proxy=*":            "no_proxy=* NO_PROXY=*",
	} {
		if got := strings.Join(noProxy(strings.Fields(env), []string{"x", "y"}), " "); got != want {
			t.Errorf("with %q: got %q, want %q", env, got, want)
		}
	}
}
