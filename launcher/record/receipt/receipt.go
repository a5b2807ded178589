package receipt

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// Receipt describes a run's activity at its sites, for the administrators of the machines there.
type Receipt struct {
	V       int             `json:"v"` // see [stored.Receipt]
	Run     string          `json:"run"`
	State   record.RunState `json:"state"`
	User    string          `json:"user,omitempty"`
	Machine string          `json:"machine,omitempty"` // machine on which the run was started
	Command []string        `json:"command,omitempty"`
	Dir     string          `json:"dir,omitempty"` // working directory of the command
	Version string          `json:"version,omitempty"`
	App     string          `json:"app,omitempty"`
	Workers int             `json:"workers,omitempty"` // number of workers wanted
	Tasks   int             `json:"tasks,omitempty"`   // number of tasks of a sweep
	Started time.Time       `json:"started,omitzero"`
	Ended   time.Time       `json:"ended,omitzero"`
	Written time.Time       `json:"written"`
	Exit    int             `json:"exit"`
	Error   string          `json:"error,omitempty"`

	Failures hint.Failures `json:"failures,omitempty"` // the parts of Error

	Incomplete bool `json:"incomplete,omitempty"` // see [record.Status.IsIncomplete]

	// Listen lists the addresses, HOST:PORT, at which the user's machine accepted pilots.
	Listen []string `json:"listen,omitempty"`

	Sites []Site `json:"sites"`
	Total Usage  `json:"total"`

	// Files gives the amount of inputs and packages that each site received, and where they were sent
	// from.
	Files *record.FilesSent `json:"files,omitempty"`

	// HeldIdle is the number of core-seconds for which slots were held for workers that had to wait for
	// other workers. It is set once the run has ended.
	HeldIdle float64 `json:"held_idle_core_s"`

	// ReadErrors lists the parts of the run's record that could not be read. Their information is missing from
	// the receipt.
	ReadErrors []string `json:"read_errors,omitempty"`
}

// Usage is the resource usage at one site, or at all sites together.
type Usage struct {
	Logins   int   `json:"logins"`   // successful logins
	Refused  int   `json:"refused"`  // logins that failed
	Commands int   `json:"commands"` // commands run on hosts, including scheduler queries
	Jobs     int   `json:"jobs"`     // jobs submitted to batch schedulers
	Up       int64 `json:"up"`       // payload bytes sent to the sites
	Down     int64 `json:"down"`     // payload bytes received from the sites

	// Allocated is the core-seconds that pilots held, Used is the part in which workers ran, and Idle is the
	// rest. Hubs have no cores of their own and do not count.
	Allocated float64 `json:"allocated_core_s"`
	Used      float64 `json:"used_core_s"`
	Idle      float64 `json:"idle_core_s"`

	Cost float64 `json:"usd,omitempty"` // maximum cost at clouds, in US dollars
}

// Site describes a run's activity at one site.
type Site struct {
	Site  string           `json:"site"`
	Guest string           `json:"guest,omitempty"` // for a guest: USER@HOST, as the guest claims it
	URLs  []string         `json:"urls,omitempty"`
	State record.SiteState `json:"state,omitempty"`
	Error string           `json:"error,omitempty"`

	Failures hint.Failures `json:"failures,omitempty"` // the parts of Error

	Usage

	// CoreHours is the usage of the site's pilots, computed from their batch jobs. It is 0 for a site
	// without a batch scheduler.
	CoreHours float64 `json:"core_hours,omitempty"`
	Estimated bool    `json:"core_hours_estimated,omitempty"` // see [record.SiteChanged]

	Operations []record.OperationCount `json:"operations,omitempty"` // logins, commands and other operations at the site, in the order in which they first ran
	Resources  []Resource              `json:"resources,omitempty"`  // resources created at the site, in order

	// Sandboxes lists the kinds of sandboxes in which the site's workers ran. It is empty if they ran without one.
	Sandboxes []record.Sandboxed `json:"sandboxes,omitempty"`

	Check   Verdict   `json:"check"`
	Checked time.Time `json:"checked,omitzero"` // when the last resource was confirmed to be gone

	// Unchecked describes what could not be checked for leftovers, because the site has no hub or no login, or
	// because the launcher died before the site's batch jobs ended.
	Unchecked []string `json:"unchecked,omitempty"`

	// Unconfirmed names the compute nodes on which a pilot did not confirm that it had removed its files. The
	// verdict in Check does not cover them.
	Unconfirmed []string `json:"unconfirmed,omitempty"`
}

// Verdict states whether a run left anything behind at a site.
type Verdict string

// The possible results of checking whether a run left anything behind at a site.
const (
	Running        Verdict = "running"         // the run has not ended
	NothingCreated Verdict = "nothing-created" // the run created nothing at the site
	Clean          Verdict = "clean"           // all resources that the run created at the site were removed
	Left           Verdict = "left"            // some resources that the run created may remain
	Unknown        Verdict = "unknown"         // part of the run's list of created resources (its ledger) is unreadable
)

// Resource describes something that a run created at a site, such as a directory, a process or a job.
type Resource struct {
	Host      string      `json:"host,omitempty"` // host behind the login host, if any
	Kind      record.Kind `json:"kind"`
	Path      string      `json:"path,omitempty"`
	IDs       []string    `json:"ids,omitempty"`   // IDs of jobs, processes or cloud resources
	Name      string      `json:"name,omitempty"`  // name of the jobs, or of the cloud resource
	Nodes     []string    `json:"nodes,omitempty"` // compute nodes that have used a cache
	Created   time.Time   `json:"created,omitzero"`
	Confirmed bool        `json:"confirmed"` // the resource's creation was confirmed; otherwise it may never have existed
	Removed   time.Time   `json:"removed,omitzero"`
	Evidence  string      `json:"evidence,omitempty"` // how it was established that the resource is gone
	Kept      bool        `json:"kept,omitempty"`     // the resource is retained on purpose, for later runs
	Leftover  bool        `json:"leftover,omitempty"` // the resource should have been removed and may still exist
	Local     bool        `json:"local,omitempty"`
	Type      string      `json:"type,omitempty"` // instance type
	Cost      float64     `json:"usd,omitempty"`  // maximum cost in US dollars; an order's cost includes its instances
}

// Read returns the current receipt of a run, which may be active, ended or killed. The error matches
// [record.ErrNoRun] if there is no such run. Unreadable parts of the record are not an error; they are
// listed in Receipt.ReadErrors.
func Read(state *record.State, name string) (Receipt, error) {
	var use cores
	h, err := state.History(name, use.add)
	if err != nil {
		return Receipt{}, err
	}
	return newReceipt(h, &use), nil
}

// Write puts receipt.json and receipt.txt of a run into its output directory.
// The run is about to end with the event last.
func Write(out *record.Out, run *record.Dir, last record.Event) error {
	var use cores
	history := run.History(use.add)
	use.add(last)
	r := newReceipt(history, &use)

	data, err := json.MarshalIndent(r, "", "  ")
	if err == nil {
		err = out.WriteFile("receipt.json", append(data, '\n'))
	}
	if err == nil {
		err = out.WriteFile("receipt.txt", []byte(r.Text()))
	}
	if err != nil {
		return fmt.Errorf("write receipt: %w", err)
	}
	return nil
}

func newReceipt(h record.History, use *cores) Receipt {
	r := Receipt{V: stored.Receipt, Run: h.Run, ReadErrors: h.ReadErrors, Written: time.Now().UTC(), Sites: []Site{}}

	begun := h.Header
	st := use.tally.Status()
	r.User = begun.User
	r.Machine = begun.Machine
	r.Command = record.PublicCommand(begun.Command)
	r.Dir = begun.Dir
	r.Version = begun.Version
	r.Ended = st.Ended.UTC()
	r.App = record.PublicLine(st.App)
	r.Workers = st.Workers
	r.Exit = st.Exit
	r.Incomplete = st.IsIncomplete()
	r.Error = record.PublicText(st.Error)
	r.Failures = record.PublicFailures(st.Failures)
	if st.Sweep != nil {
		r.Tasks = st.Sweep.Tasks
	}
	report := use.tally.Report()
	r.Started = begun.Time.UTC()
	r.HeldIdle = report.Idle
	r.Files = report.Files

	switch {
	case st.Outcome != "":
		r.State = record.RunState(st.Outcome)
	case h.Running:
		r.State = record.RunRunning
	default:
		r.State = record.RunDead
	}

	r.sites(h.Resources, st, h.Operations, use.seconds(r.now()))
	for i := range r.Sites {
		s := &r.Sites[i]
		r.Total.add(s.Usage)
		for _, sandbox := range use.sandboxes {
			if sandbox.Site == s.Site && !slices.Contains(s.Sandboxes, sandbox) { // a launcher that takes over reports it again
				s.Sandboxes = append(s.Sandboxes, sandbox)
			}
		}
	}
	return r
}

// now returns the time up to which ongoing usage is counted, or zero if the run is not active.
func (r *Receipt) now() time.Time {
	if r.State == record.RunRunning {
		return r.Written
	}
	return time.Time{}
}

// sites groups the run's resources, operations and usage by site, and fills in r.Sites.
func (r *Receipt) sites(made []record.Resource, st record.Status, done []record.OperationCount, used map[string]Usage) {
	var order []string
	byName := make(map[string]*Site)
	at := func(name string) *Site {
		s := byName[name]
		if s == nil {
			s = &Site{Site: name}
			byName[name] = s
			order = append(order, name)
		}
		return s
	}

	for _, site := range st.Sites {
		s := at(site.Site)
		s.State = site.State
		s.CoreHours = site.CoreHours
		s.Error = record.PublicText(site.Error)
		s.Failures = record.PublicFailures(site.Failures)
		s.Estimated = site.Estimated
		s.Guest = site.Guest
	}

	unknown := 0
	for _, m := range made {
		switch {
		case m.Kind == "":
			unknown++
		case m.Kind == record.KindNodeFiles: // see Site.Unconfirmed
		case m.Kind == record.KindLogin:
			at(m.Site).URLs = m.Details.URLs
		default:
			s := at(m.Site)
			s.Resources = append(s.Resources, resourceOf(m))
			if m.Kind == record.KindOrder {
				s.Cost += m.Details.Cost
			}
			if m.Kind == record.KindJob {
				s.Jobs += len(m.Details.Jobs)
			}
		}
	}
	if unknown > 0 {
		r.ReadErrors = append(r.ReadErrors, fmt.Sprintf("%d %s of the ledger, so unlisted resources may remain", unknown, format.Plural(unknown, "lost line")))
	}

	for _, op := range done {
		if op.Site == "" && op.Op == record.OpListen {
			r.Listen = append(r.Listen, op.Detail)
			continue
		}
		s := at(op.Site)
		s.Operations = append(s.Operations, op)
		s.count(op)
	}

	for _, name := range order {
		s := byName[name]
		u := used[name]
		s.Allocated = u.Allocated
		s.Used = u.Used
		s.Idle = u.Idle
		if r.State != record.RunRunning {
			s.Unconfirmed = record.UnconfirmedNodes(made, name)
		}
		s.setVerdict(r.State == record.RunRunning, unknown > 0)
		r.Sites = append(r.Sites, *s)
	}
}

func resourceOf(m record.Resource) Resource {
	t := Resource{Host: m.Host, Kind: m.Kind, Path: m.Details.Path, Name: m.Details.Name, Created: m.Time.UTC(), Confirmed: m.Confirmed, Removed: m.RemovedAt, Evidence: m.How,
		Kept: m.Details.Keep && !m.Removed, Leftover: m.Leftover(), Local: m.Local, IDs: m.Details.Jobs, Type: m.Details.Type, Cost: m.Details.Cost}
	if m.Kind == record.KindNodeCaches {
		t.Nodes = m.Details.Hosts
	}
	if m.Details.ID != "" {
		t.IDs = []string{m.Details.ID}
	}
	if m.Kind == record.KindJob && m.Details.Name == "" {
		t.Name = m.Name()
	}
	if m.Details.Job != "" {
		t.IDs = append(slices.Clone(t.IDs), m.Details.Job)
	}
	if m.Details.PID != 0 {
		t.IDs = append(slices.Clone(t.IDs), fmt.Sprint(m.Details.PID))
	}
	return t
}

// count adds an operation to the usage.
func (u *Usage) count(op record.OperationCount) {
	switch op.Op {
	case gat.OpLogIn:
		u.Logins += op.Count - op.Failed
		u.Refused += op.Failed
	case gat.OpRun, gat.OpRunInside, gat.OpCommand:
		u.Commands += op.Count
	}
	if op.Op != gat.OpCommand { // a command's bytes are counted with the operation that ran it
		u.Up = u.Up + op.Up
		u.Down = u.Down + op.Down
	}
}

func (u *Usage) add(v Usage) {
	u.Logins = u.Logins + v.Logins
	u.Refused = u.Refused + v.Refused
	u.Commands = u.Commands + v.Commands
	u.Jobs = u.Jobs + v.Jobs
	u.Up = u.Up + v.Up
	u.Down = u.Down + v.Down
	u.Cost = u.Cost + v.Cost
	u.Allocated = u.Allocated + v.Allocated
	u.Used = u.Used + v.Used
	u.Idle = u.Idle + v.Idle
}

// setVerdict sets the site's verdict on whether anything was left behind.
func (s *Site) setVerdict(running, unknown bool) {
	left := 0
	for _, t := range s.Resources {
		if t.Leftover {
			left++
		}
		s.Checked = later(s.Checked, t.Removed)
	}

	s.Unchecked = unchecked(s.Resources)
	byGC := func(t Resource) bool { return t.Kind == record.KindJob && t.Evidence == record.RemovedByGC }
	if len(s.Unchecked) == 0 && slices.ContainsFunc(s.Resources, byGC) {
		s.Unchecked = []string{"files on the site's nodes, because no launcher saw the pilots end (each pilot removes its own, unless it is killed without a warning)"}
	}

	switch {
	case running:
		s.Check = Running
	case left > 0:
		s.Check = Left
	case unknown:
		s.Check = Unknown
	case len(s.Resources) == 0:
		s.Check = NothingCreated
	default:
		s.Check = Clean
	}
}

// unchecked lists the resources that cannot be checked at a site whose pilots join at a public hub. Such
// a site is recognized by having only jobs, because at other sites a run creates a directory first.
func unchecked(resources []Resource) []string {
	if len(resources) == 0 || slices.ContainsFunc(resources, func(t Resource) bool { return !t.Kind.IsJob() && t.Host == "" }) {
		return nil
	}
	list := []string{
		"files and processes on the site's nodes, because the run only submitted jobs there (each pilot removes its own, and reports any failure)",
		"files of the site's middleware, such as logs and directories in the account's home directory",
	}
	if slices.ContainsFunc(resources, func(t Resource) bool { return !t.Confirmed }) {
		list = append(list, "jobs whose ID is unknown, unless the site can list jobs by name (such a pilot cannot connect, and exits)")
	}
	return list
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
