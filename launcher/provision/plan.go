package provision

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	runjob "github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/host/policy"
)

// Plan is what a run would do, as far as can be told without logging in anywhere.
type Plan struct {
	App      string     `json:"app"`
	Kind     string     `json:"kind"` // what the application is, such as "jar"
	Workers  int        `json:"workers"`
	Min      int        `json:"min"`
	Tasks    int        `json:"tasks,omitempty"`      // of a sweep
	First    string     `json:"first_task,omitempty"` // its command
	Inputs   int64      `json:"inputs"`               // bytes that go to each host that runs workers
	Copies   int64      `json:"copies"`               // bytes of each worker's own copy; they take no room where the file system shares blocks
	Takes    string     `json:"takes,omitempty"`      // what goes along, in a phrase
	InPlace  bool       `json:"in_place,omitempty"`   // results go where the program would have put them here
	OnEnd    bool       `json:"on_end,omitempty"`     // a command runs here at the end
	Pilot    int64      `json:"pilot,omitempty"`      // bytes of the pilot binary; 0 when it has to be built first
	Room     int        `json:"room"`                 // workers that fit on the sites whose capacity is known
	AllKnown bool       `json:"all_known"`            // that is all of them
	Sites    []SitePlan `json:"sites"`

	Notes      []string              `json:"notes,omitempty"`      // what a run would say at its start
	Directives []jobscript.Directive `json:"directives,omitempty"` // of a job script

	// Scripts are those of ours that are run at the sites, exactly; what goes to a queueing
	// system is in Queue.
	Scripts []ScriptPlan `json:"scripts"`

	Capacity sites.Capacity `json:"-"`
}

// SitePlan is what a run would do at one site.
type SitePlan struct {
	Site   string   `json:"site"`
	URLs   []string `json:"urls"` // tried in order; without secrets
	Hosts  []string `json:"hosts,omitempty"`
	Pilots int      `json:"pilots"`
	After  float64  `json:"after_s,omitempty"` // nothing is done there before, see [sites.Site]

	// Steps says in sentences what is done there, in order: logins, what is put where
	// and goes when, what runs on which host.
	Steps []string `json:"steps"`

	// Ports says which ports are opened by us, and for whom.
	Ports []string `json:"ports"`

	Packages *PackagesPlan `json:"packages,omitempty"` // that go there; nil: none

	Hub    *HubPlan `json:"hub,omitempty"`    // that would run there; nil: none
	Policy string   `json:"policy,omitempty"` // what the administrator allows, where that is known; empty: everything

	Queue *QueuePlan  `json:"queue,omitempty"` // of a site with a queueing system
	Cloud *cloud.Plan `json:"cloud,omitempty"`
}

// HubPlan is what a hub would be on the host that is logged in to. What its
// administrator's policy takes away from that is known only there.
type HubPlan struct {
	Nice      int     `json:"nice"`                      // its scheduling priority: 19 is the lowest
	CPU       float64 `json:"cpu_percent,omitempty"`     // of one core, at most; 0: no bound
	Bandwidth int64   `json:"bandwidth_bytes,omitempty"` // per second, both ways together, at most; 0: no bound
	Ports     int     `json:"ports"`                     // TCP ports it opens, at most, each on one inner address
	Public    string  `json:"public,omitempty"`          // where pilots of all sites can call it; empty: nowhere
}

// String says it in a phrase, such as "nice 19, at most 10% of a core and 10
// MB/s, one inner port".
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
		text += ", no port"
	case h.Ports == 1:
		text += ", one inner port"
	case h.Ports > 1:
		text += fmt.Sprintf(", %d inner ports at most", h.Ports)
	}
	if h.Public != "" {
		text += ", public at " + h.Public
	}
	return text
}

// hubPlan is the hub of a site that has one.
func hubPlan(site *sites.Site, ports int) *HubPlan {
	return &HubPlan{Nice: HubNice, CPU: float64(site.HubCPU) / 10, Bandwidth: site.HubBandwidth, Ports: ports, Public: site.Public}
}

// PlanRequest is what the plan of a site depends on.
type PlanRequest struct {
	Session  wire.SessionID
	Backends []gat.Backend
	Cloud    *cloud.Account
	Pilot    int64         // bytes of the pilot binary; 0 when it has to be built first
	Walltime time.Duration // of a worker; 0: no limit
	Lease    time.Duration // how long workers at the site go on without the launcher
	Patience time.Duration // how long everything else there does
}

// PlanSite says what a run would do at a site.
func PlanSite(site *sites.Site, run PlanRequest) (SitePlan, error) {
	p := SitePlan{Site: site.Name, Hosts: site.Hosts, Pilots: site.PilotCount(), After: site.After.Seconds()}
	for _, u := range site.URLs {
		p.URLs = append(p.URLs, u.Redacted())
	}
	if site.After > 0 {
		p.Step("nothing before the job has been short of workers for %s", format.FormatDuration(site.After))
	}
	pilots := fmt.Sprintf("%d %s", p.Pilots, format.Plural(p.Pilots, "pilot"))
	alone := run.Lease
	lease := fmt.Sprintf("without this machine workers go on for %s, what they leave waits for %s, and all else ends after %s",
		format.FormatDuration(alone), format.FormatDuration(runjob.Stay(alone)), format.FormatDuration(min(alone, run.Patience)))
	switch {
	case site.Local():
		p.Step("%s on this machine, in %s, removed at the end", pilots, scratchOf(site, "$TMPDIR or /tmp"))
		p.port("none")
		p.ownPolicy()
		return p, nil
	case site.Kind.MakesHosts:
		p.Cloud = cloud.PlanOf(site, run.Cloud.Job, run.Cloud.Cap, run.Backends)
		p.Steps, p.Hub, p.Pilots = append(p.Steps, p.Cloud.Steps...), hubPlan(site, 1), cmp.Or(p.Cloud.Count, p.Pilots)
		if port := site.PublicPort(); port != 0 {
			p.Hub.Public = fmt.Sprint("INSTANCE:", port)
		}
		p.port("SSH on each instance, for this machine's address or those under allow; all ports among the instances")
		return p, nil
	case site.Batch():
		if err := run.planQueue(site, &p); err != nil {
			return p, err
		}
		p.Step("%s", lease)
		return p, nil
	}
	p.Step("log in by %s", strings.Join(p.URLs, ", else "))
	if site.Look {
		p.Step("see whether it has a queueing system: then pilots go through that, and all below is for a host without")
	}
	if len(site.Hosts) > 0 {
		p.Step("log in from there to %s", hostsText(site.Hosts))
	}
	p.Step("bring the pilot (%s) to %s of each host, removed at the end%s", pilotText(run.Pilot), scratchOf(site, "$TMPDIR, /tmp or another scratch directory"), keptText(site))
	switch {
	case site.NoHub:
		p.Step("no hub; %s that wait to be called over the login", pilots)
		p.port("none that stays open: sockets in that directory")
	case len(site.Hosts) > 0:
		p.Step("a hub on the host logged in to, at the lowest priority, and %s on the hosts", pilots)
		p.port("one TCP port of the hub, on the address that leads to the hosts, for them")
		p.Hub = hubPlan(site, 1)
	default:
		p.Step("a hub, at the lowest priority, and %s there", pilots)
		p.Hub = hubPlan(site, 0)
		p.port("none that stays open: sockets in that directory, reached over the login")
	}
	p.port("%s", briefly)
	p.Step("%s", lease)
	return p, nil
}

// briefly is the port that direct connections between nodes need.
const briefly = "a TCP port of a pilot, for seconds, whenever another node is to connect to it directly; it takes members of the session only"

// Step adds a sentence to Steps.
func (p *SitePlan) Step(format string, args ...any) {
	p.Steps = append(p.Steps, fmt.Sprintf(format, args...))
}

func (p *SitePlan) port(format string, args ...any) {
	p.Ports = append(p.Ports, fmt.Sprintf(format, args...))
}

// ownPolicy tells of the policy of this machine.
func (p *SitePlan) ownPolicy() {
	allowed, err := policy.Read(policy.Path)
	name, _ := os.Hostname()
	f := host.Facts{Hostname: name, Policy: allowed, PolicyErr: err}
	if d := f.Denial(false, true); d != nil {
		p.Policy = d.Error()
	} else {
		p.Policy = allowed.Bounds()
	}
}

func scratchOf(site *sites.Site, otherwise string) string { return cmp.Or(site.Scratch, otherwise) }

func keptText(site *sites.Site) string {
	if site.Keep && !site.Batch() {
		return ", but for the pilot, files and packages, which are kept for the next run"
	}
	if site.Cache > 0 && site.KeepsFiles() {
		return ", but for files and packages, which are kept until zorilla gc"
	}
	if site.Keep {
		return ", but for the pilot, which is kept for the next run"
	}
	return ""
}

func pilotText(size int64) string {
	if size == 0 {
		return "built first"
	}
	return bytesize.Format(size)
}

// hostsText names a few hosts and counts the others.
func hostsText(hosts []string) string {
	if len(hosts) <= 4 {
		return strings.Join(hosts, ", ")
	}
	return fmt.Sprintf("%s, %s ... %s (%d hosts)", hosts[0], hosts[1], hosts[len(hosts)-1], len(hosts))
}

// PackagesPlan is what a site would get of the job's packages.
type PackagesPlan struct {
	From  string `json:"from"`            // what names them, such as "uv.lock"
	Bytes int64  `json:"bytes,omitempty"` // for each host, as far as that is known; 0: it is not
	Error string `json:"error,omitempty"` // why they cannot be had there
}

// String says it in a sentence.
func (p *PackagesPlan) String() string {
	switch {
	case p.Error != "":
		return "its hosts cannot have the packages: " + p.Error
	case p.Bytes > 0:
		return fmt.Sprintf("the packages of %s (%s) are installed once on each host", p.From, bytesize.Format(p.Bytes))
	}
	return fmt.Sprintf("the packages of %s are installed once on each host", p.From)
}

// PublicHubs adds what the site does with the public hubs of all sites.
func (p *SitePlan) PublicHubs(site *sites.Site, all []*sites.Site) {
	if port := site.PublicPort(); port != 0 {
		p.port("TCP port %d of the hub, on all addresses of its host, for pilots of other sites that this machine admits", port)
	}
	list := site.PublicHubs(all)
	for _, other := range all {
		if other.Cloud.PublicHub && !site.Kind.MakesHosts {
			list = append(list, "the first instance of site "+other.Name)
		}
	}
	if site.Kind.NoShell {
		p.Step("pilots join at %s", strings.Join(list, " or "))
	} else if len(list) > 0 && p.Hub != nil && p.Hub.Ports > 0 {
		p.Step("a pilot that does not reach the hub there joins at %s", strings.Join(list, " or "))
	}
}
