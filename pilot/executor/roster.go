package executor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/roster"
	"github.com/zorilla-grid/zorilla/pilot/worker"
)

// meet waits until the job's roster tells of this attempt and the others. The job's lease bounds that.
// The caller calls leave when the worker's process has ended.
func (t *attempt) meet(id string) (leave func(), err error) {
	key := t.start.Key
	if t.start.Program.Network == "" {
		return func() {}, nil
	}
	if t.roster = t.x.Agent.Rosters().Job(key.Job); t.roster == nil {
		return nil, errors.New("the job has ended")
	}
	if _, err := t.roster.Wait(t.starting, func(r *roster.Table) bool { return r.Member(int(key.Rank)).Attempt >= key.Attempt }); err != nil {
		return nil, err
	}
	t.table, _ = t.roster.Soon(t.starting, (*roster.Table).Complete) // a silent pilot holds nobody up for long
	t.hosts = t.x.Dir.Own("hosts-" + id)
	return t.keepHosts()
}

// keepHosts writes the file with the workers' addresses, and keeps it true until stop removes it.
func (t *attempt) keepHosts() (stop func(), err error) {
	text, draft := t.table.Hosts(), t.hosts+".new"
	if err := os.WriteFile(t.hosts, text, 0o600); err != nil {
		return nil, fmt.Errorf("the list of hosts: %w", err)
	}
	ctx, stop := context.WithCancel(t.ctx)
	t.x.running.Go(func() {
		defer os.Remove(t.hosts)
		defer os.Remove(draft)
		for {
			table, err := t.roster.Wait(ctx, func(r *roster.Table) bool { return !bytes.Equal(r.Hosts(), text) })
			if err != nil {
				return
			}
			text = table.Hosts()
			if err = os.WriteFile(draft, text, 0o600); err == nil {
				err = os.Rename(draft, t.hosts)
			}
			if err != nil {
				t.log.Warn("the list of hosts is out of date", "error", err)
			}
		}
	})
	return stop, nil
}

// rosterVariables tell a program how it reaches the other workers.
func (t *attempt) rosterVariables() []string {
	if t.table == nil {
		return nil
	}
	host, _ := os.Hostname()
	return []string{"ZORILLA_NETWORK=" + string(t.table.Network), "ZORILLA_HOSTS=" + t.hosts, "ZORILLA_HOSTNAME=" + host}
}

// joinNetwork gives the attempt its place in the job's own network, if that has one.
func (t *attempt) joinNetwork() (err error) {
	if t.table != nil && t.table.Network == wire.NetworkJob {
		t.net, err = t.x.Networks.Join(t.roster, wire.Attempt{Rank: t.start.Key.Rank, Attempt: t.start.Key.Attempt})
	}
	return err
}

// inNetwork changes what is started, so that it runs in the attempt's network.
func (t *attempt) inNetwork(spec worker.Spec) (worker.Spec, error) {
	if t.net == nil {
		return spec, nil
	}
	// Behind the wrapper a start that fails would look like a failure of the program.
	err := worker.Startable(spec.Argv[0], filepath.Join(t.sandbox.Path(), spec.Dir), spec.Env)
	spec.Argv = t.net.Wrap(spec.Argv)
	return spec, err
}
