package provision

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// A Plan describes what a run would do, as far as that is known without a login.
type Plan struct {
	App           string     `json:"app"`
	Kind          string     `json:"kind"` // the type of the application, such as "jar"
	Workers       int        `json:"workers"`
	Min           int        `json:"min"`
	Tasks         int        `json:"tasks,omitempty"`          // the number of tasks of a sweep
	First         string     `json:"first_task,omitempty"`     // the command of the first task
	Inputs        int64      `json:"inputs"`                   // size in bytes of the inputs that are sent to each host that runs workers
	Copies        int64      `json:"copies"`                   // size in bytes of each worker's own copy of the inputs, unless the file system shares blocks
	InputsSummary string     `json:"inputs_summary,omitempty"` // a phrase that describes the input files
	InPlace       bool       `json:"in_place,omitempty"`       // output files go where a local run would put them
	OnEnd         bool       `json:"on_end,omitempty"`         // the user has given an --on-end command, which runs on this machine when the run ends
	Pilot         int64      `json:"pilot,omitempty"`          // the size of the pilot binary; 0 if it must be built first
	MaxWorkers    int        `json:"max_workers"`              // number of workers that fit on the sites whose capacity is known
	AllKnown      bool       `json:"all_known"`                // the capacity of all sites is known
	Sites         []SitePlan `json:"sites"`

	Commands   []TaskCommand         `json:"commands,omitempty"`   // the first tasks of a sweep
	Notes      []string              `json:"notes,omitempty"`      // the notes that a run would print at its start
	Directives []jobscript.Directive `json:"directives,omitempty"` // the directives of a job script

	// Scripts holds the exact text of the launcher's own scripts. Job scripts are in SitePlan.Queue.
	Scripts []ScriptPlan `json:"scripts"`

	Capacity sites.Capacity `json:"-"`
}

// A TaskCommand is the command of one task, for display. Its URLs have no logins and queries.
type TaskCommand struct {
	Task    int    `json:"task"` // the number of the task
	Command string `json:"command"`
}

// A SitePlan describes what a run would do at one site.
type SitePlan struct {
	Site   string   `json:"site"`
	URLs   []string `json:"urls"` // the site's login URLs in the order in which they are tried, without secrets
	Hosts  []string `json:"hosts,omitempty"`
	Pilots int      `json:"pilots"`
	After  float64  `json:"after_s,omitempty"` // delay in seconds before the site is used

	// Steps describes the logins, files and processes at the site, in order, as sentences.
	Steps []string `json:"steps"`

	// MainSteps are the steps that a short plan shows: the pilots, the packages, the cost and any risks.
	MainSteps []string `json:"-"`

	// Ports describes the ports that the run opens, and who may use them.
	Ports []string `json:"ports"`

	Packages []PackagesPlan `json:"packages,omitempty"` // one for each layer of the job's packages

	Hub    *HubPlan `json:"hub,omitempty"`    // nil if the site has no hub
	Policy string   `json:"policy,omitempty"` // the limits that the host's administrator has set, if known

	Queue *QueuePlan  `json:"queue,omitempty"` // nil if the site has no scheduler
	Cloud *cloud.Plan `json:"cloud,omitempty"`
}

// A HubPlan describes the hub on a site's login host. The host's policy may restrict it further,
// which is known only after a login.
type HubPlan struct {
	Nice      int     `json:"nice"`                      // the hub's nice value; 19 is the lowest priority
	CPU       float64 `json:"cpu_percent,omitempty"`     // limit on the hub's CPU use in percent of one core; 0 means none
	Bandwidth int64   `json:"bandwidth_bytes,omitempty"` // limit on the hub's traffic in bytes per second, for both directions together; 0 means none
	Ports     int     `json:"ports"`                     // maximum number of TCP ports that the hub opens on internal addresses
	Public    string  `json:"public,omitempty"`          // the address for pilots of other sites, if any
}

// String returns a phrase such as "nice 19, at most 10% of a core and 10 MB/s, one internal port".
func (h *HubPlan) String() string {
	text := fmt.Sprintf("nice %d", h.Nice)

	var caps []string
	if h.CPU > 0 {
		caps = append(caps, fmt.Sprintf("%g%% of a core", h.CPU))
	}
	if h.Bandwidth > 0 {
		caps = append(caps, policy.FormatRate(h.Bandwidth))
	}
	if len(caps) > 0 {
		text += ", at most " + strings.Join(caps, " and ")
	}

	switch {
	case h.Ports == 0 && h.Public == "":
		text += ", no open port"
	case h.Ports == 1:
		text += ", one internal port"
	case h.Ports > 1:
		text += fmt.Sprintf(", up to %d internal ports", h.Ports)
	}
	if h.Public != "" {
		text += ", public at " + h.Public
	}
	return text
}

// PlanOptions are the inputs of [Describe] that a running session gets from its [Deps].
type PlanOptions struct {
	Backends   []gat.Backend
	Cloud      *cloud.Account
	BinarySize int64         // the size of the pilot binary in bytes; 0 if it must be built first
	Walltime   time.Duration // the wall time of a worker; 0 means no limit

	// Packages describes the job's packages at a site. It may be nil.
	Packages func(*sites.Site) []PackagesPlan
}

// placeholderSession stands for the session's ID in a plan.
const placeholderSession wire.SessionID = "SESSION"

// Describe returns what a provisioner with the given configuration would do at each site, and
// the scripts that it would run. It does not contact the sites.
func Describe(cfg Config, list []*sites.Site, opts PlanOptions) ([]SitePlan, []ScriptPlan, error) {
	var plans []SitePlan
	requests := Requests(list, cfg.Needs)
	paths := host.SurveyedPaths(cfg.Paths, list)
	scripts := make(map[scriptName][]string)

	for i, site := range list {
		p := &sitePlanner{
			cfg:     &cfg,
			opts:    opts,
			site:    site,
			traits:  TraitsOf(site),
			request: &requests[i],
			scripts: scripts,
		}
		if err := p.describe(requests); err != nil {
			return nil, nil, gat.AtSite(site.Name, err)
		}
		if len(paths) > 0 && p.traits.Shell && !p.traits.OnlySubmits && !p.request.HubOnly {
			p.runs(pathsScriptName)
		}
		plans = append(plans, p.SitePlan)
	}
	return plans, planScripts(scripts, paths), nil
}

// A sitePlanner builds the plan of one site.
type sitePlanner struct {
	SitePlan

	cfg     *Config
	opts    PlanOptions
	site    *sites.Site
	traits  Traits
	request *sites.PilotRequest
	scripts map[scriptName][]string // the sites at which each script runs
}

// describeHubOnly describes a site that gets no pilots.
func (p *sitePlanner) describeHubOnly() {
	p.step("log in with %s", p.logins())
	p.step("upload %s to %s; remove the run's files at the end%s", p.binaryText(), p.scratch(), p.keptText())
	p.runs(loginScripts...)
	p.mainStep("start a hub at the lowest priority, which provides inputs or stores results; start no pilots")
	p.port("up to %d TCP ports of the hub", maxListen)
	p.hub(maxListen)
}

// describe fills in the site's plan with the steps for its kind of site and the steps that all sites
// share.
func (p *sitePlanner) describe(all []sites.PilotRequest) error {
	site := p.site
	r := p.request
	p.SitePlan = SitePlan{Site: site.Name, Hosts: site.Hosts, Pilots: r.Wanted(), After: r.After.Seconds()}
	for _, u := range site.URLs {
		p.URLs = append(p.URLs, u.Redacted())
	}

	if r.HubOnly {
		p.describeHubOnly()
		return nil
	}
	if r.After > 0 {
		p.mainStep("wait until the job has had too few workers for %s", format.FormatDuration(r.After))
	}

	if err := kindOf(site).describe(p); err != nil {
		return err
	}
	if err := checkPublicHub(p.cfg.Listen, all, site); err != nil {
		return err
	}

	if r.Note != "" {
		p.step("%s", r.Note)
	}
	if len(site.Setup) > 0 {
		p.step("run these setup commands in each pilot before its workers: %s", strings.Join(site.Setup, "; "))
	}

	if p.opts.Packages != nil {
		p.Packages = p.opts.Packages(site)
	}
	for _, layer := range p.Packages {
		p.mainStep("%s", &layer)
	}

	pilot := p.cfg.bootRecord(r, wire.RolePilot)
	if len(pilot.Programs) > 0 && p.traits.Remote {
		p.step("check that each host has %s on its PATH; otherwise its pilot reports that and exits", strings.Join(pilot.Programs, ", "))
	}
	if pilot.JobNetwork {
		p.step("%s", describeNetwork(site))
	}
	p.publicHubs(all)
	return nil
}

// publicHubs describes the site's own public hub, and those of other sites that its pilots use.
func (p *sitePlanner) publicHubs(all []sites.PilotRequest) {
	if port := p.request.PublicPort; port != 0 {
		p.port("TCP port %d of the hub, on all addresses of its host, for authenticated pilots of other sites", port)
	}
	list := fixedPublicHubs(p.cfg.Listen, all, p.site)
	for _, other := range all {
		if other.PublicPort != 0 && other.Site.Public == "" && !p.traits.Paid {
			list = append(list, "the first instance of site "+other.Site.Name)
		}
	}
	if p.traits.NeedsPublicHub {
		p.step("connect pilots to the public hub at %s", strings.Join(list, " or "))
	} else if len(list) > 0 && p.Hub != nil && p.Hub.Ports > 0 {
		p.step("connect pilots that cannot reach this site's hub to the public hub at %s", strings.Join(list, " or "))
	}
}

// directPort describes the port that direct connections between nodes need.
const directPort = "one TCP port of a pilot, for a few seconds, when another node connects directly; only members of the session are accepted"

func (p *sitePlanner) step(format string, args ...any) {
	p.Steps = append(p.Steps, fmt.Sprintf(format, args...))
}

// mainStep adds a step that a short plan shows too.
func (p *sitePlanner) mainStep(format string, args ...any) {
	p.step(format, args...)
	p.MainSteps = append(p.MainSteps, fmt.Sprintf(format, args...))
}

func (p *sitePlanner) port(format string, args ...any) {
	p.Ports = append(p.Ports, fmt.Sprintf(format, args...))
}

// runs records that the scripts run at the site.
func (p *sitePlanner) runs(scripts ...scriptName) {
	for _, name := range scripts {
		p.scripts[name] = append(p.scripts[name], p.Site)
	}
}

// hub adds the site's hub to the plan, using the hub's startup settings. The hub opens up to the given
// number of internal ports.
func (p *sitePlanner) hub(ports int) {
	rec := p.cfg.bootRecord(p.request, wire.RoleHub)
	p.Hub = &HubPlan{
		Nice:      rec.Nice,
		CPU:       float64(rec.HubCPU) / 10,
		Bandwidth: int64(rec.HubBandwidth),
		Ports:     ports,
		Public:    p.site.Public,
	}
}

// leases describes how long the site continues without the launcher.
func (p *sitePlanner) leases() {
	p.step("if this machine disconnects: workers continue for %s, results wait at the site, and hubs and idle pilots exit after %s",
		format.FormatDuration(p.cfg.leaseAt(p.site)), format.FormatDuration(p.cfg.agentLeaseAt(p.site)))
}

func (p *sitePlanner) logins() string { return strings.Join(p.URLs, ", or else ") }

func (p *sitePlanner) scratch() string {
	return cmp.Or(p.site.Scratch, "$TMPDIR, /tmp or another scratch directory")
}

func (p *sitePlanner) pilotsText() string {
	return fmt.Sprintf("%d %s", p.Pilots, format.Plural(p.Pilots, "pilot"))
}

func (p *sitePlanner) binaryText() string {
	if p.opts.BinarySize == 0 {
		return "the pilot (to be built first)"
	}
	return "the pilot (" + bytesize.Format(p.opts.BinarySize) + ")"
}

// keptText names the files that are not removed at the end, as a clause that starts with a comma.
func (p *sitePlanner) keptText() string {
	if !p.site.Cache.On() {
		return ""
	}
	return fmt.Sprintf(", except a cache of at most %s in %s", bytesize.Format(p.site.Cache.Bytes), cmp.Or(cacheDir(p.site), "the scratch directory"))
}
