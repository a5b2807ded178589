package runner

import (
	"time"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// Config describes a session: its sites, how to reach them, and its limits. It applies to all jobs
// of the session.
type Config struct {
	sites.Access
	workload.Settings

	Sites []*sites.Site // at least one
	State string        // state directory; empty means $XDG_STATE_HOME/zorilla or its default

	// Early has the logins that were made to resolve the first job. The session takes them over. It may be nil.
	Early *provision.EarlyLogins

	// Request is the user's choice of sites and limits. [Up] saves it, so that another launcher can take
	// the session over if this one is killed. Its Size and Idle describe the pilots of [Up].
	Request workload.Machines
	// Placement excludes hosts from the session of [Up].
	Placement host.Placement

	// Name is the name by which other commands find the session. Empty means the name of its run.
	Name string
	// Killed is set when a job is resumed after its launcher was killed. It is the run name of the session
	// that the job belonged to, or empty if the job had a session of its own.
	Killed string

	// Trial, if set, makes [Run] test the provider of its only site, which must be a cloud.
	Trial *cloud.Trial

	// AgentLease is how long idle pilots and hubs live without contact to the launcher, and how long the
	// launcher waits for an unreachable site. Zero means 10 minutes, or Lease if that is shorter.
	AgentLease time.Duration

	// Poll is the minimum interval between two status queries to a queueing system. Zero means the
	// backend's default, which is once a minute for all runs of the user together.
	Poll time.Duration

	// SelfPilot allows this program to be executed as the pilot.
	SelfPilot bool

	Version string   // Zorilla's version, for reports
	Command []string // the command line, for ps and the report

	// Events receives every event of the session's record, in order, one call at a time. It must
	// not block for long. It may be nil.
	Events func(record.Event)

	jobWalltime time.Duration // the time limit of the session's only job, or zero
}

func (cfg *Config) leases() session.Leases {
	return session.NewLeases(cfg.Lease, cfg.AgentLease, max(cfg.jobWalltime, cfg.Request.Size.Walltime))
}

// maskedCommand returns a command line without secrets, short enough for records and reports.
func maskedCommand(argv []string) []string { return record.ShortCommand(record.PublicCommand(argv)) }
