package check

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// The scripts run at a host by /bin/sh; their arguments are data.
var (
	//go:embed check.sh
	checkScript string
	//go:embed check_java.sh
	checkJavaScript string
	//go:embed check_network.sh
	checkNetworkScript string
)

// glanceScript is all that a look at a host runs there, as one command. Arguments: the
// sites file's scratch directory, the directory that is said to be shared, the lines of
// setup; each may be empty.
func glanceScript() string {
	part := func(name, args, text string) string {
		return "echo '== " + name + "'\n(\nset -- " + args + "\n" + text + "\n)\n"
	}
	return "# Looks at a host for zorilla sites check; leaves nothing.\n" +
		part("around", `"$2"`, checkNetworkScript+checkScript) + part("host", `- "$1" 0 ""`, host.ProbeScript) + part("java", `"$3"`, "shell=$(command -v bash) || shell=/bin/sh # as for the pilots\nexec \"$shell\" -c "+shellquote.Word(checkJavaScript)+" sh \"$@\"")
}

// Bounds on looking at sites.
const (
	checkSites   = 64               // at a time; their logins are made sites.maxLogins at a time
	checkProbes  = 32               // probes at a time, which may wait in queues
	checkHosts   = 10               // hosts behind a site's own, at a time
	checkLogin   = 20 * time.Second // for one login
	checkTimeout = 60 * time.Second // for a site with all that is behind it
	checkSilence = 15 * time.Second // it is given up for a site that does not answer
	checkWork    = 45 * time.Second // the same of a script that has begun there
)

// SiteCheck is what a look at a site told, without leaving anything there.
type SiteCheck struct {
	Site   string   `json:"site"`
	Usable bool     `json:"usable"`
	Wrong  []string `json:"wrong,omitempty"` // why it is not usable
	Notes  []string `json:"notes,omitempty"` // what else the user should know, a sentence each

	URL      string  `json:"url,omitempty"`      // the one that led there
	By       string  `json:"login_by,omitempty"` // by what right, such as "key ~/.ssh/id_ed25519"; see [gat.Described]
	Login    float64 `json:"login_s,omitempty"`  // how long that took, without the wait for others
	Host     string  `json:"host,omitempty"`     // the name it gives itself
	Platform string  `json:"platform,omitempty"` // such as "linux/amd64"
	Cores    int     `json:"cores,omitempty"`
	Memory   int64   `json:"memory,omitempty"`  // bytes
	Scratch  string  `json:"scratch,omitempty"` // directory that a run would use
	Free     int64   `json:"free,omitempty"`    // bytes there
	Kind     string  `json:"kind,omitempty"`    // type of the file system there, such as "ext4", "tmpfs" or "nfs4"

	Busy     float64  `json:"busy_cores,omitempty"` // that are in use
	BusyGPUs []string `json:"busy_gpus,omitempty"`  // numbers of those that are

	// ClockOffset is how far its clock is ahead of ours, to a few tenths of a second
	// and what a round trip takes.
	ClockOffset float64 `json:"clock_offset_s"`

	// Forwarding is "yes" or "no": whether the server opens connections for us. It is
	// empty where that is not known.
	Forwarding string `json:"forwarding,omitempty"`

	// Outbound is "route" where the host has a route to everywhere and "none" where it has
	// not. Nothing is sent to find out, so a firewall may still drop what leaves.
	Outbound string `json:"outbound,omitempty"`

	// Network is how a job gets a network of its own on this host, as far as its settings tell:
	// "seccomp", "namespaces" or "none". Compute nodes may differ.
	Network string `json:"network,omitempty"`

	// Policy is what the host's administrator allows, in words; empty: everything.
	Policy string `json:"policy,omitempty"`

	Java        []JavaCheck `json:"java,omitempty"`
	JavaModules []string    `json:"java_modules,omitempty"` // that bring Java

	Behind []HostCheck `json:"hosts,omitempty"` // hosts behind the site's own
	Queue  *QueueCheck `json:"queue,omitempty"` // of a site with a queueing system
	Probe  *ProbeCheck `json:"probe,omitempty"` // what a worker saw there, if one was sent
}

// JavaCheck is one Java runtime.
type JavaCheck struct {
	Version string `json:"version"` // as it calls itself, such as "17.0.15"
	Path    string `json:"path"`
}

// HostCheck is what a look at a host behind the site's own told.
type HostCheck struct {
	Host     string `json:"host"`
	Platform string `json:"platform,omitempty"`
	Cores    int    `json:"cores,omitempty"`
	Scratch  string `json:"scratch,omitempty"`
	Free     int64  `json:"free,omitempty"`
	Error    string `json:"error,omitempty"`
}

// QueueCheck describes a queueing system.
type QueueCheck struct {
	Scheduler     string       `json:"scheduler"`
	Version       string       `json:"version,omitempty"`
	Queues        []QueueLimit `json:"queues,omitempty"`
	AccountNeeded bool         `json:"account_needed"`
	Accounts      []string     `json:"accounts,omitempty"` // that the user may charge, where they can be told
	Shared        string       `json:"shared,omitempty"`   // a directory that head node and compute nodes are taken to share
}

// QueueLimit is one queue of a queueing system. Numbers that are not known are 0.
type QueueLimit struct {
	Name     string  `json:"name"`
	Default  bool    `json:"default,omitempty"`
	Walltime float64 `json:"max_walltime_s,omitempty"`
	Nodes    int     `json:"nodes,omitempty"`
	Free     int     `json:"free_slots"`
	Slots    int     `json:"slots,omitempty"`
	State    string  `json:"state,omitempty"`
	Usable   bool    `json:"usable"`
	Why      string  `json:"why,omitempty"` // why not
}

// Options say how to look at sites.
type Options struct {
	sites.Access

	// Found, if set, is told of each site as soon as it has been looked at, one at a time.
	Found func(SiteCheck)

	// Probe, if set, is asked for the report of a worker sent to each site that
	// a look finds usable.
	Probe func(ctx context.Context, site *sites.Site) ProbeCheck

	config gat.SiteConfig // that all sites share
}

// Sites logs in to the sites, some at a time, and tells what works there, in
// the order of sites. It leaves nothing behind and submits no job, unless
// Probe does. It takes some seconds, and bounded time whatever the sites do.
func Sites(ctx context.Context, sites []*sites.Site, o Options) []SiteCheck {
	checks := make([]SiteCheck, len(sites))
	o.config = o.Config()
	var wg sync.WaitGroup
	var telling sync.Mutex
	semaphore, probes := make(chan struct{}, checkSites), make(chan struct{}, checkProbes)
	for i, site := range sites {
		wg.Go(func() {
			semaphore <- struct{}{}
			checks[i] = checkSite(ctx, site, o)
			<-semaphore
			if err := provision.CheckPublicHub(sites, site); err != nil {
				checks[i].wrong("%v", err)
			}
			traits := provision.TraitsOf(site)
			if o.Probe != nil && traits.NeedsPublicHub {
				checks[i].note("no job was sent: the site cannot run one without another site's hub")
			} else if o.Probe != nil && traits.Paid {
				checks[i].note("no job was sent: that would cost money")
			} else if checks[i].Usable && o.Probe != nil {
				probes <- struct{}{}
				defer func() { <-probes }()
				p := o.Probe(ctx, site)
				checks[i].Probe = &p
				if p.Error != "" {
					checks[i].wrong("probe: %s", p.Error)
				}
			}
			if o.Found != nil {
				telling.Lock()
				defer telling.Unlock()
				o.Found(checks[i])
			}
		})
	}
	wg.Wait()
	return checks
}

// wrong notes a reason why a site is not usable.
func (c *SiteCheck) wrong(format string, args ...any) {
	c.Usable = false
	c.Wrong = append(c.Wrong, strings.Join(strings.Fields(fmt.Sprintf(format, args...)), " "))
}

func (c *SiteCheck) note(format string, args ...any) {
	c.Notes = append(c.Notes, strings.Join(strings.Fields(fmt.Sprintf(format, args...)), " "))
}

// siteOf is a site to look at.
func (o *Options) siteOf(site *sites.Site, took *atomic.Int64) (*gat.Site, error) {
	cfg := o.config
	cfg.Name, cfg.URLs, cfg.Retries, cfg.LoginTimeout = site.Name, site.URLs, -1, checkLogin
	cfg.Observe = func(op gat.Operation) {
		if op.Op == gat.OpLogIn && op.Site == site.Name {
			took.Store(int64(op.Took))
		}
	}
	return gat.NewSite(cfg)
}

func checkSite(ctx context.Context, site *sites.Site, o Options) (c SiteCheck) {
	c = SiteCheck{Site: site.Name, Usable: true}
	traits := provision.TraitsOf(site)
	if !traits.Remote && runtime.GOOS == "windows" { // no shell to ask
		c.URL, c.Platform, c.Cores = site.URLs[0].String(), runtime.GOOS+"/"+runtime.GOARCH, runtime.NumCPU()
		return c
	}
	if traits.Paid {
		c.cloud(ctx, site, o)
		return c
	}
	var took atomic.Int64
	g, err := o.siteOf(site, &took)
	if err != nil {
		c.wrong("%v", err)
		return c
	}
	defer g.Close()
	if err := g.Login(ctx); err != nil {
		c.wrong("%s", gat.TrimSite(site.Name, err.Error()))
		return c
	}
	c.URL, c.By = g.Via(), g.How()
	c.Login = time.Duration(took.Load()).Seconds()
	if site.Look {
		if site, err = site.Looked(ctx, g); err != nil {
			c.wrong("%s", gat.TrimSite(c.Site, err.Error()))
			return c
		}
		c.URL, traits = site.URLs[0].Redacted(), provision.TraitsOf(site)
		if traits.Scheduler != "" {
			c.note("it has %s, so pilots go through its queue; ssh://%s means the host itself", traits.Scheduler, site.URLs[0].Host)
		}
	} else if traits.Remote && traits.LoginRunsPilots {
		defer c.unqueued(ctx, g, site)
	}

	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if !traits.Shell {
		info, err := g.Describe(ctx)
		c.queue(site, info, err, host.Facts{}, surroundings{})
		return c
	}
	ctx, watchdog := host.WithWatchdog(ctx, checkSilence, checkWork)
	defer watchdog.Stop()
	head := &host.Host{Name: site.Name, Gat: g, Scratch: site.Scratch}
	var saw glance
	var info gat.QueueInfo
	var sawErr, queueErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		saw, sawErr = look(ctx, head, site)
		watchdog.Answered()
	})
	if traits.Scheduler != "" {
		wg.Go(func() { info, queueErr = g.Describe(ctx) })
	}
	if traits.Remote {
		wg.Go(func() { c.Forwarding = forwarding(ctx, g) })
	}
	wg.Go(func() { c.Behind = checkBehind(ctx, g, site) })
	var public error
	if site.Public != "" {
		wg.Go(func() { public = host.CallPublic(ctx, o.Dial, site.Public) })
	}
	wg.Wait()

	c.facts(site, saw.facts, cmp.Or(sawErr, saw.factsErr))
	c.surroundings(saw.around)
	c.inUse(site, saw.around)
	if c.Forwarding == "no" {
		c.note("the server does not forward connections; what is behind it is reached through a hub or a command there")
	}
	c.Java, c.JavaModules = saw.javas, saw.modules
	if sawErr == nil {
		c.java(site, saw.javaErr)
	}
	c.behind()
	switch {
	case site.Public == "":
	case errors.Is(public, syscall.ECONNREFUSED):
		c.note("public: connections get to %s, where a hub will listen", site.Public)
	case public == nil:
		c.note("public: something listens at %s already: a hub of a run of yours, or another program, for which the hub needs another port", site.Public)
	default:
		c.note("public: %v", public)
	}
	if traits.Scheduler != "" {
		c.queue(site, info, queueErr, saw.facts, saw.around)
		if _, err := provision.Render(o.Backends, site, provision.SampleJob(site)); err != nil {
			c.wrong("%v", err)
		}
	}
	return c
}

// unqueued warns of a host that is to be used by itself, and has a queueing system. It comes after all
// else: a server may allow one session at a time.
func (c *SiteCheck) unqueued(ctx context.Context, g *gat.Site, site *sites.Site) {
	name, _ := g.FindQueue(ctx) // one that nobody can use is none to warn of
	if name == "" {
		return
	}
	u := *site.URLs[0]
	u.Scheme = name + "+" + u.Scheme
	c.note("it has %s, and workers would run on this host itself, which may be a login node for all; to go through the queue write %s", name, u.Redacted())
}

// forwarding finds out whether a server opens connections for us.
func forwarding(ctx context.Context, g *gat.Site) string {
	conn, err := g.Forward(ctx, "tcp", nobody)
	switch {
	case err == nil:
		conn.Close()
		return "yes"
	case errors.Is(err, gat.ErrForwarding):
		return "no"
	case errors.Is(err, gat.ErrCannot), ctx.Err() != nil:
		return ""
	}
	select {
	case <-g.Broken():
		return ""
	default:
		return "yes" // it tried, and nobody listens there
	}
}

// nobody is where nobody listens: a server that forwards connections says so.
const nobody = "127.0.0.1:1"

// clockSlack is how far a clock may be off before it is worth a word.
const clockSlack = time.Minute

// lookOnly is the session for which a look at a host makes nothing.
const lookOnly = "-"

// facts takes over what the look at the site's host told.
func (c *SiteCheck) facts(site *sites.Site, f host.Facts, err error) {
	traits := provision.TraitsOf(site)
	c.Host, c.Platform, c.Cores = f.Hostname, f.Platform, f.Cores
	if f.Platform != "" {
		if d := f.Denial(traits.Hub, traits.LoginRunsPilots); d != nil {
			c.Policy = "denied"
			c.wrong("%v", d)
		} else {
			c.Policy = f.Policy.Bounds()
			if c.Policy != "" {
				c.note("its administrator allows %s", c.Policy)
			}
		}
	}
	if err != nil {
		text := gat.TrimSite(site.Name, err.Error())
		if traits.Scheduler != "" { // the pilots run, and look for scratch, elsewhere
			c.note("on its own host: %s", text)
			return
		}
		c.wrong("%s", text)
		return
	}
	c.Scratch, c.Free, c.Kind = f.Base, f.Free, f.FS
	if traits.Remote && f.Platform != "linux/amd64" && f.Platform != "linux/arm64" {
		c.wrong("it is %s; pilots run on linux/amd64 and linux/arm64: name hosts of these in hosts = [...], or leave the site out", f.Platform)
	}
	for _, r := range f.Refused {
		c.note("scratch %s", r)
	}
}

// checkBehind looks at the hosts behind the site's own.
func checkBehind(ctx context.Context, g *gat.Site, site *sites.Site) []HostCheck {
	checks := make([]HostCheck, len(site.Hosts))
	var wg sync.WaitGroup
	semaphore := make(chan struct{}, checkHosts)
	for i, name := range site.Hosts {
		wg.Go(func() {
			semaphore <- struct{}{}
			defer func() { <-semaphore }()
			checks[i] = lookBehind(ctx, g, site, name)
		})
	}
	wg.Wait()
	return checks
}

// lookBehind looks at one host behind a site's own.
func lookBehind(ctx context.Context, g *gat.Site, site *sites.Site, name string) HostCheck {
	c := HostCheck{Host: name}
	inner, err := g.Inner(ctx, name, nil)
	if errors.Is(err, gat.ErrForwarding) {
		inner, err = g.Inner(ctx, name, host.RelayThrough(g))
	}
	if err != nil {
		c.Error = err.Error()
		return c
	}
	defer inner.Close()
	h := &host.Host{Name: inner.Name(), Gat: inner, Scratch: site.Scratch}
	if err := h.Look(ctx, lookOnly, 0, nil); err != nil {
		c.Error = err.Error()
	}
	c.Platform, c.Cores, c.Scratch, c.Free = h.Platform, h.Cores, h.Base, h.Free
	return c
}

// behind says what follows from the hosts behind the site's own.
func (c *SiteCheck) behind() {
	bad := 0
	for i, h := range c.Behind {
		if h.Error == "" {
			continue
		}
		c.Behind[i].Error = strings.Join(strings.Fields(h.Error), " ")
		bad++
		if bad <= 3 {
			c.note("host %s: %s", h.Host, h.Error)
		}
	}
	switch {
	case bad > 0 && bad == len(c.Behind):
		c.wrong("none of the %d hosts can be used", bad)
	case bad > 3:
		c.note("%d more hosts cannot be used", bad-3)
	}
}
