package gat_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

func TestAtSiteNamesASiteOnce(t *testing.T) {
	t.Parallel()
	cause := errors.New("cause")
	named := gat.AtSite("a", cause)
	if !errors.Is(named, cause) || named.Error() == cause.Error() {
		t.Errorf("AtSite returned %q, want the cause with the site's name", named)
	}
	if got := gat.WithoutSite("a", named).Error(); got != cause.Error() {
		t.Errorf("WithoutSite returned %q, want %q", got, cause)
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

func TestErrorsKeepTheirParts(t *testing.T) {
	t.Parallel()
	x := errors.New("x")
	y := errors.New("y")
	login := &gat.Error{Site: "a", Op: gat.OpLogIn, URL: "local:", Err: hint.Errorf(x, "inner"), Hint: "outer"}
	loginFailure := hint.Failure{Site: "a", Text: "log in local: x", Hints: []string{"inner", "outer"}}
	for name, tt := range map[string]struct {
		err  error
		want hint.Failures
	}{
		"operation":        {login, hint.Failures{loginFailure}},
		"joined":           {errors.Join(y, login, gat.AtSite("b", x)), hint.Failures{{Text: "y"}, loginFailure, {Site: "b", Text: "x"}}},
		"joined at a site": {gat.AtSite("a", errors.Join(x, y)), hint.Failures{{Site: "a", Text: "x\ny"}}},
		"context before":   {fmt.Errorf("z: %w", hint.Errorf(gat.AtSite("a", x), "h")), hint.Failures{{Text: "z: site a: x", Hints: []string{"h"}}}},
		"context after":    {fmt.Errorf("%w, twice", gat.AtSite("a", x)), hint.Failures{{Site: "a", Text: "x, twice"}}},
		"code":             {gat.AtSite("a", hint.Failures{{Code: "c", Text: "x"}}.Err()), hint.Failures{{Site: "a", Code: "c", Text: "x"}}},
		"text of a pilot":  {errors.New(hint.Add("x", "h")), hint.Failures{{Text: "x", Hints: []string{"h"}}}},
		"only like a site": {errors.New("site a: x"), hint.Failures{{Text: "site a: x"}}},
	} {
		got := hint.Of(tt.err)
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
		if restored := got.Err(); restored.Error() != tt.err.Error() {
			t.Errorf("%s: the message %q has become %q", name, tt.err, restored)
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
