package cleanup_test

import (
	"errors"
	"net/url"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/cloudtest"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// The launcher died before it learned the ID of its instance.
func TestCloudOrder(t *testing.T) {
	inBubble(t, func(t *testing.T, r *deadRun) {
		provider := new(cloudtest.Provider)
		provider.Add(iaas.KindInstance, iaas.Tags{Run: r.run.Name, Site: "sky"})
		foreign := provider.Add(iaas.KindInstance, iaas.Tags{Run: "another", Site: "sky"})
		r.opts.Backends = append(r.opts.Backends, provider)
		r.made(record.Resource{Site: "sky", Kind: record.KindLogin, Details: record.Details{URLs: []string{"ec2://region"}}})
		r.planned(record.Resource{Site: "sky", Kind: record.KindOrder, Details: record.Details{Account: cloudtest.Account}})

		for _, fault := range []cloudtest.Behavior{{OtherAccount: true}, {RemoveErr: errors.New("busy")}} {
			provider.Set(fault)
			r.wantGC(0, 1)
		}

		provider.Set(cloudtest.Behavior{})
		r.wantGC(1, 0)
		if got := provider.Existing(); !slices.Equal(got, []string{foreign}) {
			t.Errorf("the provider has %q, want only %s", got, foreign)
		}
	})
}

// An instance with the only copy of results is terminated only if the user gives them up.
func TestInstanceWithResults(t *testing.T) {
	for name, tt := range map[string]struct {
		command func(*deadRun)
		remains bool
	}{
		"gc": {func(r *deadRun) { r.gc() }, true},
		"gc without consent": {func(r *deadRun) {
			r.opts.Runs = []string{string(session)}
			r.gc()
		}, true},
		"gc with consent": {func(r *deadRun) {
			r.opts.Runs = []string{string(session)}
			r.opts.Discard = agree
			r.gc()
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, r *deadRun) {
				provider := new(cloudtest.Provider)
				id := provider.Add(iaas.KindInstance, iaas.Tags{Run: r.run.Name, Site: "sky"})
				r.opts.Backends = append(r.opts.Backends, provider)
				r.made(record.Resource{Site: "sky", Kind: record.KindLogin, Details: record.Details{URLs: []string{"ec2://region"}}})
				r.made(record.Resource{Site: "sky", Kind: record.KindOrder, Details: record.Details{Account: cloudtest.Account}})
				r.made(record.Resource{Site: "sky", Host: id, Kind: record.KindResults, Details: record.Details{Path: "/scratch/results/job"}})

				tt.command(r)
				if got := slices.Contains(provider.Existing(), id); got != tt.remains {
					t.Errorf("the instance remains: %v, want %v", got, tt.remains)
				}
			})
		})
	}
}

func TestCloudsWithoutLedger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider := new(cloudtest.Provider)
		provider.Add(iaas.KindInstance, iaas.Tags{Run: "expired", Expires: time.Now().Add(-time.Hour)})
		active := provider.Add(iaas.KindInstance, iaas.Tags{Run: "active", Expires: time.Now().Add(time.Hour)})
		var opts cleanup.Options
		opts.Backends = append(opts.Backends, provider)
		list := []*sites.Site{{Name: "sky", URLs: []*url.URL{{Scheme: "ec2", Host: "region"}}}}

		provider.Set(cloudtest.Behavior{RemoveErr: errors.New("busy")})
		if _, err := cleanup.Clouds(t.Context(), opts, list); err == nil {
			t.Error("Clouds succeeded, although an expired instance remains")
		}

		provider.Set(cloudtest.Behavior{})
		runs, err := cleanup.Clouds(t.Context(), opts, list)
		must(t, err)
		if len(runs) != 2 || slices.ContainsFunc(runs, func(r cleanup.CloudRun) bool { return r.Removed != (r.Run == "expired") }) {
			t.Errorf("got %v, want two runs of which the expired one is removed", runs)
		}
		if got := provider.Existing(); !slices.Equal(got, []string{active}) {
			t.Errorf("the provider has %q, want only %s", got, active)
		}
	})
}
