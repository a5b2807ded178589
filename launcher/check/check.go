package check

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/errno"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// The shell scripts that inspect a host. They run there under /bin/sh, and never evaluate their arguments
// as code.
var (
	//go:embed check.sh
	checkScript string
	//go:embed check_runtimes.sh
	checkRuntimesScript string
	//go:embed check_network.sh
	checkNetworkScript string
	//go:embed check_sandbox.sh
	checkSandboxScript string
)

// inspectScript returns the single script that checks a host. The script takes two arguments, either of
// which may be empty: the scratch directory from the sites file, and [host.SeekShared]. It reads the setup
// lines from its standard input.
func inspectScript() string {
	part := func(name, args, text string) string {
		return "echo '== " + name + "'\n(\nset -- " + args + "\n" + text + "\n)\n"
	}
	return "# Inspects a host for zorilla sites check. It creates no files.\n" +
		"gat_setup=$(cat)\n" +
		part("around", "", checkNetworkScript+checkSandboxScript+checkScript) + part("host", `- "$1" 0 "" "$2"`, host.ProbeScript) + part("java", "", "export gat_setup\nshell=$(command -v bash) || shell=/bin/sh # as for the pilots\nexec \"$shell\" -c "+shellquote.Word(checkRuntimesScript)+" sh")
}

// Concurrency limits and timeouts of site checks.
const (
	checkSites     = 64               // sites at a time; sites.maxLogins limits their logins
	checkProbes    = 32               // test jobs at a time, which may wait in a scheduler's queue
	checkHosts     = 10               // hosts behind one site's login host that are checked at a time
	loginTimeout   = 20 * time.Second // timeout of one login
	checkTimeout   = 60 * time.Second // timeout for a site, including its inner hosts
	silenceTimeout = 15 * time.Second // timeout for a site that does not respond
	scriptTimeout  = 45 * time.Second // timeout for a site that does not respond after a script has started there
)

// SiteCheck is the result of checking one site. The check leaves nothing behind there.
type SiteCheck struct {
	Site     string        `json:"site"`
	Usable   bool          `json:"usable"`
	Problems hint.Failures `json:"problems,omitempty"` // reasons why the site is not usable
	Notes    hint.Failures `json:"notes,omitempty"`    // further information for the user, one sentence each

	// Warnings are those Notes that the user may have to act on. The other notes are details.
	Warnings hint.Failures `json:"warnings,omitempty"`

	// Unverified lists the permissions and limits of a cloud account that only a test job can check.
	Unverified []string `json:"unverified,omitempty"`

	// Scheduler is the name of the site's scheduler as URLs have it, such as "slurm". It may be empty.
	Scheduler string `json:"scheduler,omitempty"`

	URL        string  `json:"url,omitempty"`         // the URL that worked
	AuthMethod string  `json:"auth_method,omitempty"` // authentication method, such as "key ~/.ssh/id_ed25519"; see [gat.Described]
	Login      float64 `json:"login_s,omitempty"`     // login duration, excluding the wait for other logins
	Host       string  `json:"host,omitempty"`        // the host's own name
	Platform   string  `json:"platform,omitempty"`    // such as "linux/amd64"
	Cores      int     `json:"cores,omitempty"`
	Memory     int64   `json:"memory,omitempty"`  // bytes
	Scratch    string  `json:"scratch,omitempty"` // directory that a run would use
	Free       int64   `json:"free,omitempty"`    // free bytes in Scratch
	Kind       string  `json:"kind,omitempty"`    // file system type of Scratch, such as "ext4", "tmpfs" or "nfs4"

	Busy     float64  `json:"busy_cores,omitempty"` // number of cores in use
	BusyGPUs []string `json:"busy_gpus,omitempty"`  // indexes of the GPUs in use

	// ClockOffset is how many seconds the host's clock is ahead of the local one. It is accurate to a few
	// tenths of a second plus one round trip.
	ClockOffset float64 `json:"clock_offset_s"`

	// Forwarding is "yes" if the server forwards connections, "no" if it does not, and empty if that is
	// unknown.
	Forwarding string `json:"forwarding,omitempty"`

	// Outbound is "route" if the host has a default route, and "none" if it does not. No packet is sent,
	// so a firewall may still block outgoing traffic.
	Outbound string `json:"outbound,omitempty"`

	// Network is the method by which a job would get a private network on this host, judging by the host's
	// settings: "seccomp", "namespaces" or "none". Compute nodes may differ.
	Network string `json:"network,omitempty"`

	// Sandbox is the level of sandbox that this host can provide: "full", "namespaces", "landlock" or "none".
	Sandbox string `json:"sandbox,omitempty"`
	// Policy describes the limits that the host's administrator has set. It is empty if there are none.
	Policy string `json:"policy,omitempty"`

	Python      string      `json:"python,omitempty"` // version of python3, such as "3.12.3"
	Java        []JavaCheck `json:"java,omitempty"`
	JavaModules []string    `json:"java_modules,omitempty"` // environment modules that provide Java

	InnerHosts []HostCheck `json:"hosts,omitempty"` // results for the hosts that are reached through the site's login host
	Queue      *QueueCheck `json:"queue,omitempty"` // nil if the site has no queueing system
	Probe      *ProbeCheck `json:"probe,omitempty"` // report of the test job, if one was run
}

// JavaCheck is one Java runtime.
type JavaCheck struct {
	Version string `json:"version"` // version as the runtime reports it, such as "17.0.15"
	Path    string `json:"path"`
}

// HostCheck is the result of checking an inner host: a host that is reached through a site's login host.
type HostCheck struct {
	Host     string `json:"host"`
	Platform string `json:"platform,omitempty"`
	Cores    int    `json:"cores,omitempty"`
	Scratch  string `json:"scratch,omitempty"`
	Free     int64  `json:"free,omitempty"`
	Error    string `json:"error,omitempty"`

	Failures hint.Failures `json:"failures,omitempty"` // the parts of Error
}

// QueueCheck describes a queueing system.
type QueueCheck struct {
	Scheduler     string       `json:"scheduler"`
	Version       string       `json:"version,omitempty"`
	Queues        []QueueLimit `json:"queues,omitempty"`
	AccountNeeded bool         `json:"account_needed"`
	Accounts      []string     `json:"accounts,omitempty"` // accounts that the user may charge, if known
	Shared        string       `json:"shared,omitempty"`   // directory assumed to be shared by head node and compute nodes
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
	Reason   string  `json:"reason,omitempty"` // why the queue cannot be used, if Usable is false
}

// Options configures [Sites].
type Options struct {
	sites.Access

	// Listen is the HOST:PORT at which the launcher would be a public hub. It may be empty.
	Listen string

	// Partial is set if a run may have more sites than those that are checked. A missing public hub is
	// then only a warning.
	Partial bool

	// Found, if set, is called with each site's result as soon as it is complete. Calls do not overlap.
	Found func(SiteCheck)

	// Probe, if set, runs a worker at a site and returns its report. It is called only for sites that
	// passed the other checks.
	Probe func(ctx context.Context, site *sites.Site) ProbeCheck

	// Binaries, if set, is asked for the pilot program of each site. A site without one is not usable.
	Binaries provision.Binaries

	// Complete, if set, is called with the description of a site's scheduler, and may prompt the user. The
	// site that it returns is checked against that scheduler in place of the original.
	Complete func(*sites.Site, *QueueCheck) (*sites.Site, error)

	config gat.SiteConfig // settings that all sites share
}

// Sites checks the sites concurrently and returns the results in the order of sites. It leaves nothing
// behind and submits no batch job, unless o.Probe does. It normally takes a few seconds, and timeouts bound its
// duration if a site hangs.
func Sites(ctx context.Context, sites []*sites.Site, o Options) []SiteCheck {
	checks := make([]SiteCheck, len(sites))
	o.config = o.Config()
	var wg sync.WaitGroup
	var foundMu sync.Mutex
	var portMu sync.Mutex // held by the test job that uses the port of o.Listen
	listenErr := o.tryListen()
	semaphore := make(chan struct{}, checkSites)
	probes := make(chan struct{}, checkProbes)

	for i, site := range sites {
		wg.Go(func() {
			semaphore <- struct{}{}
			checks[i] = SiteCheck{Site: site.Name, Usable: true}
			site := checks[i].check(ctx, site, o)
			<-semaphore

			traits := provision.TraitsOf(site)
			listensUntested := o.Listen != "" && o.Probe == nil
			switch err := provision.CheckPublicHub(o.Listen, sites, site); {
			case err != nil && o.Partial:
				checks[i].warn("%v", err)
			case err != nil:
				checks[i].fail("%v", err)
			case traits.NeedsPublicHub && listenErr != nil:
				checks[i].fail("%v", listenErr)
			case traits.NeedsPublicHub && checks[i].Usable && listensUntested:
				checks[i].warn("%s", hint.Add("it was not tested whether the site's nodes can reach "+o.Listen, "to submit a test job, add --deep"))
			}

			if o.Binaries != nil && traits.Remote {
				checks[i].findPilots(ctx, o.Binaries)
			}
			checks[i].resolveWith(ctx, site)

			if o.Probe != nil && traits.NeedsPublicHub && o.Listen == "" {
				checks[i].warn("%s", hint.Add("no test job was submitted, because the site needs a public hub", "if its nodes can reach this machine, add --listen HOST:PORT"))
			} else if checks[i].Usable && o.Probe != nil {
				if traits.NeedsPublicHub {
					portMu.Lock()
					defer portMu.Unlock()
				}
				probes <- struct{}{}
				defer func() { <-probes }()
				p := o.Probe(ctx, site)
				checks[i].Probe = &p
				if err := p.Failures.Err(); err != nil {
					checks[i].fail("the test job failed: %w", err)
				}
			}

			if o.Found != nil {
				foundMu.Lock()
				defer foundMu.Unlock()
				o.Found(checks[i])
			}
		})
	}

	wg.Wait()
	return checks
}

// tryListen returns an error if the port of o.Listen cannot be opened.
func (o *Options) tryListen() error {
	if o.Listen == "" {
		return nil
	}
	l, err := provision.Listen(o.Access, o.Listen)
	if err != nil {
		return err
	}
	return l.Close()
}

// fail marks the site as unusable and records the reason.
func (c *SiteCheck) fail(format string, args ...any) {
	c.Usable = false
	c.Problems = append(c.Problems, flattenf(format, args...)...)
}

// note adds an informational message to the result of the site check.
func (c *SiteCheck) note(format string, args ...any) {
	c.Notes = append(c.Notes, flattenf(format, args...)...)
}

// warn records a note that the user may have to act on.
func (c *SiteCheck) warn(format string, args ...any) {
	c.note(format, args...)
	c.Warnings = append(c.Warnings, c.Notes[len(c.Notes)-1])
}

// flattenf formats a message as [fmt.Errorf] does, and returns it as one failure on one line.
func flattenf(message string, args ...any) hint.Failures {
	return format.Flattened(fmt.Errorf(message, args...))
}

// maxPilotError limits the length of the message about a missing pilot, which may quote a failed build.
const maxPilotError = 300

// findPilots marks the site as unusable if the pilot program for one of its hosts is missing.
func (c *SiteCheck) findPilots(ctx context.Context, binaries provision.Binaries) {
	if c.URL == "" { // the login has failed
		return
	}
	needed := []string{cmp.Or(c.Platform, host.UsualPlatform)}
	for _, h := range c.InnerHosts {
		needed = append(needed, h.Platform)
	}
	for _, platform := range host.Platforms() {
		if !slices.Contains(needed, platform) {
			continue
		}
		if _, err := binaries.Find(ctx, platform); err != nil {
			failures := hint.Of(err)
			text := format.Shortened(strings.ReplaceAll(failures.Text(), "\n", "; "), maxPilotError)
			c.fail("%s", hint.Add(text, strings.Join(failures.Hints(), "; ")))
		}
	}
}

// siteOf returns a [gat.Site] without retries for checking site. The duration of its login is stored in
// took.
func (o *Options) siteOf(site *sites.Site, took *atomic.Int64) (*gat.Site, error) {
	cfg := site.LoginConfig(o.config)
	cfg.Retries = -1
	cfg.LoginTimeout = loginTimeout
	cfg.Observe = func(op gat.Operation) {
		if op.Op == gat.OpLogIn && op.Site == site.Name {
			took.Store(int64(op.Took))
		}
	}
	return gat.NewSite(cfg)
}

// check logs in to a site and inspects it. It returns the site as a run would use it after the login, which may
// detect a scheduler, or show that the site refuses a hub.
func (c *SiteCheck) check(ctx context.Context, site *sites.Site, o Options) *sites.Site {
	traits := provision.TraitsOf(site)
	if !traits.Remote && runtime.GOOS == "windows" { // skip the inspection scripts, because Windows has no shell to run them
		c.URL = site.URLs[0].String()
		c.Platform = runtime.GOOS + "/" + runtime.GOARCH
		c.Cores = runtime.NumCPU()
		return site
	}
	if traits.Paid {
		c.cloud(ctx, site, o)
		return site
	}

	var took atomic.Int64
	g, err := o.siteOf(site, &took)
	if err != nil {
		c.fail("%w", err)
		return site
	}
	defer g.Close()

	if err := g.Login(ctx); err != nil {
		c.fail("%w", gat.WithoutSite(site.Name, err))
		return site
	}
	c.URL = g.Via()
	c.AuthMethod = g.How()
	c.Login = time.Duration(took.Load()).Seconds()

	if site.MayHaveScheduler {
		detected, err := site.DetectScheduler(ctx, g)
		if err != nil {
			c.fail("%w", gat.WithoutSite(c.Site, err))
			return site
		}
		site = detected
		c.URL = site.URLs[0].Redacted()
		traits = provision.TraitsOf(site)
		for _, text := range site.Skipped {
			c.warn("%s", text)
		}
		if traits.Scheduler != "" {
			c.note("%s", hint.Add(fmt.Sprintf("the host has %s, so pilots are submitted to its queue", traits.Scheduler),
				fmt.Sprintf("to run on the host itself, write ssh://%s", site.URLs[0].Host)))
		}
	} else if traits.Remote && traits.LoginRunsPilots {
		defer c.warnIfSchedulerUnused(ctx, g, site)
	}
	c.Scheduler = traits.Scheduler

	if site.MayRefuseShell() {
		usable, refusal, err := site.TryShell(ctx, g)
		if err != nil {
			c.fail("%w", gat.WithoutSite(c.Site, err))
			return site
		}
		if refusal != nil {
			c.warn("%s", provision.RefusedShellText(site, refusal))
		}
		site = usable
		traits = provision.TraitsOf(usable)
	}

	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if !traits.Shell {
		info, err := g.Describe(ctx)
		c.queue(site, o, info, err)
		c.checkShared(ctx, site, nil, host.Facts{})
		return site
	}

	ctx, watchdog := host.WithWatchdog(ctx, silenceTimeout, scriptTimeout)
	defer watchdog.Stop()
	head := &host.Host{Name: site.Name, Gat: g, Scratch: site.Scratch}

	var seen inspection
	var info gat.QueueInfo
	var inspectErr, queueErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		seen, inspectErr = inspect(ctx, head, site)
		watchdog.Answered()
	})
	if traits.Scheduler != "" {
		wg.Go(func() { info, queueErr = g.Describe(ctx) })
	}
	if traits.Remote {
		wg.Go(func() { c.Forwarding = forwarding(ctx, g) })
	}
	wg.Go(func() { c.InnerHosts = checkInnerHosts(ctx, g, site) })
	var cacheErr error
	if site.Cache.Dir != "" && len(site.Hosts) == 0 {
		wg.Go(func() {
			withCache := host.Host{Name: head.Name, Gat: head.Gat, Cache: site.Cache.Dir}
			facts, err := withCache.Inspect(ctx)
			cacheErr = cmp.Or(err, facts.CacheError(head.Name))
		})
	}
	var public error
	if site.Public != "" {
		wg.Go(func() { public = host.DialPublic(ctx, o.Dial, site.Public) })
	}
	wg.Wait()

	c.facts(site, seen.facts, cmp.Or(inspectErr, seen.factsErr))
	if inspectErr == nil && cacheErr != nil {
		c.fail("%v", gat.WithoutSite(site.Name, cacheErr))
	}
	c.recordProperties(seen.properties)
	c.checkSandbox(site)
	c.inUse(site, seen.properties)
	if c.Forwarding == "no" {
		c.note("the ssh server does not forward connections, so inner hosts are reached through a hub or a relay command")
	}
	c.Python = seen.python
	c.Java = seen.javas
	c.JavaModules = seen.modules
	if inspectErr == nil {
		c.java(site, seen.javaErr)
	}
	c.reportInnerHosts()

	switch {
	case site.Public == "": // the site has no public address
	case errno.Is(public, syscall.ECONNREFUSED):
		c.note("the public address %s is reachable, and a hub will listen there", site.Public)
	case public == nil:
		c.warn("%s", hint.Add(fmt.Sprintf("the public address %s is already in use, by the hub of another run or by another program", site.Public),
			fmt.Sprintf("if it is another program, choose another port with --set %s.public=HOST:PORT", site.Name)))
	default:
		c.warn("public address: %v", public)
	}

	if traits.Scheduler != "" {
		site = c.queue(site, o, info, queueErr)
		c.checkShared(ctx, site, head, seen.facts)
		if _, err := provision.Render(o.Backends, site, provision.SampleJob(site)); err != nil {
			c.fail("%w", err)
		}
	}
	return site
}

// warnIfSchedulerUnused adds a note if a host that is configured to run workers directly has a queueing system. It runs
// after all other checks, because a server may allow only one session at a time.
func (c *SiteCheck) warnIfSchedulerUnused(ctx context.Context, g *gat.Site, site *sites.Site) {
	name, _ := g.FindQueue(ctx) // ignore the error: a scheduler that Zorilla does not support needs no warning
	if name == "" {
		return
	}
	u := *site.URLs[0]
	u.Scheme = name + "+" + u.Scheme
	c.warn("%s", hint.Add("the host has "+name+", but workers would run on the host itself, which may be a shared login node", "to use the queue, write "+u.Redacted()))
}

// forwarding tests whether a server forwards connections. It returns a value for SiteCheck.Forwarding.
func forwarding(ctx context.Context, g *gat.Site) string {
	conn, err := g.Forward(ctx, "tcp", closedAddress)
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
		return "yes" // the server tried, and the port is closed
	}
}

// closedAddress is an address at which nothing listens. A server that forwards connections reports a failure to
// connect to it.
const closedAddress = "127.0.0.1:1"

// maxClockOffset is the clock offset above which the check adds a note.
const maxClockOffset = time.Minute

// facts records the facts about the site's login host, or the error from collecting them.
func (c *SiteCheck) facts(site *sites.Site, f host.Facts, err error) {
	traits := provision.TraitsOf(site)
	c.Host = f.Hostname
	c.Platform = f.Platform
	c.Cores = f.Cores
	if f.Platform != "" {
		if d := f.Denial(traits.Hub, traits.LoginRunsPilots); d != nil {
			c.Policy = "denied"
			c.fail("%v", d)
		} else {
			c.Policy = f.Policy.Bounds()
			if c.Policy != "" {
				c.warn("the host's administrator limits runs to %s", c.Policy)
			}
		}
	}

	if err != nil {
		text := gat.WithoutSite(site.Name, err).Error()
		if traits.Scheduler != "" { // only warn, because pilots and their scratch space are on the compute nodes
			c.warn("on the login host: %s", text)
			return
		}
		c.fail("%s", text)
		return
	}

	c.Scratch = f.Base
	c.Free = f.Free
	c.Kind = f.FS
	if traits.Remote && !slices.Contains(host.Platforms(), f.Platform) {
		c.fail("%s", hint.Add(fmt.Sprintf("the host's platform is %s, but pilots run only on linux/amd64 and linux/arm64", f.Platform),
			fmt.Sprintf("name supported hosts with --set %s.hosts=HOST,HOST", site.Name)))
	}
	for _, r := range f.Refused {
		c.note("scratch %s", r)
	}
}

// checkInnerHosts concurrently checks the hosts that are reached through a site's login host.
func checkInnerHosts(ctx context.Context, g *gat.Site, site *sites.Site) []HostCheck {
	checks := make([]HostCheck, len(site.Hosts))
	var wg sync.WaitGroup
	semaphore := make(chan struct{}, checkHosts)
	for i, name := range site.Hosts {
		wg.Go(func() {
			semaphore <- struct{}{}
			defer func() { <-semaphore }()
			checks[i] = checkInnerHost(ctx, g, site, name)
		})
	}
	wg.Wait()
	return checks
}

// checkInnerHost checks one host that is reached through a site's login host.
func checkInnerHost(ctx context.Context, g *gat.Site, site *sites.Site, name string) HostCheck {
	c := HostCheck{Host: name}
	inner, err := g.Inner(ctx, name, nil)
	if errors.Is(err, gat.ErrForwarding) {
		inner, err = g.Inner(ctx, name, host.RelayThrough(g))
	}
	if err != nil {
		c.setError(err)
		return c
	}
	defer inner.Close()
	h := &host.Host{Name: inner.Name(), Gat: inner, Scratch: site.Scratch}
	if err := h.Probe(ctx, host.InspectOnly, 0, nil); err != nil {
		c.setError(err)
	}
	c.Platform = h.Platform
	c.Cores = h.Cores
	c.Scratch = h.Base
	c.Free = h.Free
	return c
}

func (c *HostCheck) setError(err error) {
	c.Failures = format.Flattened(err)
	c.Error = c.Failures.String()
}

// reportInnerHosts adds notes for the inner hosts that failed. The site is unusable if all of them failed.
func (c *SiteCheck) reportInnerHosts() {
	bad := 0
	for _, h := range c.InnerHosts {
		if h.Error == "" {
			continue
		}
		bad++
		if bad <= 3 {
			c.warn("host %s: %w", h.Host, h.Failures.Err())
		}
	}
	switch {
	case bad > 0 && bad == len(c.InnerHosts):
		c.fail("none of the %d hosts can be used", bad)
	case bad > 3:
		c.warn("%d more hosts cannot be used", bad-3)
	}
}
