//go:build unix

package runner_test

import (
	"context"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/check"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// silent is a backend whose logins succeed but whose commands never start.
type silent struct{ local.Backend }

func (silent) Schemes() []string { return []string{"silent"} }

func (silent) Check(*url.URL) error { return nil }

func (s silent) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	l, err := s.Backend.Open(ctx, t)
	return silentLogin{l}, err
}

type silentLogin struct{ gat.Login }

func (silentLogin) Run(ctx context.Context, _ gat.Command) (gat.Process, error) {
	<-ctx.Done()
	return nil, context.Cause(ctx)
}

var silentSite = sites.Site{Name: "silent", URLs: []*url.URL{{Scheme: "silent", Host: "h"}}, Pilots: 1, Slots: 1, Lease: 7 * time.Minute}

// A check of sites reports a working site without waiting for an unresponsive site's login to time out.
func TestCheckDoesNotWaitForSilentSite(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	site := silentSite
	here := sites.Site{Name: "here", URLs: []*url.URL{{Scheme: "local"}}, Kind: gat.Kind{Here: true}, Pilots: 1, Slots: 1}
	var order []string
	check.Sites(ctx, []*sites.Site{&site, &here}, check.Options{
		Access: sites.Access{Backends: []gat.Backend{local.Backend{}, silent{}}},
		Found: func(c check.SiteCheck) {
			order = append(order, c.Site)
			cancel() // do not wait for the timeout of the silent site
		},
	})
	if strings.Join(order, " ") != "here silent" {
		t.Errorf("results arrived in the order %q, want the responsive site first", order)
	}
}
