package results

import (
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// parking records on which hosts the undelivered results of a job are stored.
type parking struct {
	moved   atomic.Bool // results were left on a host since the last call of [Outputs.Parking]
	waiting atomic.Bool // see [Outputs.HasParked]

	mu     sync.Mutex
	asked  map[wire.NodeID]int // number of the provisional ledger entry written before a node was first asked to store results; 0 once it has answered
	places map[place]time.Time // when each directory of undelivered results expires
}

// A place is the directory in which a host stores the undelivered results of a job.
type place struct{ site, host, path string }

// A ParkedError reports that a result set was not stored on this machine, and remains on a host for a
// limited time.
type ParkedError struct{ Undelivered record.Undelivered }

func (e *ParkedError) Error() string { return e.Undelivered.String() }

// Parking reports whether [Outputs.Park] has left a result set on a host since the last call.
func (o *Outputs) Parking() bool { return o.parking.moved.Swap(false) }

// HasParked reports whether [Outputs.Park] has left results on a host that a later launcher can download.
func (o *Outputs) HasParked() bool { return o.parking.waiting.Load() }

// Park asks the pilot or hub that has a result set to retain it on a host until a lease expires, and returns the
// location. The path is empty if the set could not be retained. Park records the location in the run's ledger, unless
// the cleanup finds the set without that.
func (o *Outputs) Park(ctx context.Context, set *ResultSet, why error) record.Undelivered {
	for {
		holder := o.holder(set)
		away, err := o.parkAt(ctx, holder, set)
		if err == nil {
			reason := format.Flattened(why)
			away.Reason = reason.Text()
			away.Hints = reason.Hints()
			away.Attachable = !set.Incomplete
			o.parking.moved.Store(true)
			if away.Attachable {
				o.parking.waiting.Store(true)
			}
			return away
		}
		if holder == o.holder(set) { // give up, unless the pilot has just handed the results over to a hub, which is then asked
			reason := format.Flattened(fmt.Errorf("%w, and the results could not be retained on their host: %w", why, err))
			return record.Undelivered{Reason: reason.Text(), Hints: reason.Hints()}
		}
	}
}

// parkAt asks one pilot or hub to retain a result set on a host, and records the location.
func (o *Outputs) parkAt(ctx context.Context, holder wire.NodeID, set *ResultSet) (record.Undelivered, error) {
	var none record.Undelivered
	cfg := &o.cfg
	where, err := cfg.Holders.Locate(ctx, holder)
	if err != nil {
		return none, err
	}
	if set.Incomplete && where.Role == wire.RoleHub {
		return none, errors.New("the pilot has exited")
	}
	if set.Incomplete && where.HubInstance != "" {
		return none, errors.New("you cannot log in to an instance")
	}

	m := &wire.Retain{
		Bundle:  set.ID,
		Primary: cfg.Self,
		Lease:   job.Retention(where.Lease),
		Root:    set.Files.Root,
		Times:   set.Files.Times,
		Tasks:   set.Tasks,
	}
	if !set.Incomplete {
		m.Offer = &wire.Handover{Job: cfg.Job, Primary: cfg.Self, Lease: where.Lease, Bundle: set.bundle, Now: cfg.Holders.Now().Elapsed()}
		m.Offer.Bundle.DropCopies()
	}
	until := time.Now().Add(m.Lease).Truncate(time.Second)

	p := &o.parking
	p.mu.Lock()
	if _, ok := p.asked[holder]; !ok && where.Role != wire.RoleHub { // a hub creates no directory
		seq, err := cfg.Ledger.Declare(where.entry(record.Details{}))
		p.asked[holder] = seq
		o.logLedger(err)
	}
	p.mu.Unlock()

	answer, err := cfg.Holders.RequestRetention(ctx, holder, m)
	if err != nil {
		return none, err
	}
	if answer.AtHub {
		where.Behind = where.HubInstance
	}
	if end := where.HubDeadline; where.Behind == where.HubInstance && !end.IsZero() && end.Before(until) {
		until = end.Truncate(time.Second)
	}

	attach := "zorilla attach " + cfg.Run
	isHeld := answer.Held && where.Role == wire.RoleHub
	if isHeld && where.HubInstance == "" { // the cleanup finds these results itself
		return record.Undelivered{Host: answer.Host, Path: answer.Dir, Until: until, Fetch: attach}, nil
	}

	// An instance needs an entry even for held results, or the run would release it when it is idle. See
	// TestRunKeepsInstanceWithRetainedResult.
	dir := filepath.ToSlash(answer.Dir)
	isOwnDir := path.Base(dir) == sessiondir.Name(cfg.Session)
	if !isHeld {
		isOwnDir = sessiondir.IsPlace(answer.Dir, cfg.Session)
		dir = path.Dir(dir)
	}
	if !isOwnDir { // never record another directory, because gc would remove it
		return none, errors.New("the node returned a directory that is not a results directory")
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	at := place{where.Site.Name, answer.Host, answer.Dir}
	if _, ok := p.places[at]; !ok {
		what := record.Details{Path: dir, Out: cfg.Out.Path, Until: until}
		seq, err := cfg.Ledger.Declare(where.entry(what))
		if err != nil && where.HubInstance != "" { // only this entry keeps the instance running after the run
			return none, err
		}
		p.places[at] = until
		if err == nil {
			err = cfg.Ledger.Confirm(seq, nil)
		}
		o.logLedger(err)
	}

	if seq := p.asked[holder]; seq != 0 {
		p.asked[holder] = 0
		o.logLedger(cfg.Ledger.Remove(seq, "replaced by an entry with the path"))
	}

	away := record.Undelivered{Host: at.host, Path: at.path, Until: p.places[at]}
	if set.ID.IsWorker() && !isHeld {
		away.Path += "/" + sessiondir.WorkerName(set.ID.Worker)
	}
	away.Fetch = fetchCommand(where, away.Path, cfg.Out.Path)
	if where.HubInstance != "" { // the user's own keys do not work on an instance
		away.Fetch = attach
	}
	return away, nil
}

// entry returns the ledger entry for undelivered results that are stored at the location.
func (l Location) entry(what record.Details) record.Resource {
	return record.Resource{Site: l.Site.Name, Host: l.Behind, Kind: record.KindResults, Local: l.Local, Details: what}
}

// logLedger logs an error from writing the run's ledger, which may be on the full disk. The error is not
// fatal, because undelivered results on a host expire with their lease even without an entry.
func (o *Outputs) logLedger(err error) {
	if err != nil {
		o.cfg.Log.Warn("cannot record retained results in the ledger", "error", err)
	}
}

// fetchCommand returns the shell command that copies a directory from a site's host, or from
// a host behind it, to this machine.
func fetchCommand(where Location, from, to string) string {
	u := where.Site.URLs[0]
	behind := where.Behind
	// The results are on this machine, which may also be a cluster's head node.
	isHere := where.Local || (u.Hostname() == "" && behind == "")
	if isHere {
		return usershell.Current().CopyDir(from, to)
	}

	login := u.Hostname()
	if name := u.User.Username(); name != "" {
		login = name + "@" + login
	}
	args := []string{"scp", "-rp"}

	if behind != "" {
		if u.Port() != "" {
			login += ":" + u.Port()
		}
		if login != "" {
			args = append(args, "-J", usershell.Quote(login))
		}
		login = behind
		if name := u.User.Username(); name != "" && !strings.Contains(behind, "@") {
			login = name + "@" + login
		}
	} else if u.Port() != "" {
		args = append(args, "-P", u.Port())
	}
	return strings.Join(append(args, usershell.Quote(login+":"+from), usershell.Quote(to)), " ")
}
