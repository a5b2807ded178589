package cloud

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/errno"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
)

const (
	trialExpiry  = 5 * time.Minute // the longest time until the fleet of a trial expires, unless its type boots slowly
	trialWindow  = budget.Slack    // how much later the instance's own lifetime ends
	trialTraffic = 20e6            // bytes that the instance may send

	expiryPolls        = 10
	expiryPollInterval = 3 * time.Second

	closedPort        = 7421 // a port that the run's firewall does not open, and on which nothing listens
	closedPortTimeout = 3 * time.Second

	// TrialTime is the longest time that the instance of a [Trial] runs.
	TrialTime = maxPowerOn + throttledBoot + trialExpiry + trialWindow
)

// A Trial tests two properties on which the spending cap and the security of instances depend, and which
// only the provider can confirm: that it terminates an on-demand instance when its fleet expires, and that it
// applies the firewall.
//
// A trial is an ordinary run on the cheapest instance, whose job must run until Concluded is called. The only
// difference is that the fleet expires before the instance's own timers. Its methods are safe for concurrent use.
type Trial struct {
	// Concluded is called once, when the instance has ended or has outlived its fleet. It must not block.
	Concluded func()

	mu        sync.Mutex
	started   bool // a listing has shown the instance
	expired   bool // the fleet's expiry time has passed
	concluded bool
	expiry    finding
	firewalls string // the instance's firewalls, as the provider lists them
	ordered   string // the firewalls that were ordered
	unguarded bool   // a packet reached a port that the firewall should block
	blocked   bool   // a packet to that port was dropped
}

// A finding is the result of one test. If both fields are empty, the test has not finished.
type finding struct {
	proved string
	err    error
}

// configure restricts a site to one on-demand instance. A short lifetime in the site's settings shortens the trial.
func (*Trial) configure(cfg *budget.Config) {
	cfg.Lifetime = cfg.SlowBoot + min(cfg.Lifetime, trialExpiry) + trialWindow
	cfg.MinLifetime = cfg.Lifetime
	cfg.Idle = cfg.Lifetime
	cfg.HeadLifetime = 0
	cfg.Instances = 1
	cfg.Traffic = trialTraffic
	cfg.Spot = false
	cfg.PublicHub = false
}

// observe examines the trial's instance in a listing.
func (t *Trial) observe(now time.Time, in iaas.Resource, o iaas.Order) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.started = true
	if len(in.Firewalls) > 0 {
		t.firewalls = strings.Join(slices.Sorted(slices.Values(in.Firewalls)), ", ")
		t.ordered = strings.Join(slices.Sorted(slices.Values(o.Firewalls())), ", ")
	}

	late := now.Sub(o.Expires.Truncate(time.Second))
	t.expired = late >= 0
	inTime := late <= trialWindow-time.Minute // after that, the instance's own timer may have ended it
	switch {
	case in.State == iaas.Alive && inTime: // the provider still has time to terminate it
	case in.State == iaas.Alive:
		t.conclude(finding{err: notEnforced(fmt.Sprintf("instance %s still ran %s after its fleet had expired", in.ID, format.FormatDuration(late)))})
	case !inTime:
		t.conclude(finding{err: fmt.Errorf("cannot tell when instance %s ended, because the provider was unreachable", in.ID)})
	case late < 0:
		t.conclude(finding{err: fmt.Errorf("instance %s ended before its fleet expired%s", in.ID, format.Because(in.Ended.Message()))})
	default:
		t.conclude(finding{proved: fmt.Sprintf("the provider terminated the on-demand instance within %s of its fleet's expiry", format.FormatDuration(late+time.Second))})
	}
}

// hasStarted reports whether the trial has had its instance.
func (t *Trial) hasStarted() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.started
}

func notEnforced(why string) error {
	return hint.Errorf(fmt.Errorf("%s, so %s", why, withoutFleets), "after a run that did not end normally, run zorilla gc")
}

// concludeTrial ends the run's trial, if it has one. Call it before terminating the instance, after which the
// instance's end proves nothing. The pilot may notice that the provider shuts the instance down before the
// listings show it, so concludeTrial polls for a short time if the fleet has expired.
func (renter *Renter) concludeTrial(ctx context.Context) {
	t := renter.account.Trial
	if t == nil {
		return
	}
	for range expiryPolls {
		renter.list(ctx)
		if !t.awaitsEnd() || !backoff.Sleep(ctx, expiryPollInterval) {
			break
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.conclude(finding{})
}

func (t *Trial) awaitsEnd() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.expired && !t.concluded
}

// conclude records the result for the expiry, unless there is one already. The caller must hold t.mu.
func (t *Trial) conclude(f finding) {
	if !t.concluded {
		t.concluded = true
		t.expiry = f
		t.Concluded()
	}
}

// probeFirewall connects to a port of the instance that the run's firewall does not open. The firewall drops
// such packets, whereas the instance would refuse the connection. Other people's firewalls are not probed,
// because they may open any port.
func (t *Trial) probeFirewall(ctx context.Context, dial gat.DialFunc, address netip.Addr, rules iaas.Rules) {
	if len(rules.Firewalls) > 0 {
		return
	}
	ctx, cancel := timing.WithTimeout(ctx, closedPortTimeout)
	defer cancel()
	conn, err := dial(ctx, "tcp", netip.AddrPortFrom(address, closedPort).String())
	if err == nil {
		conn.Close()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unguarded = errno.Is(err, syscall.ECONNREFUSED)
	t.blocked = errors.Is(ctx.Err(), context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
}

// Result returns one sentence for each property that the trial has proved, and an error for the others.
func (t *Trial) Result() (proved []string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	firewall := finding{proved: "the instance was in the security group " + t.firewalls}
	switch {
	case t.firewalls != t.ordered:
		firewall = finding{err: fmt.Errorf("the provider gave the instance the security group %s instead of %s", t.firewalls, t.ordered)}
	case t.unguarded:
		firewall = finding{err: fmt.Errorf("a connection to port %d was refused and not dropped: either the security group is not applied, or your own network rejects that port", closedPort)}
	case t.firewalls == "":
		firewall = finding{err: errors.New("the provider did not report the instance's security group")}
	case t.blocked:
		firewall.proved += ", which admitted the login and blocked another port"
	}

	if t.expiry.proved == "" && t.expiry.err == nil {
		t.expiry.err = errors.New("the trial ended before the fleet expired")
	}

	for _, f := range []finding{firewall, t.expiry} {
		if f.proved != "" {
			proved = append(proved, f.proved)
		}
		err = errors.Join(err, f.err)
	}
	return proved, err
}
