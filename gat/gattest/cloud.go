package gattest

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
)

// TestCloud checks the contract of [iaas.Cloud], using two instances of the first type that q finds. The
// function open must return a new login. The firewall f must have its Tags and Allow set.
func TestCloud(t *testing.T, open func() iaas.Cloud, q iaas.Query, f iaas.Firewall) {
	ctx, cancel := context.WithTimeout(t.Context(), iaas.Lag)
	defer cancel()
	first := open()
	second := open()
	must := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}

	await := func(site string, kind iaas.Kind, want int) []iaas.Resource {
		for t.Helper(); ; {
			l, err := second.List(ctx, iaas.Filter{Run: f.Run, Site: site, All: true})
			must("list", err)
			resources := slices.DeleteFunc(l.Resources, func(t iaas.Resource) bool { return t.Kind != kind || t.State == iaas.Gone })
			if len(resources) == want {
				return resources
			}
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
				t.Fatalf("site %s has %+v, want %d of kind %s", site, resources, want, kind)
			}
		}
	}

	cat, err := first.Describe(ctx, q)
	must("describe", err)
	f.Network = cat.Network
	for _, c := range []iaas.Cloud{first, second} {
		f, err = c.Admit(ctx, f)
		must("admit", err)
	}

	image := cat.Images[cat.Types[0].Arch]
	o := iaas.Order{Tags: f.Tags, Count: 2, Types: []string{cat.Types[0].Name}, Fleet: cat.Fleets, Image: image, GiB: image.GiB, Subnets: cat.Subnets, Firewall: f.ID, UserData: []byte("#cloud-config\n")}
	o.Order = 1
	endless := o
	endless.Expires = time.Time{}
	if a, err := first.Launch(ctx, endless); err == nil && a.Refusal.Cause == "" {
		t.Error("an order without an expiry was accepted")
	}

	fleets := 0
	if cat.Fleets {
		fleets = 1
	}
	for _, c := range []iaas.Cloud{first, second}[:1+fleets] {
		if a, err := c.Launch(ctx, o); err != nil || a.Refusal.Cause != "" {
			t.Fatalf("launch: %+v, %v", a, err)
		}
	}

	await("another", iaas.KindInstance, 0)
	for _, want := range []struct {
		kind  iaas.Kind
		count int
	}{{iaas.KindInstance, 2}, {iaas.KindFleet, fleets}, {iaas.KindTemplate, fleets}, {iaas.KindDisk, 0}, {iaas.KindFirewall, 1}} {
		resources := await(f.Site, want.kind, want.count)
		for _, resource := range resources {
			if resource.Owner != f.Owner || resource.Expires.Unix() != f.Expires.Unix() {
				t.Errorf("%+v lacks the tags %+v", resource, f.Tags)
			}
		}
		must("remove", second.Remove(ctx, resources))
		await(f.Site, want.kind, 0)
	}
}
