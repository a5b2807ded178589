package workload_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func localTarget() workload.Target {
	return workload.Target{PackageSites: []software.Site{{Name: "local", Local: true}}, Packages: new(workload.PackageCache)}
}

func TestTrustingGuestsNeedsConsent(t *testing.T) {
	dir := newProject(t)
	for name, spec := range map[string]workload.FullSpec{
		"pool":     {Pool: &workload.Pool{Python: "python3"}},
		"slurm":    {Batch: &workload.Batch{Script: jobscript.Script{Script: wire.Script{Submitted: &wire.Submitted{Root: dir}}}}},
		"in place": {Spec: workload.Spec{Out: "."}},
		"share":    {Spec: workload.Spec{JobOptions: workload.JobOptions{ReversePorts: []uint16{8786}}}},
	} {
		spec.Dir = dir
		spec.Command = []string{"true"}
		if resolveFull(t, spec, localTarget()).AllowsSite(wire.GuestSite(1)) {
			t.Errorf("%s: the job runs at guests without consent", name)
		}
		spec.Guests = true
		_, err := workload.Resolve(spec, localTarget())
		if _, ok := errors.AsType[*workload.TrustError](err); !ok {
			t.Errorf("%s: got error %v, want a TrustError", name, err)
		}
		golden.Check(t, name, err)
		spec.Guests = false
		spec.TrustGuests = true
		if !resolveFull(t, spec, localTarget()).AllowsSite(wire.GuestSite(1)) {
			t.Errorf("%s: the job does not run at trusted guests", name)
		}
	}
}

func TestUserIsToldAboutGuests(t *testing.T) {
	dir := newProject(t)
	for name, c := range map[string]struct {
		spec     workload.Spec
		atGuests bool
	}{
		"plain":         {workload.Spec{}, true},
		"sandbox":       {workload.Spec{WorkerOptions: wire.WorkerOptions{Sandbox: true}}, true},
		"secret":        {workload.Spec{WorkerOptions: wire.WorkerOptions{Env: []string{"API_TOKEN=x", "N=1"}}}, true},
		"checkpoint":    {workload.Spec{WorkerOptions: wire.WorkerOptions{Checkpoint: []string{"state"}}}, true},
		"parallel":      {workload.Spec{Workers: 2}, true},
		"bind":          {workload.Spec{WorkerOptions: wire.WorkerOptions{Binds: []string{"/data"}}}, false},
		"allow-network": {workload.Spec{WorkerOptions: wire.WorkerOptions{AllowNetwork: true}}, false},
		"host network":  {workload.Spec{Workers: 2, JobOptions: workload.JobOptions{Network: wire.NetworkHost}}, false},
		"once":          {workload.Spec{Workers: 2, Once: true, TrustGuests: true}, false},
	} {
		c.spec.Dir = dir
		c.spec.Command = []string{"true"}
		c.spec.Guests = true
		job := resolve(t, c.spec, localTarget())
		if got := job.AllowsSite(wire.GuestSite(1)); got != c.atGuests {
			t.Errorf("%s: the job runs at guests: %v, want %v", name, got, c.atGuests)
		}
		golden.Check(t, name, strings.Join(slices.Concat(job.Remarks, job.Warnings), "\n"))
	}
}

// A guest is another machine, even if all sites of the session are this one.
func TestPoolWithholdsSecretsFromGuests(t *testing.T) {
	const secret = "API_TOKEN=x"
	for _, guests := range []bool{false, true} {
		spec := workload.FullSpec{Spec: workload.Spec{Dir: newProject(t), Command: []string{"true"}, TrustGuests: guests}}
		spec.Pool = &workload.Pool{Python: "python3", Env: []string{secret}}
		if sent := slices.Contains(resolveFull(t, spec, localTarget()).Env, secret); sent == guests {
			t.Errorf("with guests: %v, the secret is sent: %v", guests, sent)
		}
	}
}

// A pool loads its workers' pickles, so it needs consent for any sandbox that the user has asked for. The flags of the
// other features are their own consent.
func TestTrustingSandboxedWorkers(t *testing.T) {
	dir := newProject(t)
	for _, bySite := range []bool{false, true} {
		target := localTarget()
		target.Sandbox = bySite
		base := workload.Spec{Dir: dir, Command: []string{"true"}, Packages: software.None}
		base.Sandbox = !bySite

		pool := workload.FullSpec{Spec: base}
		pool.Pool = &workload.Pool{Python: "python3"}
		_, err := workload.Resolve(pool, target)
		if _, ok := errors.AsType[*workload.TrustError](err); !ok {
			t.Errorf("sandbox of a site: %v: got error %v, want a TrustError", bySite, err)
		}
		golden.Check(t, "pool", err)

		pool.Pool.TrustWorkers = true
		resolveFull(t, pool, target)
		pool.Guests = true
		if _, err := workload.Resolve(pool, target); err == nil {
			t.Error("the consent for a sandbox also applies to guests")
		}

		inPlace := base
		share := base
		inPlace.Out = "."
		share.ReversePorts = []uint16{8786}
		golden.Check(t, "in place", strings.Join(resolve(t, inPlace, target).Remarks, "\n"))
		golden.Check(t, "share", strings.Join(resolve(t, share, target).Remarks, "\n"))
	}
}
