package provision_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"net/url"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/cloudtest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// cloudSite returns a cloud site with a cap of $50, whose instances never get an address.
func (w *world) cloudSite() *sites.Site {
	site := &sites.Site{Name: "sky", URLs: []*url.URL{{Scheme: "ec2", Host: "region"}}, Pilots: 1}
	w.binary.Digest = fmt.Sprintf("%x", sha256.Sum256([]byte("pilot"))) // a cloud site checks the binary before it rents
	site.Kind.MakesHosts = true
	site.Cloud.MaxCost = 50 * iaas.Dollar
	w.provider.Set(cloudtest.Behavior{NoAddresses: true})
	return site
}

// A cloud site reports the cap that the user has approved, and its cost while instances run. The final
// cost is that of the receipt, and a launcher that takes over continues from it.
func TestCloudCost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site := w.cloudSite()
		w.start(site)
		pass(145 * time.Second) // the site starts after two minutes, and the bound includes a further minute
		if got := w.status("sky"); got.Cost < 0.1 || got.Cost > 0.15 || got.MaxCost != 50 {
			t.Errorf("after 25s at $6 an hour: %+v, want a cost of $0.10 to $0.15 and a cap of $50", got)
		}
		w.setWanted(false)
		w.endClean()
		final := w.status("sky")
		r, err := receipt.Read(w.state, w.run.Name)
		must(t, err)
		report := w.run.Journal.Report().Sites[0]
		if math.Abs(final.Cost-0.14) > 0.01 || r.Total.Cost != final.Cost || report.Cost != final.Cost {
			t.Errorf("the final cost is %v, in the receipt %v and in the report %v; want the same, about 0.14", final.Cost, r.Total.Cost, report.Cost)
		}

		w.cancel()
		w.p.Close()
		w.earlier = map[string]*record.EarlierSite{}
		w.start(site)
		if got := w.status("sky"); got.State != record.SiteFailed || got.Cost != final.Cost || got.MaxCost != 50 {
			t.Errorf("after a take-over: %+v, want a failed site with the earlier cost and cap", got)
		}
	})
}

func TestCloudSiteIsCleanOnlyAfterTermination(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.start(w.cloudSite())
		pass(130 * time.Second)
		if got := w.provider.Existing(iaas.KindInstance); len(got) != 1 {
			t.Fatalf("got the instances %q, want one", got)
		}

		w.provider.Set(cloudtest.Behavior{RemoveErr: errors.New("busy")})
		w.setWanted(false)
		w.end()
		if got := w.status("sky"); got.State == record.SiteClean {
			t.Errorf("got %+v, although the instance still runs", got)
		}
	})
}
