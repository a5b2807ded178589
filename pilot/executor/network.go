package executor

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent/roster"
	"github.com/zorilla-grid/zorilla/pilot/process"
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
	return t.maintainHostsFile()
}

// maintainHostsFile writes the file with the workers' addresses, and keeps it true until stop removes it.
func (t *attempt) maintainHostsFile() (stop func(), err error) {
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
func (t *attempt) inNetwork(spec process.Spec) (process.Spec, error) {
	if t.net == nil {
		return spec, nil
	}
	// Behind the wrapper a start that fails would look like a failure of the program.
	err := process.Startable(spec.Argv[0], filepath.Join(t.workDir.Path(), spec.Dir), spec.Env)
	spec.Argv = t.net.Wrap(spec.Argv)
	return spec, err
}

// torchPort is PyTorch's usual port. It is free in a job's own network.
const torchPort = "29500"

// torchVariables are those by which torch.distributed, torchrun and their like find the other workers.
// They are defaults: env is what the user has set.
func (t *attempt) torchVariables(env []string) []string {
	if t.table == nil || t.once != nil {
		return nil
	}
	rank, size := strconv.Itoa(int(t.start.Key.Rank)), strconv.Itoa(t.start.Size)
	address, port := t.table.Address(0), torchPort
	list := []string{"RANK=" + rank, "NODE_RANK=" + rank, "PET_NODE_RANK=" + rank, "WORLD_SIZE=" + size, "PET_NNODES=" + size, "LOCAL_RANK=0", "LOCAL_WORLD_SIZE=1"}
	if t.table.Network == wire.NetworkHost {
		if free := t.table.Member(0).Port; free != 0 {
			port = strconv.Itoa(int(free))
		}
		// Gloo would take the address of the host's name, which often is one of loopback.
		if name := interfaceOf(t.table.Address(int(t.start.Key.Rank))); name != "" {
			list = append(list, "GLOO_SOCKET_IFNAME="+name)
		}
	}
	address, port = cmp.Or(valueOf(env, "MASTER_ADDR"), address), cmp.Or(valueOf(env, "MASTER_PORT"), port)
	return append(list, "MASTER_ADDR="+address, "PET_MASTER_ADDR="+address, "MASTER_PORT="+port, "PET_MASTER_PORT="+port)
}

// interfaceOf returns the name of the interface that has an address; empty if none has.
func interfaceOf(address string) string {
	all, _ := net.Interfaces()
	for _, one := range all {
		addresses, _ := one.Addrs()
		for _, a := range addresses {
			if strings.HasPrefix(a.String(), address+"/") {
				return one.Name
			}
		}
	}
	return ""
}
