package cloud

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/bootstrap"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// firewallCheckInterval is how often the firewall is compared with this machine's address while logins fail.
const firewallCheckInterval = 30 * time.Second

// wakeSettle is the time that the sites have to report their pilots and results after this machine has slept.
const wakeSettle = 15 * time.Second

// An order holds the renter's state for a [budget.Order].
type order struct {
	sent    iaas.Order
	boot    bootstrap.Boot
	entry   int // number of the order's entry in the run's resource ledger
	created []iaas.Resource
}

// Loop rents and releases instances until ctx ends. Start must have succeeded.
func (s *Renter) Loop(ctx context.Context) {
	s.running.Lock()
	defer s.running.Unlock()

	signal(s.wake)
	for last := time.Now().Round(0); !s.finished && awaitSignal(ctx, time.Second, s.wake); {
		if time.Since(last).Abs() > time.Minute && !s.catchUp(ctx) {
			continue
		}
		last = time.Now().Round(0)

		d, err := s.Hosts.Demand(ctx)
		if err != nil {
			return
		}

		var fx budget.Effects
		var count int
		var loginFailed bool
		s.locked(func(now time.Time) {
			// Order nothing until all cloud sites have started, because a cheaper one may be among them.
			if !slices.ContainsFunc(s.account.sites, func(o *Renter) bool { return !o.started }) {
				fx = s.plan.Tick(now, d)
			}
			count, err = s.plan.Count(), s.plan.Err()
			loginFailed = s.loginFailed && time.Since(s.firewallChecked) > firewallCheckInterval
			if s.account.Trial != nil {
				s.plan.RequestListing()
			}
			if loginFailed {
				s.loginFailed = false
				s.plan.RequestListing()
			}
		})

		s.report(count, err)
		if loginFailed {
			s.failed(s.updateFirewall(ctx, s.firewall.Expires))
		}
		s.do(ctx, fx)
	}
}

// catchUp prepares the planner for decisions after this machine has slept, and reports whether it has succeeded.
// Until then the instances' states, the provider's time and the demand are all stale.
func (s *Renter) catchUp(ctx context.Context) bool {
	if !s.list(ctx) {
		backoff.Sleep(ctx, 5*time.Second)
		return false
	}
	if !backoff.Sleep(ctx, wakeSettle) {
		return false
	}

	s.locked(s.plan.Woke)
	return true
}

// report passes the site's status to [Hosts]. A site that still has instances does not count as failed, so
// in that case report logs a warning with the reason why no more instances start.
func (s *Renter) report(count int, err error) {
	if errors.Is(err, budget.ErrFull) {
		err = nil
	}
	if err != nil {
		text := format.OneLine(gat.WithoutSite(s.config.Name, err))
		if count > 0 && text != s.reported {
			s.warn("cannot start more instances: " + text)
		}
		s.reported, err = text, gat.SiteErrorf(s.config.Name, "%s", text)
	}
	s.Hosts.Report(count, err)
}

func (s *Renter) do(ctx context.Context, fx budget.Effects) {
	for _, text := range fx.Warnings {
		s.warn(text)
	}

	for _, in := range fx.Connect {
		s.connect(ctx, in)
	}
	for _, in := range fx.Diagnose {
		text := s.diagnose(ctx, in)
		s.update(func(time.Time) { s.plan.Diagnosed(in, text) })
	}

	s.recordGone(fx.Gone)
	for _, in := range fx.Finish {
		if x := s.instances[in.ID]; x != nil {
			x.finish.Store(true)
		}
	}
	s.terminate(ctx, fx.Terminate)

	for _, x := range s.instances {
		signal(x.wake) // wake every instance's goroutine, because the hub may have moved to another instance
	}
	s.warnIfUnreachable(ctx)

	for _, o := range fx.Explain {
		s.explain(ctx, o)
	}
	for _, o := range fx.Close {
		if !s.failed(s.close(ctx, o)) {
			s.update(func(time.Time) { s.plan.Closed(o) })
		}
	}

	for _, o := range fx.Launch {
		s.launch(ctx, o)
	}
	if fx.List {
		s.list(ctx)
	}
}

func (s *Renter) list(ctx context.Context) bool {
	l, err := call(ctx, s.client, iaas.Cloud.List, iaas.Filter{Run: s.Run.Name, Site: s.config.Name})
	if !s.failed(err) {
		s.listed(l)
	}
	return err == nil
}

func (s *Renter) listed(l iaas.Listing) {
	s.update(func(time.Time) {
		s.epoch = l.Now.Add(-s.uptime())
		s.plan.Listed(l)
	})
	s.record(l.Resources...)
	if s.account.Trial == nil {
		return
	}
	for _, t := range l.Resources {
		for o, state := range s.orders {
			if t.Kind == iaas.KindInstance && t.Order == o.Number {
				s.account.Trial.observe(l.Now, t, state.sent)
			}
		}
	}
}

// record adds resources to the ledger once their IDs are known. Unrecorded resources can still be found by
// their tags.
func (s *Renter) record(resources ...iaas.Resource) {
	for _, t := range resources {
		if s.entries[t.ID] != 0 {
			continue
		}
		entry, err := s.Run.Ledger.Declare(record.Resource{Site: s.config.Name, Kind: record.KindRented, Details: record.Details{Name: string(t.Kind), ID: t.ID}})
		if !s.failed(err) {
			s.entries[t.ID] = entry
			s.failed(s.Run.Ledger.Confirm(entry, nil))
		}
	}
}

// recordGone records the final cost of terminated instances and marks them as removed in the ledger.
func (s *Renter) recordGone(list []*budget.Instance) {
	for _, in := range list {
		if x := s.instances[in.ID]; x != nil {
			x.cancel()
			delete(s.instances, in.ID)
		}
		s.failed(s.Run.Ledger.Confirm(s.entries[in.ID], func(w *record.Details) { w.Type, w.Cost = in.Type, in.Cost.Dollars() }))
		s.failed(s.markRemoved(func(m record.Resource) bool { return m.Details.ID == in.ID || m.Host == in.ID }))
	}
}

func (s *Renter) terminate(ctx context.Context, list []*budget.Instance) {
	if len(list) > 0 {
		s.concludeTrial(ctx)
	}
	var ids []string
	var resources []iaas.Resource
	for _, in := range list {
		ids, resources = append(ids, in.ID), append(resources, in.Resource)
	}
	s.release(ids)
	if len(list) == 0 {
		return
	}
	if err := s.client.remove(ctx, resources); gat.ClassOf(err) == gat.NotFound || !s.failed(err) {
		s.update(func(time.Time) { s.plan.Terminated(list) })
	}
}

func (s *Renter) tags(order int, expires time.Time) iaas.Tags {
	begun := s.Run.Ledger.Header()
	return iaas.Tags{Run: s.Run.Name, Site: s.config.Name, Owner: begun.User + "@" + begun.Machine, Order: order, Expires: expires}
}

// updateFirewall ensures that the firewall exists and allows connections from this machine. It does nothing
// at the provider if the site names existing firewalls.
func (s *Renter) updateFirewall(ctx context.Context, expires time.Time) error {
	want := iaas.Firewall{Tags: s.tags(0, expires), Network: s.offer.Network, Allow: allowOf(s.config), Port: s.Request.PublicPort, Labels: s.config.Cloud.Rules.Labels}
	if s.firewall.Run == "" {
		entry, err := s.Run.Ledger.Declare(record.Resource{Site: s.config.Name, Kind: record.KindOrder, Details: record.Details{Name: want.Name(), Account: s.client.account}})
		if err != nil {
			return err
		}
		s.firewall = want
		defer s.Run.Ledger.Confirm(entry, nil) //nolint:errcheck // an unconfirmed entry is enough for the cleanup
	}

	s.firewallChecked = time.Now()
	if len(s.config.Cloud.Rules.Firewalls) > 0 {
		return nil
	}

	got, err := callWithRetry(context.WithoutCancel(ctx), s.client, iaas.Cloud.Admit, want)
	if err != nil {
		return err
	}
	if s.firewall.ID != "" && !slices.Equal(got.Allow, s.firewall.Allow) {
		s.note("this machine's address changed, so the firewall now allows %v", got.Allow)
	}

	s.firewall = got
	s.record(iaas.Resource{Kind: iaas.KindFirewall, ID: got.ID})
	return nil
}

// prepare creates the pilot binary, the firewall and the host key that a request for instances needs, and
// records the request in the run's resource ledger.
func (s *Renter) prepare(ctx context.Context, o *budget.Order) error {
	arch := o.Types[0].Arch
	if err := s.Hosts.Build(ctx, "linux/"+arch); err != nil {
		return err
	}

	if s.firewall.ID == "" || time.Since(s.firewallChecked) > firewallCheckInterval {
		if err := s.updateFirewall(ctx, o.Expires); err != nil {
			return err
		}
	}

	key, err := bootstrap.NewKey()
	if err != nil {
		return err
	}
	state := &order{boot: bootstrap.Boot{Run: s.Run.Name, Expires: o.Expires, Lifetime: o.Lifetime, Traffic: o.Traffic, Spot: o.Spot, Role: s.config.Cloud.Rules.Role,
		Port: s.Request.PublicPort, Allow: s.firewall.Allow, Inner: s.offer.Inner, Host: key, User: s.user}}
	state.sent = iaas.Order{Tags: s.tags(o.Number, o.Expires), Count: o.Count, Types: o.Names(), Spot: o.Spot, Fleet: s.offer.Fleets,
		Image: s.offer.Images[arch], GiB: s.offer.gib, Subnets: s.offer.Subnets, Firewall: s.firewall.ID, UserData: state.boot.UserData(), Rules: s.config.Cloud.Rules}
	if s.account.Trial != nil {
		state.sent.Expires = o.Expires.Add(-trialWindow)
	}

	if err := errors.Join(state.sent.Validate(), ctx.Err()); err != nil {
		return err
	}

	what := record.Details{Name: state.sent.Name(), Cost: (o.Each * iaas.Money(o.Count)).Dollars()}
	if state.entry, err = s.Run.Ledger.Declare(record.Resource{Site: s.config.Name, Kind: record.KindOrder, Details: what}); err != nil {
		return err
	}

	market := "the provider"
	if o.Spot {
		market = "the spot market"
	}
	s.note("asks %s for %s", market, s.offer.text(o.Quote))
	if len(s.orders) == 0 {
		s.note("prices are from %s; results that are not downloaded by %s are lost with their instance", s.offer.Source, time.Now().Add(s.remainingLifetime(o)).Format("Mon 15:04"))
	}
	s.orders[o] = state
	return nil
}

// remainingLifetime returns the remaining lifetime of an order's instances.
func (s *Renter) remainingLifetime(o *budget.Order) (d time.Duration) {
	s.locked(func(now time.Time) { d = o.Expires.Sub(now) })
	return d
}

func (s *Renter) launch(ctx context.Context, o *budget.Order) {
	if s.orders[o] == nil {
		if err := s.prepare(ctx, o); err != nil {
			r := iaas.Refusal{Cause: iaas.Unknown, Text: format.OneLine(err)}
			if gat.ClassOf(err) == gat.Transient && s.failed(err) {
				r.Cause = iaas.Busy
			}
			s.update(func(now time.Time) { s.plan.Launched(now, o, r) })
			return
		}
	}

	state := s.orders[o]
	// Wait for the provider's reply even after Ctrl-C, so that the cleanup cannot run before the instances
	// are created.
	a, err := call(context.WithoutCancel(ctx), s.client, iaas.Cloud.Launch, state.sent)
	if s.failed(err) {
		s.unansweredAt = time.Now()
		s.update(func(time.Time) { s.plan.Unanswered(o) })
		return
	}

	state.created = append(state.created, a.Created...)
	s.record(a.Created...)
	if a.Refusal.Cause == iaas.Busy {
		s.failed(errors.New(a.Refusal.Text))
	}
	s.update(func(now time.Time) { s.plan.Launched(now, o, a.Refusal) })
}

// explain passes the state of an order's fleet to the planner.
func (s *Renter) explain(ctx context.Context, o *budget.Order) {
	var progress iaas.Progress
	for _, t := range s.orders[o].created {
		switch t.Kind {
		case iaas.KindInstance: // without a fleet, the provider starts as many instances as its capacity allows
			progress.Refusal = iaas.Refusal{Cause: iaas.Capacity, Text: "it started only a part of the request"}
		case iaas.KindFleet:
			p, err := call(ctx, s.client, iaas.Cloud.Explain, t.ID)
			if gat.ClassOf(err) != gat.NotFound && !s.failed(err) { // a new fleet may not be visible yet
				progress = p
			}
		}
	}
	s.update(func(now time.Time) { s.plan.Explained(now, o, progress) })
}

// close removes the fleet (the provider's group of instances) and the launch template that an order
// created.
func (s *Renter) close(ctx context.Context, o *budget.Order) error {
	state := s.orders[o]
	if state == nil {
		return nil // the order was never sent
	}

	l, err := call(ctx, s.client, iaas.Cloud.List, iaas.Filter{Run: s.Run.Name, Site: s.config.Name, All: true})
	if err != nil {
		return err
	}

	old := o.Lifetime-s.remainingLifetime(o) > 2*iaas.Lag
	done := make(map[string]bool)
	for _, t := range slices.Concat(l.Resources, state.created) {
		isFleetPart := t.Kind == iaas.KindFleet || t.Kind == iaas.KindTemplate
		if t.Order != o.Number || done[t.ID] || !isFleetPart {
			continue
		}

		done[t.ID] = true
		if t.State != iaas.Gone {
			if err := s.client.remove(ctx, []iaas.Resource{t}); err != nil && (!old || gat.ClassOf(err) != gat.NotFound) {
				return err
			}
		}
		state.created = slices.DeleteFunc(state.created, func(m iaas.Resource) bool { return m.ID == t.ID })
		s.failed(s.markRemoved(func(m record.Resource) bool { return m.Details.ID == t.ID }))
	}
	return nil
}
