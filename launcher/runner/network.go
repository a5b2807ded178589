package runner

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

func checkNetwork(job *workload.Job) error {
	switch {
	case job.Network != "" && job.Network != wire.NetworkHost && job.Network != wire.NetworkJob:
		return hint.Errorf(fmt.Errorf("invalid --network %q", job.Network), "write --network host or --network job")
	case job.Network == wire.NetworkJob && job.Sweep != nil:
		return hint.Errorf(errors.New("--network job cannot be used with a sweep, whose tasks always use the network of their host"),
			"remove --network job")
	}
	return nil
}

// network returns the kind of network (see --network) to request for the job's workers, in a run with the
// given sites.
func network(job *workload.Job, list []*sites.Site) wire.Network {
	switch {
	case job.Sweep != nil || job.Workers < 2 || job.Channel != "":
		return ""
	case refusalAtSites(job, list, wire.NetworkHost) != nil:
		return wire.NetworkJob
	case job.PrefersJobNetwork && refusalAtSites(job, list, wire.NetworkJob) == nil:
		return cmp.Or(job.Network, wire.NetworkJob)
	case len(list) == 1 && !job.Guests:
		return cmp.Or(job.Network, wire.NetworkHost)
	case job.Min < job.Workers: // default to a private job network, because workers that start later may run at any site
		return cmp.Or(job.Network, wire.NetworkJob)
	}
	return cmp.Or(job.Network, wire.NetworkAuto)
}

// mayHaveNetwork reports whether the job may get a network of its own.
func mayHaveNetwork(job *workload.Job, list []*sites.Site) bool {
	return network(job, list) == wire.NetworkJob || network(job, list) == wire.NetworkAuto
}

// describeNetwork returns a one-line description of network n for the user.
func describeNetwork(job *workload.Job, n wire.Network) string {
	switch n {
	case wire.NetworkHost:
		return "network: host; $ZORILLA_HOSTS lists the workers' addresses"
	case wire.NetworkJob:
		return fmt.Sprintf("network: job; the workers reach each other as worker-0 to worker-%d", job.Workers-1)
	}
	return "network: host if all workers run at one site, otherwise job"
}

// networkNotices tells the user which network a job's workers have. Only the event loop of the launcher's node uses it.
type networkNotices struct {
	job       *workload.Job
	manySites bool
	emit      func(record.EventData)

	placement job.Placement // that of the worker which was most recently assigned to a pilot
}

// changed emits a note when the workers get a different network. It also emits one when a worker is lost and the network
// restricts its replacement to the same site.
func (n *networkNotices) changed(e core.WorkerChanged) {
	restricted := n.placement.Bound && n.manySites
	switch {
	case e.Change == job.Granted:
		if e.Placement.Network != n.placement.Network {
			n.emit(record.Noted{Text: describeNetwork(n.job, e.Placement.Network)})
		}
		n.placement = e.Placement

	case e.Change == job.Lost && restricted:
		n.placement.Bound = false // emit the note only once
		n.emit(record.Noted{Site: e.Peer.Site, Text: hint.Add("lost workers restart only at this site while other workers run there", "to let them restart at any site, add --network job")})
	}
}
