package faults_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

func TestCutWithinLease(t *testing.T) {
	farm, b := ownFarm(t)
	sites := fmt.Sprintf("[site.plain]\nurl = %q\nslots = 2\n[site.cluster]\nurl = %q\nhosts = [\"inner1\"]\nslots = 1\n", b.URL(farm.Plain), b.URL(farm.Bastion))
	x := b.Start(workload.Job{App: b.Script(e2e.Counting), Workers: 3}, sites, e2e.ShortTimeouts(time.Minute))
	x.Running(3)
	before := b.Logins(farm.Plain)
	at := time.Now()
	cut(b, farm.Plain, farm.Bastion)
	for _, site := range []string{"plain", "cluster"} {
		x.Site(site, record.SiteDetached, 20*time.Second)
	}
	t.Logf("detached after %v", time.Since(at))

	// The bastion's hub is cut off from its pilot too. A longer outage would delay TCP's next retransmission.
	<-time.After(time.Until(at.Add(5 * time.Second)))
	restore(b, farm.Plain, farm.Bastion)
	at = time.Now()
	x.OutputAfter(3, at, 30*time.Second)
	t.Logf("output resumed %v after the network was restored", time.Since(at))
	b.OpenGates()
	r := x.End(30 * time.Second)
	e2e.WantOK(t, r)
	b.WantCounted(r, 3)
	if n := x.Restarts(); n != 0 {
		t.Errorf("got %d worker restarts, want none", n)
	}
	if n := b.Logins(farm.Plain); n <= before {
		t.Errorf("got %d logins, want more than the %d before the outage", n, before)
	}
	b.WantClean(x.Name)
}
