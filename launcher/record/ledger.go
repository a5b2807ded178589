package record

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Kind says what kind of thing an entry of the ledger is about, and so how to
// find and remove it.
type Kind string

// The kinds of things.
const (
	KindLogin    Kind = "login"    // the site itself: how to log in again (URLs, Hosts)
	KindDir      Kind = "dir"      // a directory (Path), removed with all that is in it
	KindFile     Kind = "file"     // a file (Path)
	KindBinary   Kind = "binary"   // a pilot binary (Path, Digest); stays if Keep is set
	KindHub      Kind = "hub"      // a hub's process (PID, Start, Path of its socket)
	KindPilot    Kind = "pilot"    // a pilot's process (PID, Start, Path of its directory)
	KindJob      Kind = "job"      // jobs of the site's queueing system (Name, and Jobs once they are known)
	KindSocket   Kind = "socket"   // a unix socket (Path)
	KindResults  Kind = "results"  // a directory of results that could not come home (Path), which goes with its lease
	KindLocalDir Kind = "localdir" // a directory on this machine (Path)
	KindFiles    Kind = "files"    // a directory with the files of jobs (Path), which stays for later runs
	KindPackages Kind = "packages" // a directory of installed packages (Path), which stays for later runs
	KindOrder    Kind = "order"    // a request to a cloud (Name, which is its token; Cost); what it makes has the run's tags
	KindRented   Kind = "rented"   // a thing at a cloud (Name of its kind, ID; Type and Cost of an instance)
)

// What is all that is needed to find a thing and remove it. Which fields are
// set depends on the kind. No field ever holds a secret.
type What struct {
	Path   string   `json:"path,omitempty"`   // absolute, at Host
	PID    int      `json:"pid,omitempty"`    // a process at Host
	Start  string   `json:"start,omitempty"`  // token of the process's start: tells it from a later one with the same PID
	Job    string   `json:"job,omitempty"`    // identifier the middleware gave
	Name   string   `json:"name,omitempty"`   // what the jobs are called there
	Jobs   []string `json:"jobs,omitempty"`   // identifiers that the middleware gave
	URLs   []string `json:"urls,omitempty"`   // how to log in, in order
	Hosts  []string `json:"hosts,omitempty"`  // hosts behind the login
	Digest string   `json:"digest,omitempty"` // content of a file, hexadecimal
	Keep   bool     `json:"keep,omitempty"`   // stays on purpose: not a leftover
	Cache  bool     `json:"cache,omitempty"`  // with Keep: until zorilla gc

	Out   string    `json:"out,omitempty"`  // the output directory that parked results belong in
	Until time.Time `json:"until,omitzero"` // the end of their lease

	Account string  `json:"account,omitempty"` // at a cloud
	ID      string  `json:"id,omitempty"`      // that a cloud gave
	Type    string  `json:"type,omitempty"`    // of an instance
	Cost    float64 `json:"usd,omitempty"`     // at most; that of an order includes its instances
}

// Made is a thing that was made, or that was about to be made when the
// launcher died.
type Made struct {
	Seq   int
	Time  time.Time
	Site  string
	Host  string // host of the site, empty for the one that the login leads to
	Kind  Kind
	Local bool // on this machine
	What  What

	// Confirmed tells that it was surely made. Without that it may be there
	// or not.
	Confirmed bool
	// Removed tells that it is surely gone, RemovedAt when that was written down and
	// How by what it was found out.
	Removed   bool
	RemovedAt time.Time
	How       string
}

// RemovedByGC is the value of [Made].How for a thing that zorilla gc has removed. Other values are
// free text.
const RemovedByGC = "gc"

// Begun is the head of a ledger.
type Begun struct {
	Run     string    `json:"run"`
	Time    time.Time `json:"time"`
	Command []string  `json:"command,omitempty"`
	Dir     string    `json:"dir,omitempty"` // working directory of the command
	Out     string    `json:"out,omitempty"` // output directory
	PID     int       `json:"pid"`           // of the launcher
	Version string    `json:"version,omitempty"`
	User    string    `json:"user,omitempty"` // who ran it, on this machine
	Machine string    `json:"machine,omitempty"`

	Name    string `json:"name,omitempty"`    // of a session that stays for many jobs
	Session string `json:"session,omitempty"` // of such a job: the run whose ledger has what is made for it

	// On is the machine that the launcher runs on; nil in old ledgers: this one. Lease is how many
	// seconds what it made elsewhere lives without it, the longest of all sites.
	On    *MachineID `json:"on,omitempty"`
	Lease float64    `json:"lease_s,omitempty"`
}

// Owner returns the run whose ledger has what is made for this one: its session, or itself.
func (b Begun) Owner() string {
	if b.Session != "" {
		return b.Session
	}
	return b.Run
}

// ledgerOp is the event that a ledger entry records.
type ledgerOp string

const (
	opBegun     ledgerOp = "begun"     // the run started
	opMade      ledgerOp = "made"      // a thing is about to be created
	opConfirmed ledgerOp = "confirmed" // the thing was created
	opRemoved   ledgerOp = "removed"   // the thing is known to be gone
)

// entry is one line of a ledger.
type entry struct {
	V     int       `json:"v"`
	Op    ledgerOp  `json:"op"`
	Seq   int       `json:"seq,omitempty"`
	Time  time.Time `json:"time,omitzero"`
	Site  string    `json:"site,omitempty"`
	Host  string    `json:"host,omitempty"`
	Kind  Kind      `json:"kind,omitempty"`
	Local bool      `json:"local,omitempty"`
	What  *What     `json:"what,omitempty"`
	How   string    `json:"how,omitempty"`
	Begun *Begun    `json:"begun,omitempty"`
}

// maxLedgerEntry is the longest line of a ledger, in bytes.
const maxLedgerEntry = 1 << 20

// Ledger is the append-only record of all that a run makes anywhere. Each entry
// is on its way to the disk in one write before the thing is made, so that a
// launcher that dies at any moment leaves a complete list. Its methods may be
// called from any goroutine.
type Ledger struct {
	mu     sync.Mutex
	file   *lineFile
	begun  Begun
	made   []Made // by Seq-1
	unread int    // lines that may have been about something made

	// newDirs are the directories that lead to a new ledger. They are synced with its first synced entry.
	newDirs []string
}

// OpenLedger opens the ledger at path for more entries; it is made, with mode
// 0600, if it does not exist. Only the holder of the run's lock may do so.
func OpenLedger(path string) (*Ledger, error) {
	l := new(Ledger)
	file, got, err := openLines(path, maxLedgerEntry, l.take)
	if err != nil {
		return nil, fmt.Errorf("open ledger: %w", err)
	}
	if got.first != nil {
		_ = file.close() // nothing was written
		return nil, fmt.Errorf("read ledger %s: %w", path, got.first)
	}
	l.file = file
	return l, nil
}

// ReadLedger reads a ledger, also one that is being written. A last line that
// was cut off in the middle is passed over. The result is for reading only.
func ReadLedger(path string) (*Ledger, error) {
	l, got, err := salvageLedger(path)
	if err == nil && got.first != nil {
		err = fmt.Errorf("read ledger %s: %w", path, got.first)
	}
	if err != nil {
		return nil, err
	}
	return l, nil
}

// salvageLedger reads what it can of a ledger, for reading only. What a line made that
// cannot be read is an entry without a [Kind].
func salvageLedger(path string) (*Ledger, reading, error) {
	l := &Ledger{file: &lineFile{err: errReadOnly}}
	got, err := readFile(path, maxLedgerEntry, l.take)
	if err != nil {
		err = fmt.Errorf("read ledger: %w", err)
	}
	return l, got, err
}

// take reads one line.
func (l *Ledger) take(line []byte) error {
	var e entry
	err := json.Unmarshal(line, &e)
	if err == nil && e.V != 1 {
		err = fmt.Errorf("version %d is not known to this program", e.V)
	}
	if err != nil {
		l.unread++
		return err
	}
	if gap := e.Seq - len(l.made) - 1; e.Op == opMade && gap <= l.unread {
		for range gap {
			l.made = append(l.made, Made{Seq: len(l.made) + 1})
			l.unread--
		}
	}
	l.apply(e)
	return nil
}

func (l *Ledger) apply(e entry) {
	switch e.Op {
	case opBegun:
		if e.Begun != nil {
			l.begun = *e.Begun
		}
	case opMade:
		if e.Seq != len(l.made)+1 || e.What == nil {
			return
		}
		l.made = append(l.made, Made{Seq: e.Seq, Time: e.Time, Site: e.Site, Host: e.Host, Kind: e.Kind, Local: e.Local, What: *e.What})
	case opConfirmed, opRemoved:
		if e.Seq < 1 || e.Seq > len(l.made) {
			return
		}
		m := &l.made[e.Seq-1]
		if e.What != nil {
			m.What = *e.What
		}
		m.Confirmed = m.Confirmed || e.Op == opConfirmed
		if e.Op == opRemoved && !m.Removed {
			m.Removed, m.RemovedAt, m.How = true, e.Time, e.How
		}
	}
}

// append writes one entry in one write. With sync set it is on the disk when
// append returns.
func (l *Ledger) append(e entry, sync bool) error {
	e.V = 1
	line, err := json.Marshal(e)
	if err != nil {
		return fmt.Errorf("write ledger: %w", err)
	}
	if len(line) > maxLedgerEntry {
		return fmt.Errorf("write ledger: entry of %d bytes", len(line))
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

// Begin writes the head of the ledger.
func (l *Ledger) Begin(b Begun) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.append(entry{Op: opBegun, Begun: &b}, false)
}

// Make records that a thing is about to be made and returns its number. Seq,
// Confirmed and Removed of m are ignored; a zero Time means now. The thing must
// not be made when Make fails.
//
// Entries about other machines are on the disk when Make returns. Those about
// this machine are only handed to the system: whatever ends it ends our
// processes too.
func (l *Ledger) Make(m Made) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m.Time.IsZero() {
		m.Time = time.Now()
	}
	e := entry{Op: opMade, Seq: len(l.made) + 1, Time: m.Time.UTC(), Site: m.Site, Host: m.Host, Kind: m.Kind, Local: m.Local, What: &m.What}
	if err := l.append(e, !m.Local); err != nil {
		return 0, err
	}
	return e.Seq, nil
}

// Confirm records that a thing was made, and what is known of it since. Change
// gets the thing's fields to fill in; it may be nil.
func (l *Ledger) Confirm(seq int, change func(*What)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if seq < 1 || seq > len(l.made) {
		return fmt.Errorf("write ledger: no entry %d", seq)
	}
	e := entry{Op: opConfirmed, Seq: seq}
	if change != nil {
		w := l.made[seq-1].What
		w.URLs, w.Hosts, w.Jobs = slices.Clone(w.URLs), slices.Clone(w.Hosts), slices.Clone(w.Jobs)
		change(&w)
		e.What = &w
	}
	return l.append(e, false)
}

// Remove records that a thing is gone: it was removed, or was seen to be
// absent. How says which, for people.
func (l *Ledger) Remove(seq int, how string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if seq < 1 || seq > len(l.made) {
		return fmt.Errorf("write ledger: no entry %d", seq)
	}
	if l.made[seq-1].Removed {
		return nil
	}
	return l.append(entry{Op: opRemoved, Seq: seq, Time: time.Now().UTC(), How: how}, false)
}

// Begun returns the head of the ledger.
func (l *Ledger) Begun() Begun {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.begun
}

// All returns everything that was ever made, in order.
func (l *Ledger) All() []Made {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.made)
}

// Open returns what may still be there, in the order in which it was made;
// remove it in reverse. What stays on purpose is part of it: see
// [Made.Leftover].
func (l *Ledger) Open() []Made {
	return slices.DeleteFunc(l.All(), func(m Made) bool { return m.Removed })
}

// Leftover reports whether the thing should not be there any more once its run
// has ended: it is not gone, not kept on purpose, and more than a login.
func (m Made) Leftover() bool {
	return !m.Removed && !m.What.Keep && m.Kind != KindLogin
}

// Name describes the thing in one line, for people.
func (m Made) Name() string {
	var s string
	switch {
	case m.Kind == KindOrder:
		s = "order " + m.What.Name
	case m.Kind == KindRented:
		s = m.What.Name + " " + m.What.ID
	case m.What.PID != 0:
		s = fmt.Sprintf("%s process %d", m.Kind, m.What.PID)
	case m.What.Job != "":
		s = fmt.Sprintf("job %s", m.What.Job)
	case len(m.What.Jobs) > 3:
		s = fmt.Sprintf("jobs %s to %s", m.What.Jobs[0], m.What.Jobs[len(m.What.Jobs)-1])
	case len(m.What.Jobs) > 0:
		s = format.Plural(len(m.What.Jobs), "job") + " " + strings.Join(m.What.Jobs, ", ")
	case m.Kind == KindJob:
		s = "jobs named " + m.What.Name
	default:
		s = fmt.Sprintf("%s %s", m.Kind, m.What.Path)
	}
	if m.Host != "" {
		s += " on " + m.Host
	}
	return s
}

// Close ends the writing. It does not end the run.
func (l *Ledger) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.file.close()
}
