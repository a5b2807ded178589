package cloud

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/bootstrap"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A savedRenter is the state with which the next launcher takes over a site's instances. It contains their SSH keys.
type savedRenter struct {
	Plan     budget.SavedPlanner
	Limit    iaas.Money
	Account  string
	Network  string
	Firewall iaas.Firewall
	Allow    []netip.Prefix // see [allowOf]
	Jump     string         // the URL of the jump host, if there is one
	User     bootstrap.Key
	Orders   map[int]savedInstance // by number
}

type savedInstance struct {
	Entry int // see order.entry
	Host  bootstrap.Key
}

func (renter *Renter) savedPath() string {
	return filepath.Join(keysDir(renter.Run, renter.config.Name), "orders.json")
}

// save stores the state for [Renter.TakeOver].
func (renter *Renter) save() error {
	saved := savedRenter{
		Account:  renter.client.account,
		Network:  renter.offer.Network,
		Firewall: renter.firewall,
		Allow:    allowOf(renter.config),
		User:     renter.user,
		Orders:   make(map[int]savedInstance),
	}
	if jump := renter.config.Cloud.Jump; jump != nil {
		saved.Jump = jump.String()
	}
	renter.locked(func(time.Time) {
		saved.Plan = renter.plan.Save()
		saved.Limit = renter.limit
	})
	for o, state := range renter.orders {
		saved.Orders[o.Number] = savedInstance{state.entry, state.boot.Host}
	}

	data, err := json.Marshal(saved)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(renter.savedPath()), 0o700); err != nil {
		return err
	}
	return disk.WriteFile(renter.savedPath(), data, 0o600)
}

func (renter *Renter) load() (saved savedRenter, err error) {
	data, err := os.ReadFile(renter.savedPath())
	if errors.Is(err, fs.ErrNotExist) {
		return saved, budget.ErrTakenOver
	}
	if err == nil {
		err = json.Unmarshal(data, &saved)
	}
	if err != nil {
		return saved, hint.Errorf(fmt.Errorf("read the run's list of instances: %w", err), "to terminate them, run zorilla gc %s", renter.Run.Name)
	}
	return saved, nil
}

// TakeOver replaces [Renter.Start] in a launcher that continues the run of another. The renter then uses and releases
// the existing instances, but rents no others. The instance with the ID head has run the hub. TakeOver returns
// [budget.ErrTakenOver] if nothing was rented. After any error, [Renter.Finish] leaves the instances running, and
// TakeOver may be called again.
func (renter *Renter) TakeOver(ctx context.Context, head string) error {
	renter.running <- struct{}{}
	defer func() { <-renter.running }()
	defer renter.locked(func(time.Time) { renter.started = true })

	saved, err := renter.load()
	if err != nil {
		return err
	}

	renter.logOut() // of a failed call
	if renter.client, err = Open(ctx, renter.Gat, renter.config.Name, renter.config.URLs[0], renter.warn); err != nil {
		return err
	}
	if renter.jump, err = logInToJump(ctx, renter.Gat, renter.config); err != nil {
		return err
	}

	renter.client.account = saved.Account
	l, err := callWithRetry(ctx, renter.client, iaas.Cloud.List, iaas.Filter{Run: renter.Run.Name, Site: renter.config.Name})
	if err != nil {
		return err
	}

	renter.takenOver = true
	renter.user = saved.User
	renter.firewall = saved.Firewall
	renter.offer.Network = saved.Network
	for _, m := range renter.Run.Ledger.All() {
		if m.Site == renter.config.Name && m.Kind == record.KindRented {
			renter.entries[m.Details.ID] = m.Seq
		}
	}

	var orders []*budget.Order
	renter.locked(func(time.Time) {
		renter.plan, orders = renter.account.budget.TakeOver(saved.Plan, l, head)
		renter.limit = saved.Limit
	})
	for _, o := range orders {
		if s, sent := saved.Orders[o.Number]; sent {
			renter.orders[o] = &order{entry: s.Entry, boot: bootstrap.Boot{Host: s.Host, User: saved.User}}
		}
	}
	renter.listed(l)
	return nil
}

// The retries of a step on an earlier launcher's instance.
const (
	maxAdoptTries   = 5
	adoptRetryDelay = 5 * time.Second
)

// retryIfAdopted calls step, and repeats it after an error if an earlier launcher has rented the instance. The error
// would terminate an instance that may hold results. Failures while the instance accepts no login are not counted.
func (i *instance) retryIfAdopted(ctx context.Context, step func() error) error {
	err := step()
	if err == nil || !i.s.takenOver || ctx.Err() != nil {
		return err
	}

	i.s.warn(fmt.Sprintf("cannot take over instance %s, retrying: %s", i.ID, format.OneLine(err)))
	for tries := 1; err != nil && tries < maxAdoptTries && backoff.Sleep(ctx, adoptRetryDelay); {
		if !i.broken() || i.login.Gat.Login(ctx) == nil {
			err = step()
			tries++
		}
	}
	return err
}

// Close ends the logins to the provider and the instances. Without a call of [Renter.Finish], the instances continue
// for the next launcher, and Close reports their cost. The context of [Renter.Loop] must have ended.
func (renter *Renter) Close() {
	renter.running <- struct{}{}
	defer func() { <-renter.running }()

	for _, x := range renter.instances {
		x.cancel()
	}
	renter.wg.Wait()
	renter.logOut()
	renter.warnOfExposure()
}
