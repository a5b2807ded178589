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
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

//go:embed check_deep.sh
var checkDeepScript string

// ProbeCheck is what one small worker saw where it ran.
type ProbeCheck struct {
	Waited   float64     `json:"waited_s"`           // from the start of the run to the first pilot that joined
	Host     string      `json:"host,omitempty"`     // the name of the node
	Platform string      `json:"platform,omitempty"` // as uname has it
	Slots    int         `json:"slots,omitempty"`    // that the pilot there offered
	Cores    int         `json:"cores,omitempty"`    // that a process there may use
	Memory   int64       `json:"memory,omitempty"`   // bytes, of the whole node
	Scratch  string      `json:"scratch,omitempty"`  // directory of the worker
	Free     int64       `json:"free,omitempty"`     // bytes there
	Network  string      `json:"network,omitempty"`  // as in [SiteCheck]
	Java     []JavaCheck `json:"java,omitempty"`
	Link     string      `json:"link,omitempty"` // how the pilot was connected: direct, ssh, routed...; see [OverlayLink]
	Hub      bool        `json:"hub,omitempty"`  // that link leads to a hub
	Error    string      `json:"error,omitempty"`
}

// Bounds of a probe.
const (
	probeWall   = 3 * time.Minute        // wall time asked of a queueing system
	probeRun    = time.Minute            // from the first pilot that joins to the end
	probeAsk    = 150 * time.Millisecond // between questions about its pilot's link
	probeAsks   = 40
	maxProbeOut = 64 << 10 // bytes of its answer that are read
)

// ProbeOptions configure the session of a probe. The fields are those of [runner.Config].
type ProbeOptions struct {
	sites.Access
	State     string
	Pilot     string
	SelfPilot bool
	Version   string
	Command   []string
}

// ProbeSite runs a job of one worker on one pilot of a site and returns what the
// worker saw. It waits at most that long for a pilot to join. It is a run like
// others: "zorilla gc" knows of it, should anything stay behind.
func ProbeSite(ctx context.Context, site *sites.Site, wait time.Duration, o ProbeOptions) ProbeCheck {
	p := &probe{ctx: ctx, stop: make(chan struct{}), began: time.Now()}
	dir, err := os.MkdirTemp("", "zorilla-probe-")
	if err != nil {
		return ProbeCheck{Error: err.Error()}
	}
	defer disk.Remove(dir) //nolint:errcheck // a leftover temporary directory does not change the result
	app := filepath.Join(dir, "probe.sh")
	if err := os.WriteFile(app, []byte(checkDeepScript+checkNetworkScript+checkJavaScript), 0o700); err != nil {
		return ProbeCheck{Error: err.Error()}
	}
	cfg := runner.Config{
		Access:    o.Access,
		Sites:     []*sites.Site{probed(site)},
		State:     o.State,
		Pilot:     o.Pilot,
		SelfPilot: o.SelfPilot,
		Version:   o.Version,
		Command:   o.Command,
		Events:    p.event,
	}
	p.late = time.AfterFunc(wait, p.give)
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
	p.late.Stop()
	p.asking.Wait()
	return p.conclude(result, wait)
}

// probed is a site with one pilot, for a few minutes.
func probed(site *sites.Site) *sites.Site {
	one := *site
	one.Pilots, one.After = 1, 0
	if len(one.Hosts) > 1 {
		one.Hosts = one.Hosts[:1]
	}
	if provision.TraitsOf(site).Scheduler != "" && (one.Walltime == 0 || one.Walltime > probeWall) {
		one.Walltime = probeWall
	}
	if one.Shape == gat.Multi {
		one.Shape = gat.Single
	}
	return &one
}

// A probe is a run that only looks.
type probe struct {
	ctx     context.Context
	began   time.Time
	stop    chan struct{} // closed when all is known, or when it takes too long
	late    *time.Timer
	overlay func(run string) (record.Overlay, error)
	asking  sync.WaitGroup

	mu    sync.Mutex
	check ProbeCheck
	out   bytes.Buffer
	site  record.SiteChanged // as it was when it was given up
	gave  bool               // it was stopped because it took too long
	asked bool               // the questions about the link are over
	done  bool               // it was stopped because all is known
}

// give ends a probe that takes too long.
func (p *probe) give() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.gave && !p.done {
		p.gave = true
		close(p.stop)
	}
}

// finish ends a probe whose worker has said all and whose link is known. The mutex is held.
func (p *probe) finish() {
	if p.asked && bytes.HasSuffix(p.out.Bytes(), []byte("\nend\n")) && !p.gave && !p.done {
		p.done = true
		close(p.stop)
	}
}

func (p *probe) event(e record.Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch d := e.Data.(type) {
	case record.SiteChanged:
		if !p.gave {
			p.site = d
		}
	case record.PilotChanged:
		if d.Role == wire.RolePilot && d.State == record.PilotUp && p.check.Waited == 0 {
			p.check.Waited = e.Time.Sub(p.began).Seconds()
			p.check.Slots = d.Slots
			p.late.Reset(probeRun)
			p.asking.Go(func() { p.ask(p.ctx, e.Run, d.Node) })
		}
	case record.OutputWritten:
		if p.out.Len() < maxProbeOut && d.Stream == record.Stdout {
			p.out.Write(d.Data)
			p.finish()
		}
	}
}

// ask asks how a pilot is connected, several times: at first
// its hub knows no more than that it came.
func (p *probe) ask(ctx context.Context, run, node string) {
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.asked = true
		p.finish()
	}()
	tick := time.NewTicker(probeAsk)
	defer tick.Stop()
	for range probeAsks {
		o, err := p.overlay(run)
		if err != nil && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, os.ErrDeadlineExceeded) {
			return // it is over
		}
		link, hub := linkOf(o, node)
		p.mu.Lock()
		p.check.Link, p.check.Hub = link, hub
		p.mu.Unlock()
		if link != "" && link != wire.PathRouted.String() {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// linkOf returns the path of a node's link, to a hub if it has one.
func linkOf(o record.Overlay, node string) (path string, toHub bool) {
	hubs := make(map[string]bool)
	for _, n := range o.Nodes {
		hubs[n.ID] = n.Role == wire.RoleHub
	}
	for _, l := range o.Links {
		if hub := hubs[l.A] || hubs[l.B]; (l.A == node || l.B == node) && (hub || path == "") {
			path, toHub = l.Path, hub
		}
	}
	return path, toHub
}

// conclude reads what the worker wrote.
func (p *probe) conclude(r runner.Result, wait time.Duration) ProbeCheck {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.check
	for line := range strings.Lines(p.out.String()) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch key {
		case "host":
			c.Host = value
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
			c.Scratch, _, _ = strings.Cut(value, "/s-"+r.Run) // the user's own directory there
		case "java":
			version, path, _ := strings.Cut(value, " ")
			c.Java = append(c.Java, JavaCheck{version, path})
		}
	}
	switch {
	case p.gave && c.Waited == 0:
		c.Error = fmt.Sprintf("no pilot joined within %v; the site is %s", wait, p.site.State)
		if p.site.Reason != "" {
			c.Error += ": " + p.site.Reason
		}
	case p.gave:
		c.Error = fmt.Sprintf("the worker took more than %v", probeRun)
	case !p.done && r.Err != nil:
		c.Error = format.OneLine(r.Err)
	case !p.done && r.Outcome != record.OutcomeOK:
		c.Error = fmt.Sprintf("the worker ended with status %d", r.Exit)
	case len(r.Report.Leftovers) > 0:
		c.Error = fmt.Sprintf("%d %s may be left behind; remove with: zorilla gc %s", len(r.Report.Leftovers), format.Plural(len(r.Report.Leftovers), "thing"), r.Run)
	}
	return c
}
