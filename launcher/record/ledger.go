package record

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// Kind is the kind of resource that a ledger entry describes. It determines how to find and remove the
// resource.
type Kind string

// The kinds of resources. The fields of [Details] that each kind uses are in parentheses.
const (
	KindLogin      Kind = "login"       // the site itself: how to log in again (URLs, Hosts)
	KindDir        Kind = "dir"         // a directory (Path), removed with its contents
	KindFile       Kind = "file"        // a file (Path)
	KindBinary     Kind = "binary"      // a pilot binary (Path, Digest)
	KindHub        Kind = "hub"         // a hub's process (PID, Start, Path of its socket)
	KindPilot      Kind = "pilot"       // a pilot's process (PID, Start, Path of its directory)
	KindJob        Kind = "job"         // jobs of the site's scheduler (Name, and Jobs once they are known)
	KindShell      Kind = "shell"       // a job that runs commands on the login node (Name, and Jobs once it is known)
	KindSocket     Kind = "socket"      // a unix socket (Path)
	KindResults    Kind = "results"     // a directory with undelivered results (Path)
	KindLocalDir   Kind = "localdir"    // a directory on this machine (Path)
	KindCache      Kind = "cache"       // a directory with the site's cache (Path), retained for later runs
	KindNodeCaches Kind = "node-caches" // the caches of compute nodes (Hosts; Path of the preferred place; Queue, Account and Native of a job there)
	KindNodeFiles  Kind = "node-files"  // the files of a pilot on a compute node, which only that pilot can remove (ID of the pilot)
	KindOut        Kind = "out"         // the output directory of --out SITE:/PATH (Path, Out); it is the user's, and is never removed
	KindOrder      Kind = "order"       // a request to a cloud (Name, which is its token; Cost); its resources have the run's tags
	KindRented     Kind = "rented"      // a cloud resource (Name of its kind, ID; Type and Cost of an instance)
)

// IsJob reports whether resources of this kind are removed by cancelling them at the site's scheduler.
func (k Kind) IsJob() bool { return k == KindJob || k == KindShell }

// Details holds everything that is needed to find a resource and remove it. The kind determines which fields
// are set. No field ever holds a secret.
type Details struct {
	Path   string   `json:"path,omitempty"`   // absolute path on the host
	PID    int      `json:"pid,omitempty"`    // process ID on the host
	Start  string   `json:"start,omitempty"`  // start token that distinguishes the process from a later one with the same PID
	Job    string   `json:"job,omitempty"`    // job ID assigned by the middleware
	Name   string   `json:"name,omitempty"`   // name of the batch jobs; for cloud resources, see [KindOrder] and [KindRented]
	Jobs   []string `json:"jobs,omitempty"`   // job IDs assigned by the middleware
	URLs   []string `json:"urls,omitempty"`   // login URLs, in order
	Hosts  []string `json:"hosts,omitempty"`  // hosts behind the login host, or compute nodes
	Digest string   `json:"digest,omitempty"` // digest of a file's content, in hexadecimal
	Keep   bool     `json:"keep,omitempty"`   // the resource is retained on purpose, so the cleanup does not remove it

	Queue  string   `json:"queue,omitempty"`  // queue of a scheduler
	Native []string `json:"native,omitempty"` // flags for a scheduler's submit command

	Out   string    `json:"out,omitempty"`  // for results on a host: their output directory on this machine
	Until time.Time `json:"until,omitzero"` // when the instances of an order end, or a host removes undelivered results

	Account string  `json:"account,omitempty"` // account of a cloud or a scheduler
	ID      string  `json:"id,omitempty"`      // resource ID assigned by a cloud
	Type    string  `json:"type,omitempty"`    // instance type
	Cost    float64 `json:"usd,omitempty"`     // maximum cost in US dollars; an order's cost includes its instances

	// Shared marks a cluster's shared directory, unless that is also the directory in the head node's scratch space.
	Shared bool `json:"shared,omitempty"`

	// Collector marks a hub that only offers the undelivered results on its host, and is not the hub of its site.
	Collector bool `json:"collector,omitempty"`
}

// Resource is the ledger entry for a file, process, job or other resource that a run created, or was about
// to create when the launcher died.
type Resource struct {
	Seq     int
	Time    time.Time
	Site    string
	Host    string // host of the site; empty for the login host
	Kind    Kind
	Local   bool // the resource is on this machine
	Details Details

	// Confirmed reports that the resource was certainly created. Otherwise it may or may not exist.
	Confirmed bool
	// Removed reports that the resource is certainly gone. RemovedAt is when that was recorded, and How
	// describes how it was established.
	Removed   bool
	RemovedAt time.Time
	How       string
}

// RemovedByGC is the value of [Resource].How for a resource that zorilla gc has removed. Other values are free
// text.
const RemovedByGC = "gc"

// Header describes the run to which a ledger belongs.
type Header struct {
	Run     string    `json:"run"`
	Time    time.Time `json:"time"`
	Command []string  `json:"command,omitempty"`
	Dir     string    `json:"dir,omitempty"` // working directory of the command
	Out     string    `json:"out,omitempty"` // output directory
	PID     int       `json:"pid"`           // process ID of the launcher
	Version string    `json:"version,omitempty"`
	Build   string    `json:"build,omitempty"` // tells programs of one version apart; see [Header.SetProgram]
	User    string    `json:"user,omitempty"`  // local user who started the run
	Machine string    `json:"machine,omitempty"`

	RunName string `json:"run_name,omitempty"` // the name that the user has given to the run
	Name    string `json:"name,omitempty"`     // name of a long-lived session
	Session string `json:"session,omitempty"`  // for a job that runs in a long-lived session: the name of the session's run, whose ledger lists the resources

	// First is the run that began the sweep, if this run is a rerun.
	First *FirstRun `json:"first,omitempty"`
	Labels

	// MachineID is the machine that the launcher runs on. If a ledger has none, it is taken to be this machine.
	// Lease is how many seconds the remote resources survive without the launcher, as the maximum over all
	// sites.
	MachineID *MachineID `json:"machine_id,omitempty"`
	Lease     float64    `json:"lease_s,omitempty"`
}

// Owner returns the run whose ledger lists this run's resources: its session, or the run itself.
func (h Header) Owner() string {
	if h.Session != "" {
		return h.Session
	}
	return h.Run
}

// ledgerOp is the event that a ledger entry records.
type ledgerOp string

const (
	opStarted   ledgerOp = "started"   // the run started
	opPlanned   ledgerOp = "planned"   // a resource is about to be created
	opConfirmed ledgerOp = "confirmed" // the resource was created
	opRemoved   ledgerOp = "removed"   // the resource is known to be gone
)

// entry is one line of a ledger.
type entry struct {
	V        int       `json:"v"`
	Op       ledgerOp  `json:"op"`
	Seq      int       `json:"seq,omitempty"`
	Time     time.Time `json:"time,omitzero"`
	Site     string    `json:"site,omitempty"`
	Host     string    `json:"host,omitempty"`
	Kind     Kind      `json:"kind,omitempty"`
	Local    bool      `json:"local,omitempty"`
	Details  *Details  `json:"details,omitempty"`
	Evidence string    `json:"evidence,omitempty"`
	Header   *Header   `json:"header,omitempty"`
}

// The lengths of a ledger's lines, in bytes.
const (
	minLedgerEntry = 50 // of a line that declares a resource
	maxLedgerEntry = 1 << 20
)

// Ledger is the append-only record of all resources that a run creates on any machine. Each entry is
// written with a single write before its resource is created, so the list is complete no matter when the
// launcher dies. A Ledger is safe for concurrent use.
type Ledger struct {
	mu        sync.Mutex
	file      *lineFile
	header    Header
	resources []Resource         // indexed by Seq-1
	byHost    map[siteHost][]int // indices in resources
	unread    int                // how many resources the unreadable lines may have described

	// newDirs are the newly created parent directories of the ledger's file. They are synced to disk
	// together with its first synced entry.
	newDirs []string
}

type siteHost struct{ site, host string }

// OpenLedger opens the ledger at path for appending. It creates the file with mode 0600 if it does not
// exist, and skips damaged lines. The caller must hold the run's lock.
func OpenLedger(path string) (*Ledger, error) {
	l := new(Ledger)
	file, got, err := openLines(path, maxLedgerEntry, l.take)
	if err != nil {
		return nil, fmt.Errorf("open ledger: %w", err)
	}
	if _, ok := errors.AsType[*formatError](got.first); ok {
		_ = file.close() // the error does not matter, because nothing was written
		return nil, fmt.Errorf("read ledger %s: %w", path, got.first)
	}
	l.file = file
	return l, nil
}

// ReadLedger reads a ledger, which another process may be writing. It ignores an incomplete last line. The
// returned Ledger is read-only. After an error it has the entries that could be read.
func ReadLedger(path string) (*Ledger, error) {
	l, got, err := salvageLedger(path)
	if err == nil && got.first != nil {
		err = fmt.Errorf("read ledger %s: %w", path, got.first)
	}
	return l, err
}

// ReadLedger reads the run's ledger, as the function [ReadLedger] does.
func (r RunInfo) ReadLedger() (*Ledger, error) { return ReadLedger(filepath.Join(r.Path, ledgerName)) }

// salvageLedger reads the undamaged lines of a ledger into a read-only Ledger. A resource whose line is
// unreadable appears as an entry without a [Kind].
func salvageLedger(path string) (*Ledger, readStats, error) {
	l := &Ledger{file: &lineFile{err: errReadOnly}}
	got, err := readFile(path, maxLedgerEntry, l.take)
	if err != nil {
		err = fmt.Errorf("read ledger: %w", err)
	}
	return l, got, err
}

// take parses and applies one line.
func (l *Ledger) take(line []byte) error {
	var e entry
	err := json.Unmarshal(line, &e)
	if e.V != stored.Ledger {
		err = otherFormat(line)
	}
	if err != nil {
		l.unread += 1 + len(line)/minLedgerEntry // the damage may have joined several lines
		return err
	}
	if gap := e.Seq - len(l.resources) - 1; e.Op == opPlanned && gap <= l.unread {
		for range gap {
			l.resources = append(l.resources, Resource{Seq: len(l.resources) + 1})
			l.unread--
		}
	}
	l.apply(e)
	return nil
}

func (l *Ledger) apply(e entry) {
	switch e.Op {
	case opStarted:
		if e.Header != nil {
			l.header = *e.Header
		}
	case opPlanned:
		if e.Seq != len(l.resources)+1 || e.Details == nil {
			return
		}
		if l.byHost == nil {
			l.byHost = make(map[siteHost][]int)
		}
		at := siteHost{e.Site, e.Host}
		l.byHost[at] = append(l.byHost[at], len(l.resources))
		l.resources = append(l.resources, Resource{Seq: e.Seq, Time: e.Time, Site: e.Site, Host: e.Host, Kind: e.Kind, Local: e.Local, Details: *e.Details})
	case opConfirmed, opRemoved:
		if e.Seq < 1 || e.Seq > len(l.resources) {
			return
		}
		m := &l.resources[e.Seq-1]
		if e.Details != nil {
			m.Details = *e.Details
		}
		m.Confirmed = m.Confirmed || e.Op == opConfirmed
		if e.Op == opRemoved && !m.Removed {
			m.Removed = true
			m.RemovedAt = e.Time
			m.How = e.Evidence
		}
	}
}

// append writes one entry with a single write. If sync is set, the entry is on disk when append returns.
func (l *Ledger) append(e entry, sync bool) error {
	e.V = stored.Ledger
	line, err := json.Marshal(e)
	if err != nil {
		return fmt.Errorf("write ledger: %w", err)
	}
	if len(line) > maxLedgerEntry {
		return fmt.Errorf("write ledger: an entry of %d bytes is too large", len(line))
	}
	if err := l.file.write(append(line, '\n'), sync); err != nil {
		return fmt.Errorf("write ledger: %w", err)
	}
	l.apply(e)
	for sync && len(l.newDirs) > 0 {
		if err := disk.Sync(l.newDirs[0]); err != nil {
			return fmt.Errorf("write ledger: %w", err)
		}
		l.newDirs = l.newDirs[1:]
	}
	return nil
}

// Begin writes the header of the ledger. A later call replaces the header.
func (l *Ledger) Begin(b Header) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.append(entry{Op: opStarted, Header: &b}, false)
}

// Declare records that a resource is about to be created, and returns the entry's number. It ignores Seq,
// Confirmed and Removed of m. A zero Time means now. If Declare fails, the caller must not create the
// resource.
//
// Entries for other machines are synced to disk before Declare returns. Entries for this machine are not
// synced, because a crash of the machine also ends our local processes. Nor are those of [KindNodeFiles], which
// no cleanup needs.
func (l *Ledger) Declare(m Resource) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m.Time.IsZero() {
		m.Time = time.Now()
	}
	e := entry{Op: opPlanned, Seq: len(l.resources) + 1, Time: m.Time.UTC(), Site: m.Site, Host: m.Host, Kind: m.Kind, Local: m.Local, Details: &m.Details}
	if err := l.append(e, !m.Local && m.Kind != KindNodeFiles); err != nil {
		return 0, err
	}
	return e.Seq, nil
}

// Confirm records that a resource was created. If change is not nil, Confirm calls it to update the
// entry's fields with new information.
func (l *Ledger) Confirm(seq int, change func(*Details)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if seq < 1 || seq > len(l.resources) {
		return fmt.Errorf("write ledger: no entry %d", seq)
	}
	e := entry{Op: opConfirmed, Seq: seq}
	if change != nil {
		w := l.resources[seq-1].Details
		w.URLs = slices.Clone(w.URLs)
		w.Hosts = slices.Clone(w.Hosts)
		w.Jobs = slices.Clone(w.Jobs)
		change(&w)
		e.Details = &w
	}
	return l.append(e, false)
}

// Remove records that a resource is gone, because it was removed or found to be absent. The text how
// explains which, for display.
func (l *Ledger) Remove(seq int, how string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if seq < 1 || seq > len(l.resources) {
		return fmt.Errorf("write ledger: no entry %d", seq)
	}
	if l.resources[seq-1].Removed {
		return nil
	}
	return l.append(entry{Op: opRemoved, Seq: seq, Time: time.Now().UTC(), Evidence: how}, false)
}

// Header returns the header of the ledger.
func (l *Ledger) Header() Header {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.header
}

// All returns all entries, including removed ones, in order.
func (l *Ledger) All() []Resource {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.resources)
}

// Open returns the resources that may still exist, in order of creation. They should be removed in reverse
// order. The list includes resources that are retained on purpose: see [Resource.Leftover].
func (l *Ledger) Open() []Resource {
	return slices.DeleteFunc(l.All(), func(m Resource) bool { return m.Removed })
}

// OpenOn is like [Ledger.Open] for one host of a site. Its cost does not depend on the number of other hosts.
// The host is empty for the login host.
func (l *Ledger) OpenOn(site, host string) (list []Resource) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, i := range l.byHost[siteHost{site, host}] {
		if !l.resources[i].Removed {
			list = append(list, l.resources[i])
		}
	}
	return list
}

// HasResults reports whether the resource is a known directory with undelivered results.
func (r Resource) HasResults() bool { return r.Kind == KindResults && r.Details.Path != "" }

// Leftover reports whether the resource still has to be removed when its run ends. That is the case unless
// it is gone, is retained on purpose, is only a login, is on a compute node and so out of reach, or is unknown
// because its line is damaged.
func (r Resource) Leftover() bool {
	return !r.Removed && !r.Details.Keep && r.Kind != KindLogin && r.Kind != KindNodeFiles && r.Kind != ""
}

// UnconfirmedNodes returns the sorted names of a site's compute nodes on which a pilot has not confirmed its cleanup.
func UnconfirmedNodes(resources []Resource, site string) (nodes []string) {
	for _, m := range resources {
		if m.Site == site && m.Kind == KindNodeFiles && !m.Removed {
			nodes = append(nodes, m.Host)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// Name describes the resource in one line for the user.
func (r Resource) Name() string {
	var s string
	switch {
	case r.Kind == KindOrder:
		s = "cloud request " + r.Details.Name
	case r.Kind == KindNodeCaches:
		s = "caches of the compute nodes " + strings.Join(r.Details.Hosts, ", ")
	case r.Kind == KindRented:
		s = r.Details.Name + " " + r.Details.ID
	case r.Details.PID != 0:
		s = fmt.Sprintf("%s process %d", r.Kind, r.Details.PID)
	case r.Details.Job != "":
		s = fmt.Sprintf("job %s", r.Details.Job)
	case len(r.Details.Jobs) > 3:
		s = fmt.Sprintf("jobs %s to %s", r.Details.Jobs[0], r.Details.Jobs[len(r.Details.Jobs)-1])
	case len(r.Details.Jobs) > 0:
		s = format.Plural(len(r.Details.Jobs), "job") + " " + strings.Join(r.Details.Jobs, ", ")
	case r.Kind.IsJob():
		s = "jobs named " + r.Details.Name
	default:
		s = fmt.Sprintf("%s %s", r.Kind, r.Details.Path)
	}

	if r.Host != "" {
		s += " on " + r.Host
	}
	return s
}

// Close closes the ledger's file. It does not end the run.
func (l *Ledger) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.file.close()
}

// SamePlace reports whether two resources are at the same path of the same hosts.
func (r Resource) SamePlace(other Resource) bool {
	sameHosts := r.Site == other.Site && r.Host == other.Host && slices.Equal(r.Details.Hosts, other.Details.Hosts)
	return sameHosts && r.Kind == other.Kind && r.Details.Path == other.Details.Path
}
