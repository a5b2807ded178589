package home

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/host"
	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/words"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/job"
	"github.com/zorilla-grid/zorilla/pilot/worker"
)

// Away makes the report on a worker whose files stay where they are.
func (o *Outputs) Away(e core.WorkerChanged) *runs.Away {
	a := &runs.Away{Why: e.Reason, Host: e.Peer.Name, Path: e.Place}
	if a.Path == "" {
		return a
	}
	a.Until = time.Now().Add(job.Stay(o.j.Session.Lease())).Round(time.Second)
	r := o.j.Session.Site(e.Peer.Site)
	if r == nil {
		return a
	}
	a.Until = time.Now().Add(job.Stay(o.j.Session.LeaseOf(r.Spec()))).Round(time.Second)
	a.Fetch = fetchCommand(r.Spec(), r.Behind(e.Peer), a.Path, o.j.Out.Path)
	return a
}

// fetchCommand returns what a user types to copy a directory of a site's host, or of
// one behind it, to one here.
func fetchCommand(site *sites.Site, behind, from, to string) string {
	u := site.URLs[0]
	if site.Local() || u.Hostname() == "" && behind == "" { // a queue's head node may be this machine
		return "cp -a " + shellWord(from) + " " + shellWord(to)
	}
	login := u.Hostname()
	if name := u.User.Username(); name != "" {
		login = name + "@" + login
	}
	words := []string{"scp", "-rp"}
	if behind != "" {
		if u.Port() != "" {
			login += ":" + u.Port()
		}
		if login != "" {
			words = append(words, "-J", shellWord(login))
		}
		login = behind
		if name := u.User.Username(); name != "" && !strings.Contains(behind, "@") {
			login = name + "@" + login
		}
	} else if u.Port() != "" {
		words = append(words, "-P", u.Port())
	}
	return strings.Join(append(words, shellWord(login+":"+from), shellWord(to)), " ")
}

// shellWord quotes a word for a shell if it needs that.
func shellWord(s string) string {
	plain := func(r rune) bool {
		return r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("/._-@:%+=,", r)
	}
	if s != "" && strings.TrimLeftFunc(s, plain) == "" {
		return s
	}
	return host.Quoted(s)
}

// staying is an entry of the ledger.
type staying struct {
	seq    int
	behind string // the head of its site
}

// willStay writes down that results are about to stay at their pilot's host, and returns
// the error that has the primary see to it.
func (o *Outputs) willStay(c core.Collect, why error) error {
	p := o.has(c.Key)
	if r := o.j.Session.Site(p.Site); r != nil {
		behind := r.Behind(p)
		seq, err := r.Record(runs.KindResults, behind, runs.What{})
		if err != nil {
			return err
		}
		o.mu.Lock()
		o.stays[c.Key] = staying{seq, behind}
		o.mu.Unlock()
	}
	return &agent.StayError{Reason: words.OneLine(why)}
}

// Stayed writes down where results stay: with their pilot, or with the hub that took them over.
func (o *Outputs) Stayed(e core.WorkerChanged) {
	o.mu.Lock()
	s, ok := o.stays[e.Key]
	delete(o.stays, e.Key)
	o.mu.Unlock()
	r := o.j.Session.Site(e.Peer.Site)
	if !ok || r == nil {
		return
	}
	err := error(nil)
	if behind := r.Behind(e.Peer); e.Place != "" && behind != s.behind {
		moved := s.seq
		if s.seq, err = r.Record(runs.KindResults, behind, runs.What{Path: e.Place}); err == nil {
			err = o.j.Session.Run.Ledger.Remove(moved, "went to the head node")
		}
	}
	switch {
	case err != nil:
	case e.Place == "":
		err = o.j.Session.Run.Ledger.Remove(s.seq, "could not be kept")
	default:
		err = o.j.Session.Run.Ledger.Confirm(s.seq, func(w *runs.What) { w.Path = e.Place })
	}
	if err != nil {
		o.j.Session.Log.Warn("ledger", "error", err)
	}
}

// Times of waiting for home.
const (
	FirstPause   = time.Second // before the second try to write results; it doubles
	LongestPause = 30 * time.Second
)

// A Fault is what keeps this machine from taking results. It is told once for all
// workers; their results wait where they are.
type Fault struct {
	events *runs.Emitter
	dir    string
	gone   func() bool // the directory was removed, which is told elsewhere

	mu      sync.Mutex
	told    bool
	waiting int           // workers
	leave   chan struct{} // closed when nobody is to wait any more
}

// DiskReason is what the system said when something could not be written here.
func DiskReason(err error) string {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err.Error()
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		return e.Err.Error()
	}
	return words.OneLine(err)
}

// Wait tells of a fault and waits before another try, until there is room for need bytes.
// It reports whether another try is wanted.
func (h *Fault) Wait(ctx context.Context, err error, need int64, pause time.Duration) bool {
	if h.gone() {
		return false
	}
	h.mu.Lock()
	h.waiting++
	if !h.told {
		h.told = true
		h.events.Emit(runs.Warned{Text: fmt.Sprintf("results cannot be written to %s: %s; they wait where they are, the program is not run again; "+
			"make room, or interrupt the run to leave them there", h.dir, DiskReason(err))})
	}
	h.mu.Unlock()
	defer func() {
		h.mu.Lock()
		h.waiting--
		h.mu.Unlock()
	}()
	timer := time.NewTimer(pause)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			free, err := worker.DiskFree(h.dir)
			if err != nil || free >= need {
				return true
			}
			timer.Reset(FirstPause)
		case <-h.leave:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// Over tells that results can be written again, once nobody waits.
func (h *Fault) Over() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.told && h.waiting == 0 {
		h.told = false
		h.events.Emit(runs.Warned{Text: "results can be written again"})
	}
}

// StayNow has results that wait for home stay where they are, from now on.
func (h *Fault) StayNow() {
	h.mu.Lock()
	defer h.mu.Unlock()
	select {
	case <-h.leave:
	default:
		close(h.leave)
	}
}

// TellFiles adds to a report what of the workers' files is not here as they left it.
func (o *Outputs) TellFiles(r *runs.Report) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i := range r.Workers {
		a := o.arrived[uint32(r.Workers[i].Rank)]
		if a == nil || a.ChangedCount+a.SkippedCount == 0 {
			continue
		}
		f := &runs.FilesReport{More: a.ChangedCount - len(a.Changed) + a.SkippedCount - len(a.Skipped)}
		for _, c := range a.Changed {
			f.Changed = append(f.Changed, fileNamed(c.Name, runs.FileReport{Home: c.Home, Mode: fmt.Sprintf("%04o", c.Mode)}))
		}
		for _, s := range a.Skipped {
			one := runs.FileReport{Why: s.Reason.String()}
			if s.Reason == wire.AbsentLink {
				one.Link = s.Detail
			}
			f.NotMade = append(f.NotMade, fileNamed(s.Name, one))
		}
		r.Workers[i].Files = f
	}
}

func fileNamed(name string, f runs.FileReport) runs.FileReport {
	if f.Name = strings.ToValidUTF8(name, "\uFFFD"); f.Name != name {
		f.Bytes = []byte(name)
	}
	return f
}
