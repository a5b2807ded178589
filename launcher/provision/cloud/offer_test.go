package cloud

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gatmem"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/internal/cloudtest"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

// The cap holds only if the planner knows the whole price of each type.
func TestOfferedTypesAndPrices(t *testing.T) {
	const price, address, disk = 10000, 1000, 31 // the disk has 10 GiB for the image and 21 for scratch space
	catalogue := iaas.Catalogue{
		Images: map[string]iaas.Image{"amd64": {ID: "image", GiB: 10}},
		Fees:   iaas.Fees{Address: address, Disk: 1},
		Types: []iaas.Type{
			{Name: "plain", Arch: "amd64", Cores: 2, Price: price},
			{Name: "special", Arch: "amd64", Cores: 2, Price: price, Special: true},
			{Name: "gpu", Arch: "amd64", Cores: 2, Price: price, GPUs: 1},
			{Name: "arm", Arch: "arm64", Cores: 2, Price: price},
			{Name: "unpriced", Arch: "amd64", Cores: 2},
		},
	}

	for _, c := range []struct {
		settings sites.Cloud
		name     string
		hourly   iaas.Money
	}{
		{sites.Cloud{}, "plain", price + address + disk},
		{sites.Cloud{Rules: iaas.Rules{Private: true}}, "plain", price + disk},
		{sites.Cloud{Types: []string{"special", "arm", "unpriced"}}, "special", price + address + disk},
		{sites.Cloud{Types: []string{"plain"}, Price: 2 * price}, "plain", 2*price + address + disk},
	} {
		o, err := new(Account).offerOf(&sites.PilotRequest{Site: &sites.Site{Cloud: c.settings}}, catalogue)
		must(t, err)

		want := []budget.Type{{Name: c.name, Arch: "amd64", Cores: 2, Workers: 2, Hourly: c.hourly}}
		if diff := cmp.Diff(want, o.config.Types); diff != "" {
			t.Errorf("types for %+v (-want +got):\n%s", c.settings, diff)
		}
	}
}

func TestExclusiveWorkerTakesAnInstance(t *testing.T) {
	account := &Account{Job: sites.Needs{Script: new(jobscript.Script)}}
	account.Job.Script.Exclusive = true
	o, err := account.offerOf(&sites.PilotRequest{Site: new(sites.Site)}, iaas.Catalogue{Types: []iaas.Type{{Arch: "amd64", Cores: 8, Price: 1}}})
	must(t, err)

	if got := o.config.Types[0].Workers; got != 1 {
		t.Errorf("%d workers fit on an instance, want 1", got)
	}
}

// An instance whose launcher has died shuts down when the leases of its agents end.
func TestLeaseIsLimitedToIdleTime(t *testing.T) {
	for _, role := range []wire.Role{wire.RoleHub, wire.RolePilot} {
		for idle, want := range map[time.Duration]time.Duration{0: defaultIdle, time.Minute: time.Minute, 2 * time.Hour: time.Hour} {
			rec := boot.Record{Role: role, Lease: boot.Duration(time.Hour)}
			Configure(&rec, &sites.Site{Cloud: sites.Cloud{Idle: idle}})
			if got := time.Duration(rec.Lease); got != want {
				t.Errorf("lease of a %v with idle time %v: got %v, want %v", role, idle, got, want)
			}
		}
	}
}

func TestLimitsReachThePlanner(t *testing.T) {
	catalogue := iaas.Catalogue{Types: []iaas.Type{{Arch: "amd64", Cores: 1, Price: 1}}, Fees: iaas.Fees{Out: 9}}
	account := &Account{Idle: time.Hour, Job: sites.Needs{Resources: sites.Resources{Walltime: time.Hour}}}
	site := &sites.Site{Cloud: sites.Cloud{MaxCost: iaas.Dollar, Idle: time.Minute}}
	o, err := account.offerOf(&sites.PilotRequest{Site: site, Pilots: 5, MaxWorkers: 3}, catalogue)
	must(t, err)

	want := budget.Config{
		Types:       o.config.Types,
		Fees:        catalogue.Fees,
		Cap:         iaas.Dollar,
		Instances:   5,
		Workers:     3,
		Lifetime:    time.Hour + lifetimeMargin,
		MinLifetime: time.Hour + bootTime,
		Idle:        time.Minute,
		Linger:      true,
	}
	if diff := cmp.Diff(want, o.config); diff != "" {
		t.Errorf("configuration (-want +got):\n%s", diff)
	}
}

func TestHeadLifetimeFollowsLease(t *testing.T) {
	catalogue := iaas.Catalogue{Types: []iaas.Type{{Arch: "amd64", Cores: 1, Price: 1}}}
	for name, c := range map[string]struct {
		site  sites.Site
		trial *Trial
		want  time.Duration
	}{
		"the run's lease":  {want: 16 * time.Hour},
		"the site's lease": {site: sites.Site{Lease: 20 * time.Hour}, want: 20 * time.Hour},
		"a very long one":  {site: sites.Site{Lease: 10 * ca.MaxAbsence}, want: ca.MaxAbsence},
		"a set lifetime":   {site: sites.Site{Cloud: sites.Cloud{Lifetime: time.Hour}}},
		"a trial":          {trial: new(Trial)},
	} {
		account := &Account{Lease: 16 * time.Hour, Trial: c.trial}
		o, err := account.offerOf(&sites.PilotRequest{Site: &c.site}, catalogue)
		must(t, err)
		if o.config.HeadLifetime != c.want {
			t.Errorf("%s: got %v, want %v", name, o.config.HeadLifetime, c.want)
		}
	}
}

// The EC2 User Guide allows a bare-metal instance 20 minutes until it is reachable. A burstable one runs the boot script
// at a fraction of the usual speed.
func TestSlowTypesGetTimeToBoot(t *testing.T) {
	for name, c := range map[string]struct {
		trait       iaas.Trait
		wait, timer time.Duration // for a login: by the launcher, and by the boot script
	}{
		"bare metal": {iaas.Trait{Types: "sm*", PowerOn: 20 * time.Minute}, 25 * time.Minute, 5 * time.Minute},
		"burstable":  {iaas.Trait{Types: "sm*", Baseline: 20}, 15 * time.Minute, 15 * time.Minute},
		"other":      {iaas.Trait{Types: "large", Baseline: 20}, 5 * time.Minute, 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.provider.Set(cloudtest.Behavior{Traits: []iaas.Trait{c.trait}})
				w.site.Cloud.Types = []string{"small"}
				w.account.Job.Walltime = time.Hour
				w.machine.Fault(gat.OpLogIn, -1, gatmem.Hang)
				must(t, w.start(1))

				order := w.provider.Orders()[0]
				if want := fmt.Sprintf(" login=%.0f ", c.timer.Seconds()); !strings.Contains(string(order.UserData), want) {
					t.Errorf("the boot script lacks %q", want)
				}
				if left := time.Until(order.Expires); left < time.Hour+c.wait {
					t.Errorf("the instance has %v for its boot and a job of an hour", left)
				}
				if got := w.warned("20%"); got != (name == "burstable") {
					t.Errorf("a warning names the baseline: %v", got)
				}

				pass(c.trait.PowerOn)
				if w.warned("allow=") {
					t.Error("a warning blames the firewall while the instance may still boot")
				}
				pass(c.wait - c.trait.PowerOn - time.Minute)
				w.want(1, 1)
				pass(2 * time.Minute)
				w.want(1, 0)
			})
		})
	}
}

func TestTrialOutlastsSlowBoot(t *testing.T) {
	catalogue := iaas.Catalogue{Types: []iaas.Type{{Name: "metal", Arch: "amd64", Cores: 1, Price: 1}}, Traits: []iaas.Trait{{Types: "metal", PowerOn: time.Hour}}}
	site := &sites.Site{Cloud: sites.Cloud{Types: []string{"metal"}}}
	o, err := (&Account{Trial: new(Trial)}).offerOf(&sites.PilotRequest{Site: site}, catalogue)
	must(t, err)

	if got := o.config.Lifetime; got <= maxPowerOn+trialWindow || got > TrialTime {
		t.Errorf("the trial lasts %v", got)
	}
}

// A policy may allow only some types or sizes of disk, with the condition keys ec2:InstanceType and ec2:VolumeSize.
func TestCheckTriesWhatARunRents(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		var tried iaas.Sample
		w.provider.Set(cloudtest.Behavior{BeforeDescribe: func(q iaas.Query) {
			if q.Rights {
				tried = q.Sample
			}
		}})
		client, err := Open(t.Context(), w.config, w.site.Name, w.site.URLs[0], nil)
		must(t, err)
		defer client.Close()
		_, _, err = client.Check(t.Context(), w.config, w.site)
		must(t, err)

		must(t, w.start(1))
		order := w.provider.Orders()[0]
		if want := (iaas.Sample{Type: order.Types[0], Arch: "amd64", GiB: order.GiB}); tried != want {
			t.Errorf("the check tried %+v, want %+v", tried, want)
		}
	})
}
