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

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
	"github.com/zorilla-grid/zorilla/pilot/network"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// peers describes the other workers of a job whose workers communicate with each other.
type peers struct {
	roster    *roster.Roster
	table     *roster.Table // the locations of the job's workers when this worker started
	hostsFile string        // the file that $ZORILLA_HOSTS names
}

// awaitRoster waits until the job's table of worker locations (its roster) lists this attempt. The job's lease
// bounds the wait.
func awaitRoster(ctx context.Context, w *workerSettings, l *launch) (func(), error) {
	if w.program.Network == "" {
		return nil, nil
	}

	key := l.attempt.start.Key
	rosters := l.x.Agent.Rosters()
	job := rosters.Job(key.Job)
	if job == nil {
		return nil, errors.New("the job has already ended")
	}

	listed := func(r *roster.Table) bool { return r.Member(int(key.Rank)).Attempt >= key.Attempt }
	table, err := job.Wait(ctx, listed)
	if err != nil {
		return nil, err
	}
	w.peers = &peers{roster: job, table: table}
	return nil, nil
}

// writeHostsFile waits briefly for the other workers' addresses, and keeps the file with them up to date.
func writeHostsFile(ctx context.Context, w *workerSettings, l *launch) (func(), error) {
	if w.peers == nil {
		return nil, nil
	}
	job := w.peers.roster
	table, _ := job.Soon(ctx, (*roster.Table).Complete) // an unresponsive pilot must not delay the others for long
	dir := l.x.Dir.Own("hosts-" + l.spec.ID)            // a mount of the file alone would not show its updates
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, fmt.Errorf("write the hosts file: %w", err)
	}
	l.expose(dir, readOnly)
	w.peers.table = table
	w.peers.hostsFile = filepath.Join(dir, "hosts")
	return l.attempt.maintainHostsFile(job, w.peers.hostsFile, table.Hosts())
}

// maintainHostsFile writes text to a file, and rewrites the file whenever the workers' addresses change.
// Calling stop removes the file and its directory.
func (a *attempt) maintainHostsFile(job *roster.Roster, path string, text []byte) (stop func(), err error) {
	if err := os.WriteFile(path, text, 0o600); err != nil {
		return nil, fmt.Errorf("write the hosts file: %w", err)
	}
	ctx, stop := context.WithCancel(a.ctx)
	a.x.running.Go(func() {
		defer os.Remove(filepath.Dir(path))
		defer os.Remove(path)
		for {
			table, err := job.Wait(ctx, func(r *roster.Table) bool { return !bytes.Equal(r.Hosts(), text) })
			if err != nil {
				return
			}
			text = table.Hosts()
			if err := disk.Replace(path, text); err != nil {
				a.log.Warn("cannot update the hosts file", "error", err)
			}
		}
	})
	return stop, nil
}

// variables returns the environment variables with which a program finds the other workers. The receiver
// may be nil.
func (p *peers) variables() []string {
	if p == nil {
		return nil
	}
	host, _ := os.Hostname()
	return []string{
		"ZORILLA_NETWORK=" + string(p.table.Network),
		"ZORILLA_HOSTS=" + p.hostsFile,
		"ZORILLA_HOSTNAME=" + host,
	}
}

// joinNetwork adds the worker to the network of its job, or gives it a private one, if its plan has such a network.
func joinNetwork(_ context.Context, w workerSettings, l *launch) (func(), error) {
	plan := l.plan.Network
	key := l.attempt.start.Key
	var joined *network.Worker
	var err error

	switch plan.Kind {
	case isolation.JobNetwork:
		options := network.Options{Namespaces: plan.Namespaces, Closed: plan.Closed}
		joined, err = l.x.Networks.Join(w.peers.roster, wire.Attempt{Rank: key.Rank, Attempt: key.Attempt}, options)
		if errors.Is(err, network.ErrNoNamespaces) {
			err = unfit(err)
		}
	case isolation.PrivateNetwork:
		joined, err = l.x.Networks.Isolate(l.attempt.ctx)
		if err != nil && !plan.Required {
			l.attempt.log.Info("ports of the sandbox cannot be forwarded", "error", err)
			return nil, nil
		}
		if err != nil {
			err = unfit(hint.Errorf(fmt.Errorf("cannot share ports with a sandbox on this host: %w", err), "add --allow-network"))
		}
	}
	if joined == nil || err != nil {
		return nil, err
	}

	l.useNetwork(joined)
	return joined.Close, nil
}

// openReversePorts makes the ports of --share reachable at the worker's localhost.
func openReversePorts(ctx context.Context, w workerSettings, l *launch) (func(), error) {
	if w.program.ReversePorts == nil {
		return nil, nil
	}
	ports := *w.program.ReversePorts
	if t := l.attempt; t.tasks != nil { // another launcher may have taken the sweep over
		ports.Launcher = t.primary().Launcher
	}

	if err := l.driver.share(ctx, &l.enclosure, &ports); err != nil {
		return nil, unfit(err)
	}
	return nil, nil
}

// torchPort is PyTorch's default port. It is always free in a job's private network.
const torchPort = "29500"

// torchVariables returns defaults for the variables with which torch.distributed, torchrun and similar
// programs find the other workers. The parameter env holds the user's settings.
func (l *launch) torchVariables(w workerSettings, env []string) []string {
	if w.peers == nil || w.program.Once != nil {
		return nil
	}
	table := w.peers.table
	start := l.attempt.start
	rank := strconv.Itoa(int(start.Key.Rank))
	size := strconv.Itoa(start.Size)

	list := []string{
		"RANK=" + rank,
		"NODE_RANK=" + rank,
		"PET_NODE_RANK=" + rank,
		"WORLD_SIZE=" + size,
		"PET_NNODES=" + size,
		"LOCAL_RANK=0",
		"LOCAL_WORLD_SIZE=1",
	}

	port := torchPort
	if table.Network == wire.NetworkHost {
		if free := table.Member(0).Port; free != 0 {
			port = strconv.Itoa(int(free))
		}
		// Name the interface, because PyTorch's Gloo backend would otherwise use the address of the host's
		// name, which is often a loopback address.
		if name := interfaceOf(table.Address(int(start.Key.Rank))); name != "" {
			list = append(list, "GLOO_SOCKET_IFNAME="+name)
		}
	}

	address := cmp.Or(valueOf(env, "MASTER_ADDR"), table.Address(0))
	port = cmp.Or(valueOf(env, "MASTER_PORT"), port)
	return append(list, "MASTER_ADDR="+address, "PET_MASTER_ADDR="+address, "MASTER_PORT="+port, "PET_MASTER_PORT="+port)
}

// interfaceOf returns the name of the interface that has an address, or "" if there is none.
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
