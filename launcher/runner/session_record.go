package runner

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A sessionRecord holds the open files in which a session records its state and events.
type sessionRecord struct {
	state  *record.State
	polls  *record.PollStore
	dir    *record.Dir
	events *record.Emitter
	logins loginRelay // gets all events

	keys    *record.Keys // the saved secrets with which another launcher can take the session over
	resumed string       // the run of the job that this launcher takes over, if any
}

// openState opens the user's state directory and its cache of scheduler replies, which all runs share. The
// result has no directory for a run yet.
func openState(cfg *Config) (*sessionRecord, error) {
	state, err := record.OpenState(cfg.State)
	if err != nil {
		return nil, err
	}
	polls, err := state.Polls()
	if err != nil {
		return nil, err
	}
	return &sessionRecord{state: state, polls: polls}, nil
}

// createRecord creates the record of a new session. The caller sets the name of the run and the start time
// in begun, and createRecord fills in the rest. Earlier is the run that the session's job continues, if any.
func createRecord(cfg *Config, begun record.Header, earlier string, events func(record.Event)) (*sessionRecord, error) {
	rec, err := openState(cfg)
	if err != nil {
		return nil, err
	}

	machine := rec.state.Machine()
	_, lease := cfg.leases().Range(cfg.Sites)
	if begun.Name != "" { // a host or cluster may be added to the session
		lease = max(lease, cfg.leases().Host)
	}
	begun.Command = maskedCommand(cfg.Command)
	begun.First = rec.state.FirstRunOf(earlier, begun.Out)
	begun.Dir, _ = filepath.Abs(cfg.Request.Dir)
	begun.PID = os.Getpid()
	begun.SetProgram(cfg.Version)
	begun.User = record.UserName()
	begun.Machine = machine.Name
	begun.MachineID = &machine
	begun.Lease = lease.Seconds()

	rec.dir, err = rec.state.Create(begun)
	if err != nil {
		return nil, err
	}

	rec.keys = &record.Keys{Epoch: 1, Sites: sites.Names(cfg.Sites)}
	rec.events = record.NewEmitter(begun.Run, rec.dir.Journal, bothOf(events, rec.logins.event))
	keepProgram(rec.dir, cfg.Sites, rec.events)
	return rec, nil
}

// reopenRecord opens the record of a session whose launcher is dead, to take over one of its jobs.
// It also returns the sites that were added to the session after its start.
func reopenRecord(cfg *Config, id, name string, events func(record.Event)) (rec *sessionRecord, added []*sites.Site, err error) {
	rec, err = openState(cfg)
	if err != nil {
		return nil, nil, err
	}
	rec.dir, err = rec.state.TakeOver(id)
	if err != nil {
		return nil, nil, err
	}

	rec.keys, err = record.ReadKeys(rec.dir.Path)
	names := sites.Names(cfg.Sites)
	switch {
	case err != nil: // the error is handled below
	case rec.keys.Jobs[name].Job == wire.JobID{}:
		err = fmt.Errorf("another launcher has finished run %s", name)
	case !slices.Equal(rec.keys.Sites, names):
		err = hint.Errorf(fmt.Errorf("run %s started with the sites %q, but its command now selects %q", id, rec.keys.Sites, names),
			"restore the sites file")
	default:
		added, err = rec.keys.AddedSites()
	}

	// The hubs that this launcher starts are of its own build.
	if header := rec.dir.Ledger.Header(); err == nil && header.HasOtherBuild() {
		header.SetProgram(cfg.Version)
		err = rec.dir.Ledger.Begin(header)
	}
	if err != nil {
		rec.dir.Close()
		return nil, nil, err
	}

	rec.resumed = name
	rec.events = record.NewEmitter(id, rec.dir.Journal, bothOf(events, rec.logins.event))
	keepProgram(rec.dir, slices.Concat(cfg.Sites, added), rec.events)
	return rec, added, nil
}

// emitEnd emits and returns the last event of a session that is recorded separately from its jobs.
func (rec *sessionRecord) emitEnd(err error) record.RunEnded {
	begun := rec.dir.Ledger.Header()
	end := record.RunEnded{Outcome: record.OutcomeOK, Wall: time.Since(begun.Time).Seconds()}
	if err != nil {
		end.Outcome = record.OutcomeSites
		end.Exit = record.ExitSites
		end.SetError(err)
	}
	rec.events.Emit(end)
	return end
}

// closeRecord closes the files and the control server of a session that is recorded separately from its
// jobs. The server may be nil.
func (rec *sessionRecord) closeRecord(server *control.Server) {
	rec.events.Close()
	if server != nil {
		server.Close()
	}
	rec.dir.Operations.Flush()
	rec.dir.Close()
}
