package check

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

//go:embed check_deep.sh
var checkDeepScript string

// ProbeCheck is the report of a probe, a small worker that describes the node on which it runs.
type ProbeCheck struct {
	Waited   float64     `json:"waited_s"`           // seconds from the start of the run until the first pilot joined
	Host     string      `json:"host,omitempty"`     // the name of the node
	Platform string      `json:"platform,omitempty"` // as uname reports it
	Slots    int         `json:"slots,omitempty"`    // slots that the pilot offered
	Cores    int         `json:"cores,omitempty"`    // cores that the worker may use
	Memory   int64       `json:"memory,omitempty"`   // total bytes of the node
	Scratch  string      `json:"scratch,omitempty"`  // directory of the worker
	Free     int64       `json:"free,omitempty"`     // free bytes in Scratch
	Network  string      `json:"network,omitempty"`  // how a job would get a private network; see [SiteCheck.Network]
	Sandbox  string      `json:"sandbox,omitempty"`  // the level of sandbox; see [SiteCheck.Sandbox]
	Python   string      `json:"python,omitempty"`
	Java     []JavaCheck `json:"java,omitempty"`
	Link     string      `json:"link,omitempty"`     // type of the pilot's connection: direct, ssh, routed...; see [record.OverlayLink]
	Hub      bool        `json:"hub,omitempty"`      // the pilot's connection that Link describes leads to a hub
	Verified []string    `json:"verified,omitempty"` // for a cloud, the properties of the provider that were verified
	Error    string      `json:"error,omitempty"`

	Failures hint.Failures `json:"failures,omitempty"` // the parts of Error
}

// withError returns c with the reason why the test job failed.
func (c ProbeCheck) withError(err error) ProbeCheck {
	c.Failures = format.Flattened(err)
	c.Error = c.Failures.String()
	return c
}

// Limits of the test job that [ProbeSite] runs.
const (
	probeWalltime    = 3 * time.Minute        // wall time requested from a queueing system
	probeTimeout     = time.Minute            // timeout for the test job, counted from when its pilot joins
	linkPollInterval = 150 * time.Millisecond // interval between queries for the type of the pilot's connection
	maxLinkPolls     = 40
	maxProbeOut      = 64 << 10 // approximate limit on the worker's output, in bytes
)

// ProbeOptions configure the session of a probe. The fields are those of [runner.Config].
type ProbeOptions struct {
	sites.Access
	State     string
	Pilot     string
	SelfPilot bool
	Version   string
	Command   []string
	MaxCost   iaas.Money
	Listen    string // used only for a site that needs a public hub
}

// ProbeSite runs one worker on one pilot of a site and returns the worker's report. The argument wait is
// the timeout for a pilot to join. The probe is recorded as a normal run, so "zorilla gc" can remove any
// leftovers.
//
// At a cloud, the worker runs until its instance's fleet has expired (see [cloud.Trial]), and wait is not used.
func ProbeSite(ctx context.Context, site *sites.Site, wait time.Duration, o ProbeOptions) ProbeCheck {
	p := &probe{ctx: ctx, stop: make(chan struct{}), began: time.Now()}
	dir, err := os.MkdirTemp("", "zorilla-probe-")
	if err != nil {
		return ProbeCheck{}.withError(err)
	}
	defer disk.Remove(dir) //nolint:errcheck // a leftover temporary directory does not change the result

	app := filepath.Join(dir, "probe.sh")
	if err := os.WriteFile(app, []byte(checkDeepScript+checkNetworkScript+checkSandboxScript+checkRuntimesScript), 0o700); err != nil {
		return ProbeCheck{}.withError(err)
	}

	cfg := runner.Config{
		Access:    o.Access,
		Sites:     []*sites.Site{reduceForProbe(site)},
		State:     o.State,
		Settings:  workload.Settings{Pilot: o.Pilot, MaxCost: o.MaxCost},
		SelfPilot: o.SelfPilot,
		Version:   o.Version,
		Command:   o.Command,
		Events:    p.event,
	}
	if provision.TraitsOf(site).NeedsPublicHub {
		cfg.Listen = o.Listen
	}
	if provision.TraitsOf(site).Paid {
		p.trial = &cloud.Trial{Concluded: p.trialConcluded}
		p.notify = o.Notify
		cfg.Trial = p.trial
		wait = gat.DefaultAskTimeout + cloud.TrialTime
	}

	p.timer = time.AfterFunc(wait, p.timeOut)
	p.overlay = func(run string) (record.Overlay, error) {
		state, err := record.OpenState(cfg.State)
		if err != nil {
			return record.Overlay{}, err
		}
		launcher, err := control.OpenRun(state, run)
		if err != nil {
			return record.Overlay{}, err
		}
		ctx, cancel := context.WithTimeout(ctx, control.RunTimeout)
		defer cancel()
		return launcher.Overlay(ctx)
	}

	job := workload.Job{App: app, Workers: 1, Out: filepath.Join(dir, "out")}
	result := runner.Run(ctx, cfg, job, runner.Options{}, runner.Stopper{Graceful: p.stop, Now: p.stop})
	p.timer.Stop()
	p.polling.Wait()
	return p.conclude(result, wait)
}

// reduceForProbe returns a copy of site that is reduced to one pilot with a short wall time.
func reduceForProbe(site *sites.Site) *sites.Site {
	one := *site
	one.Pilots = 1
	one.After = 0
	one.Cache = sites.Cache{} // a check leaves nothing behind
	one.Sandbox = false       // the test job inspects the host
	if len(one.Hosts) > 1 {
		one.Hosts = one.Hosts[:1]
	}
	if provision.TraitsOf(site).Scheduler != "" && (one.Walltime == 0 || one.Walltime > probeWalltime) {
		one.Walltime = probeWalltime
	}
	if provision.TraitsOf(site).Paid {
		one.Cloud.PublicHub = false
		one.StopBefore = 10 * time.Second
	}
	if one.Shape == gat.Multi {
		one.Shape = gat.Single
	}
	return &one
}

// A probe holds the state of one call of [ProbeSite].
type probe struct {
	ctx     context.Context
	began   time.Time
	stop    chan struct{} // closed when the probe is complete or has timed out
	timer   *time.Timer
	overlay func(run string) (record.Overlay, error)
	polling sync.WaitGroup
	trial   *cloud.Trial // nil unless the site is a cloud
	notify  func(string) // reports the progress of a trial; may be nil

	mu       sync.Mutex
	check    ProbeCheck
	out      bytes.Buffer
	site     record.SiteChanged // last state of the site before any timeout
	timedOut bool               // the probe timed out
	polled   bool               // the queries for the type of the pilot's connection have finished
	expiring bool               // the worker has run, and the trial waits for its fleet to expire
	done     bool               // the probe was stopped because it is complete
}

// timeOut stops the probe after a timeout.
func (p *probe) timeOut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.timedOut && !p.done {
		p.timedOut = true
		close(p.stop)
	}
}

// finish stops the probe if the worker's output is complete and polling of the link has finished. A trial
// continues until it is concluded. The caller must hold p.mu.
func (p *probe) finish() {
	complete := p.polled && p.outputComplete()
	ending := p.timedOut || p.done || p.expiring
	if !complete || ending {
		return
	}
	if p.trial != nil {
		p.expiring = true
		p.timer.Reset(cloud.TrialTime)
		p.say("the test job has run; waiting a few minutes for the provider to end the instance")
		return
	}
	p.done = true
	close(p.stop)
}

func (p *probe) outputComplete() bool { return bytes.HasSuffix(p.out.Bytes(), []byte("\nend\n")) }

// trialConcluded stops the probe if its worker has run. Otherwise the run fails by itself, with a better
// explanation.
func (p *probe) trialConcluded() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.outputComplete() && !p.timedOut && !p.done {
		p.done = true
		close(p.stop)
	}
}

// say reports the progress of a trial. The caller must hold p.mu.
func (p *probe) say(text string) {
	if p.notify != nil {
		p.notify("site " + p.site.Site + ": " + text)
	}
}

func (p *probe) event(e record.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch d := e.Data.(type) {
	case record.SiteChanged:
		if !p.timedOut {
			p.site = d
		}
	case record.PilotChanged:
		if d.Role == wire.RolePilot && d.State == record.PilotUp && p.check.Waited == 0 {
			p.check.Waited = e.Time.Sub(p.began).Seconds()
			p.check.Slots = d.Slots
			p.timer.Reset(probeTimeout)
			p.polling.Go(func() { p.pollLink(p.ctx, e.Run, d.Node) })
		}
	case record.Noted:
		p.say(format.WithHints(d.Text, d.Hints))
	case record.Warned:
		if !p.expiring { // the loss of the instance is expected then
			p.say(format.WithHints(d.Text, d.Hints))
		}
	case record.OutputWritten:
		if p.out.Len() < maxProbeOut && d.Stream == record.Stdout {
			p.out.Write(d.Data)
			p.finish()
		}
	}
}

// pollLink polls the overlay for the type of a pilot's link. It needs several polls, because the pilot may
// reach the launcher before its hub has reported the link.
func (p *probe) pollLink(ctx context.Context, run, node string) {
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.polled = true
		p.finish()
	}()

	tick := time.NewTicker(linkPollInterval)
	defer tick.Stop()
	for range maxLinkPolls {
		o, err := p.overlay(run)
		if err != nil && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, os.ErrDeadlineExceeded) {
			return // the run has ended
		}

		link, hub := linkOf(o, node)
		p.mu.Lock()
		p.check.Link = link
		p.check.Hub = hub
		p.mu.Unlock()
		if link != "" && link != wire.PathRouted.String() && link != wire.PathUnknown.String() {
			return
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// linkOf returns the type of a node's connection in the overlay network, such as direct or routed, and
// whether it leads to a hub. It prefers a connection to a hub.
func linkOf(o record.Overlay, node string) (path string, toHub bool) {
	hubs := make(map[string]bool)
	for _, n := range o.Nodes {
		hubs[n.ID] = n.Role == wire.RoleHub
	}
	for _, l := range o.Links {
		hub := hubs[l.A] || hubs[l.B]
		touchesNode := l.A == node || l.B == node
		if touchesNode && (hub || path == "") {
			path = l.Path
			toHub = hub
		}
	}
	return path, toHub
}

// conclude parses the worker's output and returns the result of the probe.
func (p *probe) conclude(r runner.Result, wait time.Duration) ProbeCheck {
	p.mu.Lock()
	defer p.mu.Unlock()

	c := p.check
	for line := range strings.Lines(p.out.String()) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch key {
		case "host":
			c.Host = value
		case "sandbox":
			c.Sandbox = value
		case "network":
			c.Network, _, _ = strings.Cut(value, " ")
		case "platform":
			c.Platform = value
		case "cores":
			c.Cores, _ = strconv.Atoi(value)
		case "memory":
			kib, _ := strconv.ParseInt(value, 10, 64)
			c.Memory = kib << 10
		case "free":
			kib, _ := strconv.ParseInt(value, 10, 64)
			c.Free = kib << 10
		case "scratch":
			c.Scratch, _, _ = strings.Cut(value, "/s-"+r.Run) // the user's base directory on the node
		case "python":
			c.Python = value
		case "java":
			version, path, _ := strings.Cut(value, " ")
			c.Java = append(c.Java, JavaCheck{version, path})
		}
	}

	var unproved error
	if p.trial != nil && p.outputComplete() {
		c.Verified, unproved = p.trial.Result()
		p.done = true // the run may have failed first, because its only instance has ended
	}

	switch {
	case unproved != nil:
		return c.withError(unproved)
	case p.timedOut && c.Waited == 0:
		text := fmt.Sprintf("no pilot joined within %v, and the site's state is %s%s", wait, p.site.State, format.Because(p.site.Reason))
		return c.withError(hint.Failures{{Text: text, Hints: p.site.Hints}}.Err())
	case p.timedOut:
		return c.withError(fmt.Errorf("the worker did not finish within %v", probeTimeout))
	case !p.done && p.trial != nil && p.site.Error != "":
		return c.withError(p.site.Failures.Err())
	case !p.done && r.Err != nil:
		return c.withError(r.Err)
	case !p.done && r.Outcome != record.OutcomeOK:
		return c.withError(fmt.Errorf("the worker exited with status %d", r.Exit))
	case len(r.Report.Leftovers) > 0:
		n := len(r.Report.Leftovers)
		err := fmt.Errorf("%d %s may remain at the site", n, format.Plural(n, "resource"))
		return c.withError(hint.Errorf(err, "run zorilla gc %s", r.Run))
	}
	return c
}
