package mpi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/internal/roster"
)

// An Offer describes a worker to worker 0. It is sent once the worker's files have arrived.
type Offer struct {
	Dir  string
	GPUs []gpu.Name
	CPUs string       // the cores that the worker may use; see [AllowedCPUs]
	MPI  Installation // set only by the worker with the lowest rank on its host
}

// A Place is worker 0's answer to an [Offer]. It describes the worker's role on its host.
type Place struct {
	Path string // path of worker 0's directory
	Dir  string // directory of the lowest-ranked worker on the host; it must appear at Path
	MPI  string // worker 0's MPI version

	Beside bool // the worker uses an additional MPI daemon, which has the same host name as the host's first daemon

	// For a worker that runs an MPI daemon, Workers and GPUs are the number of workers that the daemon
	// serves, and their GPUs. For other workers they cover only the worker itself.
	Workers int
	GPUs    []gpu.Name
}

// Hosts groups the ranks by host. Each group is sorted, and the groups are ordered by their lowest rank.
func Hosts(t *roster.Table) (hosts [][]int) {
	index := make(map[[3]string]int)
	for rank, m := range t.All() {
		key := [3]string{m.Site, m.Host, m.Address}
		if _, ok := index[key]; !ok {
			index[key] = len(hosts)
			hosts = append(hosts, nil)
		}
		hosts[index[key]] = append(hosts[index[key]], rank)
	}
	return hosts
}

const (
	maxConcurrentHosts = 16
	maxMessage         = 64 << 10
)

// ErrOther matches the errors of [Meet] and [Attend] that were caused by another worker.
var ErrOther = errors.New("not all workers are ready")

// Meet runs in worker 0. It collects an [Offer] from every other worker and replies with the worker's
// [Place]. It returns the plan of all workers and worker 0's own Place. The function open connects to the
// worker with a given rank, which must call [Attend].
func Meet(ctx context.Context, t *roster.Table, own Offer, open func(context.Context, int) (net.Conn, error)) (*Plan, Place, error) {
	m := meeting{open, t.Network == wire.NetworkJob, make([]Offer, t.Size())}
	m.offers[0] = own
	hosts := Hosts(t)

	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentHosts)
	for _, ranks := range hosts {
		group.Go(func() error { return m.host(ctx, ranks) })
	}
	if err := group.Wait(); err != nil {
		return nil, Place{}, err
	}

	p := &Plan{Private: m.private}
	for _, ranks := range hosts {
		byDaemon := func(a, b int) int { return m.daemon(ranks, a) - m.daemon(ranks, b) }
		for _, rank := range slices.SortedStableFunc(slices.Values(ranks), byDaemon) {
			w := Worker{Rank: rank, Daemon: m.daemon(ranks, rank), Name: t.Address(rank), Host: t.Member(rank).Host, GPUs: m.offers[rank].GPUs, MPI: m.offers[ranks[0]].MPI}
			if p.Private {
				w.Name = roster.Name(rank)
			}
			p.Workers = append(p.Workers, w)
		}
	}
	return p, m.place(hosts[0], 0), nil
}

type meeting struct {
	open    func(context.Context, int) (net.Conn, error)
	private bool
	offers  []Offer // by rank
}

func (m meeting) host(ctx context.Context, ranks []int) error {
	others := slices.DeleteFunc(slices.Clone(ranks), func(rank int) bool { return rank == 0 })
	var conns []net.Conn
	for _, rank := range others {
		c, err := m.open(ctx, rank)
		if err == nil {
			defer c.Close()
			defer context.AfterFunc(ctx, func() { c.Close() })()
			err = wire.ReadValue(c, maxMessage, &m.offers[rank])
		}
		if err != nil {
			return fmt.Errorf("%w: worker %d: %w", ErrOther, rank, err)
		}
		conns = append(conns, c)
	}

	// The lowest rank comes first, because the host's other workers use the directory link that it
	// creates.
	for i, c := range conns {
		var ready bool
		if err := cmp.Or(wire.WriteValue(c, new(m.place(ranks, others[i]))), wire.ReadValue(c, maxMessage, &ready)); err != nil {
			return fmt.Errorf("%w: worker %d: %w", ErrOther, others[i], err)
		}
	}
	return nil
}

// daemon returns the worker whose MPI daemon starts the MPI processes of worker rank. That is the first
// worker on the host with the same allowed CPUs. It is the host's lowest rank, unless a scheduler confines
// the pilots to different cores because they are separate batch jobs.
func (m meeting) daemon(host []int, rank int) int {
	return host[slices.IndexFunc(host, func(other int) bool { return m.offers[other].CPUs == m.offers[rank].CPUs })]
}

// AllowedCPUs returns the list of cores that this process may use, or "" if it is unknown.
func AllowedCPUs() string {
	status, _ := os.ReadFile("/proc/self/status")
	_, list, _ := strings.Cut(string(status), "Cpus_allowed_list:")
	list, _, _ = strings.Cut(list, "\n")
	return list
}

func (m meeting) place(host []int, rank int) Place {
	p := Place{Path: m.offers[0].Dir, Dir: m.offers[host[0]].Dir, MPI: m.offers[0].MPI.Version, Beside: !m.private && m.daemon(host, rank) != host[0]}
	for _, other := range host {
		if rank == m.daemon(host, other) || rank == other {
			p.Workers = p.Workers + 1
			p.GPUs = append(p.GPUs, m.offers[other].GPUs...)
		}
	}
	return p
}

// Attend is the other end of [Meet]. It sends own to worker 0, and calls prepare to set up this worker for
// the [Place] in the reply.
func Attend(c net.Conn, own Offer, prepare func(Place) error) error {
	var p Place
	if err := cmp.Or(wire.WriteValue(c, &own), wire.ReadValue(c, maxMessage, &p)); err != nil {
		return fmt.Errorf("%w: worker 0: %w", ErrOther, err)
	}
	validPaths := filepath.IsAbs(p.Path) && filepath.IsAbs(p.Dir) && !strings.Contains(p.Path, "/../")
	if !validPaths || p.Workers < 1 || p.Workers > wire.MaxCores {
		return errors.New("worker 0 sent an invalid directory or worker count")
	}
	if err := prepare(p); err != nil {
		return err
	}
	return wire.WriteValue(c, new(true))
}
