package cloud

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Defaults of a cloud site.
const (
	defaultIdle       = 3 * time.Minute
	defaultStopBefore = 2 * time.Minute

	defaultLifetime = 4 * time.Hour
	lifetimeMargin  = 15 * time.Minute // added to a job's wall time to get an instance's lifetime; also the shortest useful lifetime
	bootTime        = 8 * time.Minute  // minimum time by which an instance's lifetime must exceed the job's wall time, for booting and shutting down
	throttledBoot   = 10 * time.Minute // additional time for the boot script on an instance that gets only a part of its cores
	maxPowerOn      = 20 * time.Minute // limit for [iaas.Trait.PowerOn]
	systemGiB       = 8
	gpuImageGiB     = 75 // size of the default image for GPUs, for plans that do not ask the provider
	defaultScratch  = 20 << 30
)

var errNoCap = hint.Errorf(errors.New("cloud instances need a spending cap"), "add --max-cost 5 to allow five US dollars")

func queryOf(site *sites.Site, job sites.Needs) iaas.Query {
	c := site.Cloud
	return iaas.Query{Types: c.Types, Image: c.Image, Subnets: c.Subnets, GPU: job.GPUs+site.GPUs > 0, Priced: c.Price > 0, Rules: c.Rules}
}

// An offer is a provider's catalogue, together with the instance types and limits that apply to a job.
type offer struct {
	iaas.Catalogue
	config budget.Config
	gib    int           // size of each disk in GiB
	setup  time.Duration // the part of config.SlowBoot during which the boot script runs
}

// allowSlowBoot gives all instances the time that the slowest of the named types needs. Other types are never slow.
func (o *offer) allowSlowBoot(names []string) {
	var powerOn time.Duration
	for _, name := range names {
		trait := iaas.TraitOf(o.Traits, name)
		powerOn = max(powerOn, min(trait.PowerOn, maxPowerOn))
		if trait.Baseline > 0 {
			o.setup = throttledBoot
		}
	}
	o.config.SlowBoot = powerOn + o.setup
}

// throttled returns a warning for each of the offered types that gets only a part of its cores.
func (o offer) throttled() (warnings []string) {
	for _, t := range o.config.Types {
		if baseline := iaas.TraitOf(o.Traits, t.Name).Baseline; baseline > 0 {
			text := fmt.Sprintf("%s is burstable, and runs at its baseline of %g%% of each core, because the spending cap would not cover CPU credits", t.Name, baseline)
			warnings = append(warnings, hint.Add(text, "for full speed, choose another type, such as --set type=c7i-flex.large"))
		}
	}
	return warnings
}

// offerOf chooses the instance types that suit a job. If the catalogue lists no images, it does not check
// that an image exists for each type's architecture.
func (a *Account) offerOf(r *sites.PilotRequest, cat iaas.Catalogue) (offer, error) {
	site := r.Site
	job := a.Job
	c := site.Cloud
	if c.Rules.Private {
		cat.Fees.Address = 0
	}

	o := offer{Catalogue: cat, gib: systemGiB, config: budget.Config{
		Fees:      cat.Fees,
		Cap:       c.MaxCost,
		Instances: r.Count(),
		Workers:   r.MaxWorkers,
		Lifetime:  cmp.Or(c.Lifetime, defaultLifetime),
		Traffic:   c.Traffic,
		After:     r.After,
		Idle:      cmp.Or(c.Idle, a.Idle, defaultIdle),
		Linger:    a.Idle > 0,
		Private:   c.Rules.Private,
		Spot:      c.Spot,
		Fleets:    cat.Fleets,
		PublicHub: r.PublicPort != 0,
	}}

	cfg := &o.config
	o.allowSlowBoot(c.Types)
	cfg.MinLifetime = min(cfg.Lifetime, lifetimeMargin+cfg.SlowBoot)
	if job.Walltime > 0 {
		cfg.Lifetime = cmp.Or(c.Lifetime, job.Walltime+lifetimeMargin+cfg.SlowBoot)
		cfg.MinLifetime = job.Walltime + bootTime + cfg.SlowBoot
	}
	if c.Lifetime == 0 {
		cfg.HeadLifetime = min(cmp.Or(site.Lease, a.Lease), ca.MaxAbsence)
	}
	if a.Trial != nil {
		a.Trial.configure(cfg)
	}

	gpus := max(job.GPUs, site.GPUs)
	switch {
	case cfg.MinLifetime > cfg.Lifetime:
		err := fmt.Errorf("the instance lifetime of %s is too short for the job's wall time", format.FormatDuration(cfg.Lifetime))
		return o, hint.Errorf(err, "add --set %s.lifetime=%s, or more", site.Name, format.FormatDuration(cfg.MinLifetime))
	case c.Price > 0:
		o.Source = "the site's price setting"
	}

	types, err := candidates(site, job, cat)
	if err != nil {
		return o, err
	}

	if gpus > 0 && cat.Images == nil {
		o.gib = gpuImageGiB
	}
	for _, image := range cat.Images {
		o.gib = max(o.gib, image.GiB)
	}
	scratch := a.Scratch(site)
	o.gib += int(scratch>>30) + 1
	needs := job.PerWorker()
	err = hint.Errorf(errors.New("no instance type with a known price fits the job"), "add --set %[1]s.type=TYPE --set %[1]s.price=DOLLARS_PER_HOUR, or choose another region", site.Name)
	priceHint := "add --set " + site.Name + ".price=DOLLARS_PER_HOUR"
	for _, t := range types {
		// Estimate the resources that a pilot would offer on this type. A pilot offers nine tenths of the
		// memory that the kernel leaves free, which is about five sixths of the total.
		cores := cmp.Or(site.Cores, t.Cores)
		has := wire.Offer{Slots: uint32(cmp.Or(site.Slots, cores)), Cores: uint32(cores), Memory: cmp.Or(site.Memory, t.Memory/6*5), Disk: scratch, GPUs: uint32(cmp.Or(site.GPUs, t.GPUs))}
		slots, fits := flood.PerWorker(&has, &needs)

		why := ""
		t.Price = cmp.Or(c.Price, t.Price)
		tooSmall := !fits || t.Cores < site.Cores || t.Memory < site.Memory || t.GPUs < gpus
		switch {
		case cat.Images != nil && cat.Images[t.Arch].ID == "":
			why = fmt.Sprintf("has an %s processor, but %s is for a different architecture", t.Arch, cmp.Or(c.Image, "the default image"))
		case len(job.Platforms) > 0 && !slices.Contains(job.Platforms, "linux/"+t.Arch):
			why = fmt.Sprintf("is linux/%s, but the program runs on %s", t.Arch, strings.Join(job.Platforms, ", "))
		case tooSmall:
			why = fmt.Sprintf("is too small for the job: it has %d cores, %s of memory and %d GPUs", t.Cores, bytesize.Format(t.Memory), t.GPUs)
		case t.Price <= 0 || t.Price > iaas.MaxMoney:
			why = hint.Add("has no known price", priceHint)
		default:
			cfg.Types = append(cfg.Types, budget.Type{Name: t.Name, Arch: t.Arch, Cores: t.Cores, Workers: int(has.Slots) / slots, Hourly: t.Price + cat.Fees.Address + cat.Fees.Disk*iaas.Money(o.gib)})
		}
		if why != "" && len(c.Types) > 0 {
			err = fmt.Errorf("instance type %s %s", t.Name, why)
		}
	}

	if len(cfg.Types) == 0 {
		return o, err
	}
	return o, nil
}

// candidates returns the instance types that the site names, or else all ordinary types of one
// architecture. That is x86-64 unless the program or the image is for arm64, because the dependencies of a
// script are more likely to exist for x86-64.
func candidates(site *sites.Site, job sites.Needs, cat iaas.Catalogue) (list []iaas.Type, err error) {
	c := site.Cloud
	arch := "amd64"
	if (cat.Images != nil && cat.Images[arch].ID == "") || slices.Equal(job.Platforms, []string{"linux/arm64"}) {
		arch = "arm64"
	}

	if len(c.Types) == 0 {
		return slices.DeleteFunc(slices.Clone(cat.Types), func(t iaas.Type) bool {
			unneededGPUs := t.GPUs > 0 && job.GPUs+site.GPUs == 0
			return t.Special || t.Arch != arch || unneededGPUs
		}), nil
	}

	for _, name := range c.Types {
		switch i := slices.IndexFunc(cat.Types, func(t iaas.Type) bool { return t.Name == name }); {
		case i >= 0:
			list = append(list, cat.Types[i])
		case c.Price > 0 && site.Cores > 0 && site.Memory > 0:
			list = append(list, iaas.Type{Name: name, Arch: arch, Cores: site.Cores, Memory: site.Memory, GPUs: site.GPUs})
		default:
			err := fmt.Errorf("unknown instance type %s", name)
			return nil, hint.Errorf(err, "if the type exists, add --set %[1]s.cores=N --set %[1]s.memory=SIZE --set %[1]s.price=DOLLARS_PER_HOUR", site.Name)
		}
	}
	return list, nil
}

// A quote describes instances for the user.
type quote struct {
	budget.Quote
	extension time.Duration // how much longer one of the instances lives, which runs the hub
}

// total returns the most that the instances can cost.
func (q quote) total() iaas.Money { return q.Total() + q.Hourly().For(q.extension) }

// quote returns the instances that limit buys for the whole job. If it buys none, the error states the
// price of the cheapest type.
func (o offer) quote(limit iaas.Money, job sites.Needs) (quote, error) {
	site := (&budget.Budget{Cap: limit}).Add(o.config)
	for _, least := range []int{job.Min, 1} {
		if q := site.Quote(job.Workers, least); q.Count > 0 {
			return quote{q, site.Extension(q, 0)}, nil
		}
	}
	t := slices.MinFunc(o.config.Types, func(a, b budget.Type) int { return cmp.Compare(a.Hourly, b.Hourly) })
	err := fmt.Errorf("the spending cap of %v is too low to rent one instance for %s and pay for its traffic: %s costs %v an hour", limit, format.FormatDuration(o.config.MinLifetime), t.Name, t.Hourly)
	return quote{}, hint.Errorf(err, "raise the cap with --max-cost DOLLARS, and with --set max_cost=DOLLARS if the site has its own cap")
}

// text describes the number, types, lifetime and cost of a quote's instances for the user.
func (o offer) text(q quote) string {
	life := format.FormatDuration(q.Lifetime)
	if q.Lifetime < o.config.Lifetime*9/10 {
		life += " (reduced from " + format.FormatDuration(o.config.Lifetime) + " by the spending cap or the lifetime of the hub's instance)"
	}

	headLife := format.FormatDuration(q.Lifetime + q.extension)
	switch {
	case q.extension > 0 && q.Count == 1:
		life = headLife
	case q.extension > 0:
		life += " (" + headLife + " for the hub's instance)"
	}
	return fmt.Sprintf("%d %s of %s at up to %v an hour each, with a lifetime of %s and %s of outgoing traffic: at most %v",
		q.Count, format.Plural(q.Count, "instance"), strings.Join(q.Names(), " or "), q.Hourly(), life, bytesize.Format(q.Traffic), q.total())
}

// extras describes the parts of an instance that its hourly price includes.
func (o offer) extras() string {
	if o.config.Private {
		return fmt.Sprintf("a %d GiB disk, but no fees of a NAT gateway", o.gib)
	}
	return fmt.Sprintf("a %d GiB disk and a public address", o.gib)
}

const withoutFleets = `only timers inside the instances enforce the spending cap: an instance that hangs or never runs its user-data costs money until this run or "zorilla gc" terminates it`

// warnings returns the warnings for the user about the provider and the offered types.
func (o offer) warnings() []string {
	list := slices.Concat(o.Warnings, o.throttled())
	if !o.Fleets {
		list = append(list, "the provider does not support fleets, so "+withoutFleets)
	}
	return list
}

// limitOf returns the lower of the site's spending cap and the run's cap, all. A cap of zero is not set.
func limitOf(site *sites.Site, all iaas.Money) iaas.Money {
	return min(cmp.Or(all, site.Cloud.MaxCost), cmp.Or(site.Cloud.MaxCost, all))
}

// A Plan describes the instances that a site would rent if no other site had room. Amounts are US dollars.
type Plan struct {
	Cap      float64  `json:"cap_usd"`
	Count    int      `json:"instances,omitempty"` // 0 means none, or unknown without asking the provider
	Types    []string `json:"types,omitempty"`
	Hourly   float64  `json:"usd_per_hour,omitempty"` // price of each instance
	Lifetime float64  `json:"lifetime_s,omitempty"`
	Ceiling  float64  `json:"ceiling_usd,omitempty"` // maximum cost of all these instances

	HubLifetime float64 `json:"hub_lifetime_s,omitempty"` // of the instance that runs the hub, if that is longer

	Steps     []string `json:"-"`
	MainSteps []string `json:"-"` // the steps about the cost, and about problems
}

// Plan describes what a site would rent, using the price list on this machine.
func (a *Account) Plan(r *sites.PilotRequest, backends []gat.Backend) *Plan {
	site := r.Site
	job := a.Job
	all := a.Cap
	limit := limitOf(site, all)
	p := &Plan{Cap: limit.Dollars()}
	step := func(format string, args ...any) { p.Steps = append(p.Steps, fmt.Sprintf(format, args...)) }
	mainStep := func(format string, args ...any) {
		step(format, args...)
		p.MainSteps = append(p.MainSteps, fmt.Sprintf(format, args...))
	}

	switch {
	case limit == 0:
		mainStep("%v", errNoCap)
	case all == 0:
		mainStep("ask for your approval to spend up to %v; without a terminal, start no instances unless you add --max-cost", limit)
	default:
		mainStep("spend at most %v in total, including replacement instances", limit)
	}

	scheme := site.URLs[0].Scheme
	backend := gat.Serving(backends, scheme)
	if b, ok := backend.(buildable); ok && !b.Installed() {
		mainStep("%s", binary.DescribeBackend(scheme))
	}

	var cat iaas.Catalogue
	if b, ok := backend.(iaas.Priced); ok {
		cat = b.Prices(site.URLs[0])
	}
	o, err := a.offerOf(r, cat)
	if limit == 0 { // the user has set no spending cap, so choose the instances as if the cap were unlimited
		limit = iaas.MaxMoney
		o.config.Traffic = cmp.Or(o.config.Traffic, 1e9)
	}
	if err != nil {
		mainStep(`cannot choose an instance type offline ("zorilla sites check" asks the provider): %v`, err)
	} else if q, err := o.quote(limit, job); err != nil {
		mainStep("%v", err)
	} else {
		p.Count = q.Count
		p.Types = q.Names()
		p.Hourly = q.Hourly().Dollars()
		p.Lifetime = q.Lifetime.Seconds()
		p.Ceiling = q.total().Dollars()
		if q.extension > 0 {
			p.HubLifetime = (q.Lifetime + q.extension).Seconds()
		}
		mainStep("rent %s", o.text(q))
		step("prices are from %s, and include %s", o.Source, o.extras())
	}

	for _, text := range o.throttled() {
		mainStep("%s", text)
	}
	if c := site.Cloud; c.Image == "" && queryOf(site, job).GPU {
		step("boot Amazon's Deep Learning Base image, which has the GPU drivers")
	}
	if jump := site.Cloud.Jump; jump != nil {
		step("log in to the private addresses of the instances through %s", jump.Host)
	}
	if r.PublicPort != 0 {
		mainStep("start one instance immediately for the public hub, and run it until the job ends; relayed data counts towards its traffic quota")
	}

	step("terminate each instance after %s without work, or at the end of its lifetime; results that are not downloaded by then are lost", format.FormatDuration(o.config.Idle))
	if cat.Fleets {
		step("let the instances' fleet expire at the same time, so that the provider also terminates instances that hang")
	} else {
		mainStep("if this provider does not support fleets, %s", withoutFleets)
	}
	return p
}

// Check asks the provider whether a site can be used, and logs in to its jump host. It returns notes on the
// site, and the permissions that it could not verify. It creates nothing.
func (c *Client) Check(ctx context.Context, cfg gat.SiteConfig, site *sites.Site) (notes, unverified []string, err error) {
	q := queryOf(site, sites.Needs{})
	cat, err := call(ctx, c, iaas.Cloud.Describe, q)
	if err != nil {
		return nil, nil, err
	}

	request := site.Request()
	o, err := new(Account).offerOf(&request, cat)
	if err != nil {
		return nil, nil, err
	}

	t := slices.MinFunc(o.config.Types, func(a, b budget.Type) int { return cmp.Compare(a.Hourly, b.Hourly) })
	q.Rights = true
	q.Sample = iaas.Sample{Type: t.Name, Arch: t.Arch, GiB: o.gib}
	q.Priced = true // the prices are known by now
	tried, err := call(ctx, c, iaas.Cloud.Describe, q)
	if err != nil {
		return nil, nil, fmt.Errorf("check the permissions for an instance of %s: %w", t.Name, err)
	}

	jump, err := logInToJump(ctx, cfg, site)
	if err != nil {
		return nil, nil, err
	}
	if jump != nil {
		jump.Close()
	}

	l, err := call(ctx, c, iaas.Cloud.List, iaas.Filter{All: true})
	if err != nil {
		return nil, nil, err
	}

	notes = append(notes, fmt.Sprintf("%s costs %v an hour including %s (price from %s), and boots image %q", t.Name, t.Hourly, o.extras(), o.Source, cat.Images[t.Arch].Name))
	notes = append(notes, o.warnings()...)
	if n := len(slices.DeleteFunc(l.Resources, func(t iaas.Resource) bool { return t.Kind != iaas.KindInstance || t.State == iaas.Gone })); n > 0 {
		text := fmt.Sprintf("Zorilla runs currently rent %d %s there", n, format.Plural(n, "instance"))
		notes = append(notes, hint.Add(text, "run zorilla gc to list their owners"))
	}
	return notes, tried.Unverified, nil
}
