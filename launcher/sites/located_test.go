package sites_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// The position of a key replaces the general hint, even if errors.Join has wrapped the error.
func TestLocatedJoinedError(t *testing.T) {
	t.Parallel()
	request := sites.PilotRequest{Site: &sites.Site{File: "sites.toml", Keys: map[string]int{"account": 9}}}
	refusal := &gat.Error{Op: gat.OpSubmit, Err: errors.New("no project"), Key: "account"}
	got := request.Located(errors.Join(refusal, nil))
	if e, ok := errors.AsType[*gat.Error](got); !ok || e.Key != "" || e.Hint == "" {
		t.Errorf("Located returns %v, want the place as a hint in place of the key", got)
	}
}

func TestLocated(t *testing.T) {
	t.Parallel()
	cause := errors.New("cause")
	about := func(key string) error { return &gat.Error{Class: gat.Invalid, Key: key, Err: cause} }
	site := &sites.Site{Name: "das", File: "/etc/sites.toml", Line: 3, Keys: map[string]int{"account": 9}}
	request := sites.PilotRequest{Site: site, FromScript: true}
	for _, tt := range []struct {
		name string
		err  error
		want string // the place that the error must name
	}{
		{"key that is set", about("account"), "sites.toml:9"},
		{"key in a wrapped error", fmt.Errorf("wrapped: %w", about("account")), "sites.toml:9"},
		{"key that is not set", about("queue"), "sites.toml:3"},
		{"key that a script sets", about("cores"), "--cores"},
		{"no key", cause, "sites.toml:3"},
	} {
		got := request.Located(tt.err)
		if !strings.Contains(got.Error(), tt.want) || !errors.Is(got, cause) || gat.ClassOf(got) != gat.ClassOf(tt.err) {
			t.Errorf("%s: got %q, want the same cause and class, and %q", tt.name, got, tt.want)
		}
	}
}
