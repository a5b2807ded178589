package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Terms are the limits for the managers of a site. A manager is a node that is the primary of a job while the
// launcher is away. A site without a Lease gets no managers.
type Terms struct {
	Lease   time.Duration // how long the managers continue without the launcher
	Queue   bool          // the site's pilots come from a batch queue
	Submits bool          // the site's hub may submit pilots while the launcher is away
	Shared  bool          // the site's pilots could run the job, but may be busy with other jobs of the session
	Sole    bool          // see [wire.Appointment]
	Paid    bool          // the site's hosts are rented

	// Reconnecting is set while a launcher that has taken over still tries to log in to the site for the first time,
	// or waits for the site's pilots to join a new hub.
	Reconnecting bool

	// Deserted is set if the site has no hub, and the launcher no longer waits for the pilots of an earlier launcher there.
	Deserted bool

	// Searches is set if the site's pilots run on hosts without a hub. The launcher then looks for results and checkpoints
	// on the host of each pilot that ends, or in a cluster's shared directory. Searching is set until a hub there has had
	// time to report them.
	Searches  bool
	Searching bool

	// Timeout is how long the site waits for a silent node. A pilot waits that long before it succeeds its hub in a sweep.
	Timeout time.Duration

	// Shortfall is the number of a gang's workers for which the site is too small. It is an estimate, so it limits
	// the number of workers that the site is expected to start, but not the number that it may get.
	Shortfall int
}

// MayGetWorkers reports whether a site without workers of the job may get some while the launcher is away.
func (t Terms) MayGetWorkers() bool { return t.Queue || t.Shared }

// A ManagedSite is a site with managers.
type ManagedSite struct {
	Name string
	Terms
	Reached    bool  // one of the site's managers is connected, so it can be sent a new appointment
	Dropped    bool  // see [wire.Appointment]
	Idle       bool  // the site has pilots without workers of the job
	MaxWorkers int   // the site's limit on the workers of one job; 0 means none
	Until      int64 // when the site's lease ends, as in [wire.SiteLimit]
}

// limit returns the limits of the site in a mandate for the given number of workers.
func (s *ManagedSite) limit(workers int) wire.SiteLimit {
	if s.MaxWorkers > 0 {
		workers = min(workers, s.MaxWorkers)
	}
	return wire.SiteLimit{Site: s.Name, Workers: uint32(workers), Until: s.Until}
}

// Beat returns the heartbeat interval of a job that can have managers, and 0 for other jobs.
func (p *Primary) Beat() time.Duration { return p.spec.Beat }

// IsManager reports whether this node manages the job in place of its launcher. A manager never collects
// results or ends the job.
func (p *Primary) IsManager() bool { return p.spec.appointment != nil }

// Acting reports whether this primary may grant workers and order the job's membership events. It may not during
// a roll call, or while another primary may have most of a gang's workers.
func (p *Primary) Acting() bool { return p.policy.acting() }

// InRollCall reports whether this node has taken over the job, and waits for pilots to report their work.
func (p *Primary) InRollCall() bool { return p.policy.inRollCall() }

// newAppointment returns the part of a site's appointment that sweeps and gangs have in common.
func newAppointment(spec *Spec, by wire.NodeID, site ManagedSite, size int, limits []wire.SiteLimit) wire.Appointment {
	return wire.Appointment{
		Mandate: wire.Mandate{
			Job:     spec.ID,
			Program: spec.Program.Sum(),
			Size:    uint32(size),
			By:      by,
			Site:    site.Name,
			Submits: site.Submits,
			Beat:    spec.Beat,
			Sites:   limits,
		},
		Program:     spec.Program,
		Needs:       spec.Needs,
		Lease:       spec.Lease,
		WorkerLease: site.Lease,
		Beat:        spec.Beat,
		Sole:        site.Sole,
	}
}

// ManagerSpec returns the job that the node self manages under appointment a. The primary of a gang then needs
// [Gang.Inherit].
func ManagerSpec(a *wire.Appointment, self wire.NodeID) Spec {
	spec := Spec{
		ID:          a.Mandate.Job,
		Want:        int(a.Mandate.Size),
		Needs:       a.Needs,
		Program:     a.Program,
		Lease:       a.Lease,
		Alone:       a.WorkerLease,
		Beat:        a.Beat,
		appointment: a,
	}
	spec.Program.Holders = []wire.NodeID{self}

	if g := a.Gang; g != nil {
		spec.Min = int(g.Min)
		spec.OnFailure = FailurePolicy(g.OnFailure)
		spec.GangWait = g.Wait
		spec.Retries = int(a.Retries)
		return spec
	}
	spec.Sweep = &sweep.Spec{
		Tasks:    int(a.Tasks),
		Run:      a.Partition.Ranges(),
		Assigned: a.Assigned.Ranges(),
		Inputs:   a.Inputs,
		Retries:  int(a.Retries),
		MaxFails: int(a.MaxFails),
		Manager:  true,
		Partners: a.Partners,

		SucceedsHub: a.Place > 1,
	}
	return spec
}
