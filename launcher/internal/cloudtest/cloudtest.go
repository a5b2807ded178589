// Package cloudtest provides a cloud provider in memory. It is for tests of code that rents or removes
// instances, and works inside [testing/synctest].
//
// Unlike a real provider, it never terminates an instance by itself. A test therefore sees every instance
// that the code under test has forgotten.
package cloudtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
)

// Properties of every provider.
const (
	Price   = 6 * iaas.Dollar // hourly price of the only instance type, which has one core
	Account = "1111"          // the account that owns all resources
	Address = "192.0.2.1"     // the address that all instances share, unless Behavior.Boot is set
)

// Behavior changes how a [Provider] responds. The zero value is a provider without faults.
type Behavior struct {
	OtherAccount bool // new logins belong to another account, which has no resources
	NoFleets     bool
	NoAddresses  bool // new instances never get an address
	Unlisted     bool // listings omit instances, as they may during [iaas.Lag]
	NewFirewalls bool // firewalls are pending, and listings omit them

	ClockAhead time.Duration // difference between the provider's clock and this machine's
	Price      iaas.Money    // replaces [Price], unless it is 0
	Refusal    iaas.Cause    // why orders are refused
	Traits     []iaas.Trait

	ListErr   error
	RemoveErr error
	ReplyErr  error // returned by Launch after it has executed the order

	// BeforeDescribe is called for each query. It must not call the provider.
	BeforeDescribe func(iaas.Query)

	// BeforeLaunch is called when an order arrives. It may block.
	BeforeLaunch func(context.Context, iaas.Order)

	// BeforeRemove is called when a request for a removal arrives. It must not call the provider.
	BeforeRemove func(context.Context, []iaas.Resource)

	// Boot is called for each new instance, and returns its address. It must not call the provider.
	Boot func(id string, o iaas.Order) netip.Addr
}

// A Provider is the backend for the scheme "ec2". The zero value is ready for use. It is safe for
// concurrent use.
type Provider struct {
	mu        sync.Mutex
	behavior  Behavior
	resources []iaas.Resource
	orders    []iaas.Order
}

// Set replaces the provider's behavior.
func (p *Provider) Set(b Behavior) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.behavior = b
}

// Add creates a resource and returns its ID.
func (p *Provider) Add(kind iaas.Kind, tags iaas.Tags) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.add(iaas.Resource{Kind: kind, Tags: tags}).ID
}

func (p *Provider) add(r iaas.Resource) iaas.Resource {
	r.ID = p.nextID()
	p.resources = append(p.resources, r)
	return r
}

func (p *Provider) nextID() string { return fmt.Sprint("id-", len(p.resources)) }

// Terminate ends an instance, as if it had powered off.
func (p *Provider) Terminate(id string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.remove(id)
}

// Existing returns the IDs of the resources that have not been removed, oldest first. If kinds are
// given, it returns only resources of those kinds.
func (p *Provider) Existing(kinds ...iaas.Kind) (ids []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.resources {
		if r.State != iaas.Gone && (len(kinds) == 0 || slices.Contains(kinds, r.Kind)) {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// Orders returns the orders that the provider has executed.
func (p *Provider) Orders() []iaas.Order {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.orders)
}

// Schemes implements [gat.Backend].
func (*Provider) Schemes() []string { return []string{"ec2"} }

// Check implements [gat.Backend].
func (*Provider) Check(*url.URL) error { return nil }

// Open implements [gat.Backend]. The login is an [iaas.Cloud].
func (p *Provider) Open(context.Context, gat.Target) (gat.Login, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.behavior.OtherAccount {
		return &login{Provider: new(Provider), account: "2222"}, nil
	}
	return &login{Provider: p, account: Account}, nil
}

type login struct {
	gat.Login // nil, because a cloud accepts no jobs
	*Provider
	account string
}

func (*login) Err() error   { return nil }
func (*login) Close() error { return nil }

func (*login) Explain(context.Context, string) (iaas.Progress, error)   { return iaas.Progress{}, nil }
func (*login) Diagnose(context.Context, string) (iaas.Diagnosis, error) { return iaas.Diagnosis{}, nil }

func (l *login) Describe(_ context.Context, q iaas.Query) (iaas.Catalogue, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.behavior.BeforeDescribe != nil {
		l.behavior.BeforeDescribe(q)
	}

	return iaas.Catalogue{
		Types:   []iaas.Type{{Name: "small", Arch: "amd64", Cores: 1, Memory: 8 << 30, Price: cmp.Or(l.behavior.Price, Price)}},
		Images:  map[string]iaas.Image{"amd64": {ID: "image"}},
		Subnets: []string{"subnet"},
		Fees:    iaas.Fees{Out: iaas.Cent},
		Traits:  l.behavior.Traits,
		Fleets:  !l.behavior.NoFleets,
	}, nil
}

func (l *login) Admit(_ context.Context, f iaas.Firewall) (iaas.Firewall, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f.Pending = l.behavior.NewFirewalls
	for _, r := range l.resources {
		if r.Name() == f.Name() && r.State != iaas.Gone {
			f.ID = r.ID
			return f, nil
		}
	}

	f.ID = l.add(iaas.Resource{Kind: iaas.KindFirewall, Tags: f.Tags}).ID
	return f, nil
}

func (l *login) Launch(ctx context.Context, o iaas.Order) (iaas.Answer, error) {
	l.mu.Lock()
	b := l.behavior
	l.mu.Unlock()
	if b.BeforeLaunch != nil {
		b.BeforeLaunch(ctx, o)
	}

	if err := o.Validate(); err != nil {
		return iaas.Answer{}, err
	}
	if b.Refusal != "" {
		return iaas.Answer{Refusal: iaas.Refusal{Cause: b.Refusal, Text: string(b.Refusal)}}, nil
	}

	created := l.execute(o)
	if b.ReplyErr != nil {
		return iaas.Answer{}, b.ReplyErr
	}
	return iaas.Answer{Created: created}, nil
}

// execute creates the resources of an order, and returns those that the reply names.
func (p *Provider) execute(o iaas.Order) (created []iaas.Resource) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if o.Fleet && slices.ContainsFunc(p.orders, func(old iaas.Order) bool { return old.Name() == o.Name() }) {
		return nil
	}
	p.orders = append(p.orders, o)

	instance := iaas.Resource{Kind: iaas.KindInstance, Tags: o.Tags, Type: o.Types[0], Firewalls: o.Firewalls()}
	if !p.behavior.NoAddresses {
		instance.Public = netip.MustParseAddr(Address)
		instance.Private = netip.MustParseAddr(Address)
	}
	for range o.Count {
		if p.behavior.Boot != nil {
			instance.Public = p.behavior.Boot(p.nextID(), o)
			instance.Private = instance.Public
		}
		created = append(created, p.add(instance))
	}
	if !o.Fleet {
		return created
	}

	return []iaas.Resource{
		p.add(iaas.Resource{Kind: iaas.KindTemplate, Tags: o.Tags}),
		p.add(iaas.Resource{Kind: iaas.KindFleet, Tags: o.Tags}),
	}
}

func (l *login) List(ctx context.Context, f iaas.Filter) (iaas.Listing, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := cmp.Or(ctx.Err(), l.behavior.ListErr); err != nil {
		return iaas.Listing{}, err
	}

	listing := iaas.Listing{Now: time.Now().Add(l.behavior.ClockAhead), Account: l.account}
	for _, r := range l.resources {
		selected := f.Run == "" || (r.Run == f.Run && r.Site == f.Site)
		visible := f.All && r.State != iaas.Gone
		if r.Kind == iaas.KindInstance {
			visible = !l.behavior.Unlisted
		}
		if r.Kind == iaas.KindFirewall && l.behavior.NewFirewalls {
			visible = false
		}
		if selected && visible {
			listing.Resources = append(listing.Resources, r)
		}
	}
	return listing, nil
}

func (l *login) Remove(ctx context.Context, list []iaas.Resource) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.behavior.BeforeRemove != nil {
		l.behavior.BeforeRemove(ctx, list)
	}

	err := cmp.Or(ctx.Err(), l.behavior.RemoveErr)
	if err != nil {
		return err
	}

	for _, r := range list {
		err = cmp.Or(l.remove(r.ID), err)
	}
	return err
}

func (p *Provider) remove(id string) error {
	i := slices.IndexFunc(p.resources, func(r iaas.Resource) bool { return r.ID == id })
	if i < 0 {
		return &gat.Error{Class: gat.NotFound, Err: errors.New("no such resource")}
	}
	target := &p.resources[i]

	for j, r := range p.resources {
		switch {
		case r.Kind != iaas.KindInstance || r.State == iaas.Gone: // only a live instance can depend on the resource
		case slices.Contains(r.Firewalls, id):
			return errors.New("an instance uses the firewall")
		case target.Kind == iaas.KindFleet && r.Name() == target.Name():
			p.resources[j].State = iaas.Gone
		}
	}
	target.State = iaas.Gone
	return nil
}

var _ iaas.Cloud = (*login)(nil)
