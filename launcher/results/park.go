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

	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/host/sessiondir"
)

// parking records where the result sets of a job are parked.
type parking struct {
	moved atomic.Bool // see [Outputs.Parking]

	mu     sync.Mutex
	asked  map[wire.NodeID]int // the ledger entry written before a node was first asked; 0 once it has answered
	places map[place]time.Time // the end of each place's lease
}

// A place is the directory in which a host parks the results of a job.
type place struct{ site, host, path string }

// A ParkedError reports that a result set was not stored on this machine, and is parked on a host.
type ParkedError struct{ Undelivered record.Undelivered }

func (e *ParkedError) Error() string { return e.Undelivered.String() }

// Parking reports whether a result set was parked since the last call.
func (o *Outputs) Parking() bool { return o.parking.moved.Swap(false) }

// Park asks the holder of a set to retain it on a host for a lease, and records the location in the
// ledger. It returns that location. The path is empty if the set could not be parked.
func (o *Outputs) Park(ctx context.Context, set *ResultSet, why error) record.Undelivered {
	for {
		holder := o.holder(set)
		away, err := o.parkAt(ctx, holder, set)
		if err == nil {
			away.Reason = format.OneLine(why)
			o.parking.moved.Store(true)
			return away
		}
		if holder == o.holder(set) { // otherwise the pilot has just handed the set over to a hub
			return record.Undelivered{Reason: format.OneLine(fmt.Errorf("%w, and the results could not be retained on their host: %w", why, err))}
		}
	}
}

// parkAt parks a set at one holder.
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
	m := &wire.Retain{
		Job:     cfg.Job,
		Primary: cfg.Self,
		Lease:   job.Retention(where.Lease),
		Root:    set.Files.Root,
		Times:   set.Files.Times,
		Worker:  set.Worker,
		Bundle:  set.Bundle,
		Tasks:   set.Tasks,
	}
	until := time.Now().Add(m.Lease).Truncate(time.Second)
	p := &o.parking
	p.mu.Lock()
	if _, ok := p.asked[holder]; !ok {
		seq, err := cfg.Ledger.Declare(where.entry(record.Details{}))
		p.asked[holder] = seq
		o.logLedger(err)
	}
	p.mu.Unlock()
	answer, err := cfg.Holders.RequestRetention(ctx, holder, m)
	if err != nil {
		return none, err
	}
	if !sessiondir.IsPlace(answer.Dir, cfg.Session) { // never record another directory, because gc would remove it
		return none, errors.New("the node returned a directory that is not a results directory")
	}
	if answer.AtHub {
		where.Behind = ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	at := place{where.Site.Name, answer.Host, answer.Dir}
	if _, ok := p.places[at]; !ok {
		p.places[at] = until
		what := record.Details{Path: path.Dir(filepath.ToSlash(at.path)), Out: cfg.Out.Path, Until: until}
		seq, err := cfg.Ledger.Declare(where.entry(what))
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
	if set.Worker != nil {
		away.Path += "/" + sessiondir.WorkerName(*set.Worker)
	}
	away.Fetch = fetchCommand(where, away.Path, cfg.Out.Path)
	return away, nil
}

// entry returns the ledger entry for results that are parked at the location.
func (l Location) entry(what record.Details) record.Resource {
	return record.Resource{Site: l.Site.Name, Host: l.Behind, Kind: record.KindResults, Local: l.Local, Details: what}
}

// logLedger logs an error from writing the ledger, which may be on the full disk. The error is not fatal,
// because parked results expire with their lease even without an entry.
func (o *Outputs) logLedger(err error) {
	if err != nil {
		o.cfg.Log.Warn("cannot record retained results in the ledger", "error", err)
	}
}

// fetchCommand returns the shell command that copies a directory from a site's host, or from
// a host behind it, to this machine.
func fetchCommand(where Location, from, to string) string {
	u, behind := where.Site.URLs[0], where.Behind
	if where.Local || u.Hostname() == "" && behind == "" { // a queue's head node may be this machine
		return "cp -a " + shellquote.Readable(from) + " " + shellquote.Readable(to)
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
			args = append(args, "-J", shellquote.Readable(login))
		}
		login = behind
		if name := u.User.Username(); name != "" && !strings.Contains(behind, "@") {
			login = name + "@" + login
		}
	} else if u.Port() != "" {
		args = append(args, "-P", u.Port())
	}
	return strings.Join(append(args, shellquote.Readable(login+":"+from), shellquote.Readable(to)), " ")
}
