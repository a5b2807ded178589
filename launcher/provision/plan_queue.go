package provision

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// QueuePlan is what a run would ask of a queueing system.
type QueuePlan struct {
	Jobs   int    `json:"jobs"`             // submitted at first
	Nodes  int    `json:"nodes"`            // of each
	Shared string `json:"shared,omitempty"` // directory that pilots are started from; empty: see Steps

	Cores     int     `json:"cores"`                // that all pilots have at a time, as far as is known
	CoreHours float64 `json:"core_hours,omitempty"` // that the run takes at most; 0: no bound is known

	Submit []string `json:"submit,omitempty"` // command lines
	Status []string `json:"status,omitempty"`
	Cancel []string `json:"cancel,omitempty"`
	Script string   `json:"script,omitempty"` // secrets and large data elided
}

// planQueue says what is done at a site with a queueing system, and renders what
// would be submitted.
func (run PlanRequest) planQueue(site *sites.Site, p *SitePlan) error {
	spec := site.PilotJob("SESSION", p.Pilots)
	spec.Resources.Walltime = site.PilotTime(run.Walltime, 0, false)
	each := p.Pilots / max(1, spec.Count)
	q := &QueuePlan{Jobs: spec.Count, Nodes: each, Cores: p.Pilots * max(1, spec.Resources.Cores)}
	p.Queue = q
	polls := ", for all runs of yours together"
	if site.Kind.NoShell {
		polls = ""
		p.Step("connect to the scheduler by %s; there is no head node", strings.Join(p.URLs, ", else "))
		p.Step("%s", DescribeUpload(site, "the pilot ("+pilotText(run.Pilot)+")"))
		p.Step("%s", NoHubWarning)
		p.port("%s", briefly)
	} else {
		run.planHead(site, p)
	}
	p.Step("submit %s, and cancel those that still wait when the job has what it wants", askedText(site, spec, each))
	p.Step("a pilot finds scratch on its own node: %s", scratchOf(site, "$TMPDIR, /local, /scratch/$USER, /var/tmp, /tmp or /dev/shm"))
	p.Step("ask the queue at most once in 60 s%s", polls)
	p.Step("give the site up when the scheduler holds pilots, or takes none, for %s", format.FormatDuration(cmp.Or(site.Patience, sites.DefaultPatience)))
	run.price(site, p)
	if err := run.carry(site, &spec); err != nil {
		return err
	}
	return run.render(site, spec, q)
}

// planHead says what is done on a head node.
func (run PlanRequest) planHead(site *sites.Site, p *SitePlan) {
	p.Step("log in to the head node by %s", strings.Join(p.URLs, ", else "))
	if site.NoHub {
		p.Step("bring the pilot to %s on the head node, removed at the end%s", scratchOf(site, "$TMPDIR, /tmp or another scratch directory"), keptText(site))
		p.Step("no hub on the head node: links to the pilots run through the scheduler's own commands")
		p.Step(`%s; to change that, remove hub = "none" from the site`, NoHubWarning)
		p.port("none on the head node")
	} else {
		p.Step("a hub on the head node, at the lowest priority, in %s there, removed at the end", scratchOf(site, "$TMPDIR, /tmp or another scratch directory"))
		p.Step("what is not home when a pilot must leave waits with the hub, in half of what is free there at most")
		p.port("a TCP port of the hub on each address of the head node that leads to compute nodes, at most %d, for them", MaxListen)
		p.Hub = hubPlan(site, MaxListen)
	}
	p.port("%s", briefly)
	if site.Shared != "" && site.Shared != "none" {
		p.Queue.Shared = site.Shared
		p.Step("bring the pilot (%s) to %s, from where the compute nodes start it, removed at the end%s", pilotText(run.Pilot), site.Shared, keptText(site))
	} else {
		p.Step("%s%s", DescribeUpload(site, "the pilot ("+pilotText(run.Pilot)+")"), unlessShared(site))
	}
}

// DescribeUpload says how the pilot gets to compute nodes that share no directory with the head
// node. pilot is a phrase for it.
func DescribeUpload(site *sites.Site, pilot string) string {
	token, from := "the token travels in the script body", "fetches "+pilot+" from the hub"
	if site.Kind.NoShell {
		token, from = "a token that is good once travels in the job's description", "fetches "+pilot+" from a public hub"
	} else if site.NoHub {
		from = "gets " + pilot + " from the head node through the scheduler's own commands"
	}
	return token + ", with a small start that " + from + " and checks its SHA-256"
}

// unlessShared tells of what is decided at the site.
func unlessShared(site *sites.Site) string {
	if site.Shared == "none" {
		return ""
	}
	return ", unless scratch on the head node turns out to be on a network file system: then they are put and started there"
}

func askedText(site *sites.Site, spec gat.JobSpec, each int) string {
	var what string
	switch {
	case each > 1:
		what = fmt.Sprintf("one job of %d nodes, a pilot on each", each)
	case spec.Count > 1 && site.Shape != gat.Single && !site.Kind.NoShell:
		what = fmt.Sprintf("%d jobs, a pilot each, as an array where the system has them", spec.Count)
	default:
		what = fmt.Sprintf("%d %s, a pilot each", spec.Count, format.Plural(spec.Count, "job"))
	}
	r := spec.Resources
	for _, part := range []struct {
		set  bool
		text string
	}{
		{r.Cores > 0, fmt.Sprintf("%d %s", r.Cores, format.Plural(r.Cores, "core"))},
		{r.GPUs > 0, fmt.Sprintf("%d %s", r.GPUs, format.Plural(r.GPUs, "GPU"))},
		{r.Memory > 0, bytesize.Format(r.Memory)},
		{r.Exclusive, "whole nodes"},
		{r.Walltime > 0, format.FormatDuration(r.Walltime)},
		{r.Queue != "", "queue " + r.Queue},
		{r.Account != "", "account " + r.Account},
		{r.Constraint != "", "constraint " + r.Constraint},
	} {
		if part.set {
			what += ", " + part.text
		}
	}
	return what
}

// price bounds what the pilots of a site may use.
func (run PlanRequest) price(site *sites.Site, p *SitePlan) {
	q := p.Queue
	note := ""
	if site.Exclusive || site.Cores == 0 && site.Slots == 0 {
		note = ", counting one core where the site says nothing, and not whole nodes"
		if site.Cores > 0 || site.Slots > 0 {
			note = ", not counting the rest of whole nodes"
		}
	}
	if run.Walltime > 0 {
		q.CoreHours = float64(q.Cores) * run.Walltime.Hours()
	}
	if site.MaxCoreHours > 0 && (q.CoreHours == 0 || site.MaxCoreHours < q.CoreHours) {
		q.CoreHours = site.MaxCoreHours
	}
	if q.CoreHours > 0 {
		p.Step("at most %.4g core hours%s", q.CoreHours, note)
		return
	}
	p.Step("%d core hours for each hour that all pilots are up%s; --walltime of the job or max_core_hours of the site bounds it", q.Cores, note)
}

// carry gives a submission what travels with it; secrets are made up.
func (run PlanRequest) carry(site *sites.Site, spec *gat.JobSpec) error {
	if shared := site.Shared; shared != "" && shared != "none" {
		dir := path.Join(shared, "zorilla-UID", sessiondir.Name("SESSION"))
		spec.Argv = []string{path.Join(dir, "zorilla-pilot"), "agent", "SESSION", path.Join(dir, fmt.Sprintf(BootName, 1))}
		return nil
	}
	boot := boot.Record{Version: 1, Session: run.Session, Site: site.Name, Role: wire.RolePilot, Pin: strings.Repeat("0", 64), Token: strings.Repeat("0", 12),
		Secret: strings.Repeat("0", 64), Hubs: []string{"tcp:192.0.2.255:65535"}, Scratch: site.Scratch, Slots: site.Slots, Cores: site.Cores,
		Memory: site.Memory, Disk: site.Disk, GPUs: site.GPUs, Lease: boot.Duration(run.Lease), Walltime: boot.Duration(site.Walltime), StopBefore: boot.Duration(site.StopBefore)}
	data, err := json.Marshal(boot)
	if err != nil {
		return err
	}
	program := host.Program{Digest: strings.Repeat("0", 64), Wait: run.Lease}
	if !site.NoHub {
		program.Hubs, program.Name = []string{"192.0.2.255:65535"}, strings.Repeat("A", 26)
	}
	spec.Files = []gat.JobFile{program.File(), {Name: "boot", Mode: 0o600, Data: data}}
	spec.Argv = []string{"./" + host.StartName, "agent", "SESSION", "boot"}
	return nil
}

// render has the backend say what it would run.
func (run PlanRequest) render(site *sites.Site, spec gat.JobSpec, q *QueuePlan) error {
	out, err := Rendered(run.Backends, site, spec)
	q.Script, q.Submit, q.Status, q.Cancel = out.Script, out.Submit, out.Status, out.Cancel
	return err
}

// Rendered is what a site's backend would run, nothing where it cannot say so. The error is
// what the queueing system cannot be asked for.
func Rendered(backends []gat.Backend, site *sites.Site, spec gat.JobSpec) (gat.Rendering, error) {
	u := site.URLs[0]
	b := gat.Serving(backends, u.Scheme)
	if b == nil {
		return gat.Rendering{}, fmt.Errorf("unknown scheme %q", u.Scheme)
	}
	r, ok := b.(gat.Renderer)
	if !ok {
		return gat.Rendering{}, nil
	}
	return r.Render(u, spec)
}
