package gat_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat"
)

func TestAtSiteNamesASiteOnce(t *testing.T) {
	t.Parallel()
	cause := errors.New("cause")
	named := gat.AtSite("a", cause)
	if !errors.Is(named, cause) || named.Error() == cause.Error() {
		t.Errorf("AtSite returned %q, want the cause with the site's name", named)
	}
	if got := gat.TrimSite("a", named.Error()); got != cause.Error() {
		t.Errorf("TrimSite returned %q, want %q", got, cause)
	}
	for _, err := range []error{named, &gat.Error{Site: "a", Err: cause}, fmt.Errorf("wrapped: %w", named)} {
		if got := gat.AtSite("a", err); got.Error() != err.Error() {
			t.Errorf("AtSite changed %q to %q", err, got)
		}
		if got := gat.AtSite("b", err); got.Error() == err.Error() {
			t.Errorf("AtSite did not add another site to %q", err)
		}
	}
}

func TestAdviceNamesSiteOfHead(t *testing.T) {
	e := &gat.Error{Site: "das/head", Key: "shared"}
	if got := e.Advice(); !strings.Contains(got, " das.shared=") {
		t.Errorf("the advice does not name the site das: %s", got)
	}
}

func TestKeyOf(t *testing.T) {
	t.Parallel()
	inner := &gat.Error{Key: "queue", Err: errors.New("cause")}
	for _, tt := range []struct {
		err  error
		want string
	}{
		{nil, ""},
		{inner.Err, ""},
		{inner, "queue"},
		{fmt.Errorf("wrapped: %w", &gat.Error{Err: inner}), "queue"},
		{inner.WithKeyHint("hint"), ""},
	} {
		if got := gat.KeyOf(tt.err); got != tt.want {
			t.Errorf("KeyOf(%v) = %q, want %q", tt.err, got, tt.want)
		}
	}
}
