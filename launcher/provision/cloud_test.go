package provision_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// A provider is a cloud in memory, and its own backend and login. Its instances never get an address.
type provider struct {
	gat.Login
	iaas.Cloud
	resources []iaas.Resource
}

func (*provider) Schemes() []string                                     { return []string{"ec2"} }
func (*provider) Check(*url.URL) error                                  { return nil }
func (p *provider) Open(context.Context, gat.Target) (gat.Login, error) { return p, nil }
func (*provider) Err() error                                            { return nil }
func (*provider) Close() error                                          { return nil }

func (*provider) Describe(context.Context, iaas.Query) (iaas.Catalogue, error) {
	return iaas.Catalogue{
		Types:   []iaas.Type{{Name: "large", Arch: "amd64", Cores: 2, Memory: 8 << 30, Price: 6 * iaas.Dollar}},
		Images:  map[string]iaas.Image{"amd64": {ID: "image"}},
		Subnets: []string{"subnet"},
		Fleets:  true,
	}, nil
}

func (*provider) Admit(_ context.Context, f iaas.Firewall) (iaas.Firewall, error) {
	f.ID = "firewall"
	return f, nil
}

func (p *provider) Launch(_ context.Context, o iaas.Order) (iaas.Answer, error) {
	for range o.Count {
		id := fmt.Sprint("i-", len(p.resources))
		p.resources = append(p.resources, iaas.Resource{Tags: o.Tags, Kind: iaas.KindInstance, ID: id, Type: o.Types[0]})
	}
	return iaas.Answer{}, nil
}

func (p *provider) List(context.Context, iaas.Filter) (iaas.Listing, error) {
	return iaas.Listing{Now: time.Now(), Resources: slices.Clone(p.resources)}, nil
}

func (p *provider) Remove(_ context.Context, list []iaas.Resource) error {
	for i, r := range p.resources {
		if slices.ContainsFunc(list, func(other iaas.Resource) bool { return other.ID == r.ID }) {
			p.resources[i].State = iaas.Gone
		}
	}
	return nil
}

// A cloud site reports the cap that the user has approved, and its cost while instances run. The final
// cost is that of the receipt, and a launcher that takes over continues from it.
func TestCloudCost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site := &sites.Site{Name: "sky", URLs: []*url.URL{{Scheme: "ec2", Host: "region"}}, Pilots: 1}
		w.binary.Digest = fmt.Sprintf("%x", sha256.Sum256([]byte("pilot"))) // a cloud site checks the binary before it rents
		site.Kind.MakesHosts = true
		site.Cloud.MaxCost = 50 * iaas.Dollar
		w.start(site)
		pass(130 * time.Second) // the site has last asked for the time after a minute
		if got := w.status("sky"); math.Abs(got.Cost-0.1) > 0.01 || got.MaxCost != 50 {
			t.Errorf("after a minute at $6 an hour: %+v, want a cost of about $0.10 and a cap of $50", got)
		}
		w.setWanted(false)
		w.endClean()
		final := w.status("sky")
		r, err := receipt.Read(w.state, w.run.Name)
		must(t, err)
		report := w.run.Journal.Report().Sites[0]
		if math.Abs(final.Cost-0.22) > 0.01 || r.Total.Cost != final.Cost || report.Cost != final.Cost {
			t.Errorf("the final cost is %v, in the receipt %v and in the report %v; want the same, about 0.22", final.Cost, r.Total.Cost, report.Cost)
		}

		w.cancel()
		w.p.Close()
		w.earlier = map[string]*record.SavedSite{}
		w.start(site)
		if got := w.status("sky"); got.State != record.SiteFailed || got.Cost != final.Cost || got.MaxCost != 50 {
			t.Errorf("after a take-over: %+v, want a failed site with the earlier cost and cap", got)
		}
	})
}
