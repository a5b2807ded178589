package workload

import (
	"cmp"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// Machines says which machines to use, and within which limits. The zero value means all sites of
// the user's sites file, or this machine if there is no such file.
type Machines struct {
	// Dir is the base of relative paths. Empty means the current directory.
	Dir string `json:"dir,omitempty"`
	// SitesFile is the path of the sites file. Empty means zorilla/sites.toml in the user's
	// configuration directory. A sites.toml in Dir is read only if SitesFile names it.
	SitesFile string `json:"sites_file,omitempty"`
	// Sites selects sites by their names in the file, by URLs such as "local:" or
	// "slurm+ssh://me@host", or by the host names of ssh. Empty means all sites of the file.
	Sites []string `json:"sites,omitempty"`
	// PathSites records the other sites of a run, which its paths have selected. Only a take-over reads it.
	PathSites []string `json:"path_sites,omitempty"`
	// Set overrides keys of the sites file, as --set does. Each element has the form KEY=VALUE or
	// SITE.KEY=VALUE, such as "queue=long" or "das.account=physics". An element without a site
	// applies to every selected site that accepts the key. It is an error if it applies to none.
	Set []string `json:"set,omitempty"`

	// Session names a session started by "zorilla up". Empty means the running session, if any.
	Session string `json:"session,omitempty"`
	// New requests new machines even if a session is running.
	New bool `json:"new,omitempty"`

	// Size is the amount of resources that a session for many jobs requests from queues and clouds. The
	// default is one worker for an hour. Unless Size.Workers is set, a sweep adds the pilots that it would get
	// without a session.
	Size sites.Size `json:"size,omitzero"`
	// Idle is how long a pilot waits for work in a session for many jobs. Zero means 10 minutes.
	Idle time.Duration `json:"idle,omitempty"`

	Settings
}

// Settings apply to a whole session, and are fixed when it starts. The runner, the session and the
// provisioner all embed this struct.
type Settings struct {
	// MaxCost limits the total cost of all cloud sites, and is the user's consent to spend that much. If it is
	// zero, the user is asked about the limit of each site.
	MaxCost iaas.Money `json:"max_cost,omitempty"`
	// Lease is how long workers keep running without contact to this machine. A site's own lease takes
	// precedence. Zero means four days or more at hosts and clusters, and 16 hours elsewhere.
	Lease time.Duration `json:"lease,omitempty"`
	// UploadLimit limits the bytes per second of files and packages that this machine sends. Zero means no limit.
	UploadLimit int64 `json:"upload_limit,omitempty"`
	// Listen makes this machine a public hub. It is the HOST:PORT at which pilots can reach the machine.
	// Empty means that no port is opened.
	Listen string `json:"listen,omitempty"`

	// Pilot is the path of the pilot binary. Empty means $ZORILLA_PILOT, else one is found or built.
	Pilot string `json:"pilot,omitempty"`
	// Verbose makes pilots and hubs log more, and copies their logs to this machine after a failure.
	Verbose bool `json:"verbose,omitempty"`
}

// FlagNeedingNewSession returns the flag of the first field of m that is set and that a running session cannot
// apply. It returns "" if there is none.
func FlagNeedingNewSession(m *Machines) string {
	switch {
	case m.SitesFile != "":
		return "--sites"
	case len(m.Set) > 0:
		return "--set"
	case m.MaxCost != 0:
		return "--max-cost"
	case m.UploadLimit != 0:
		return "--upload-limit"
	case m.Listen != "":
		return "--listen"
	case m.Lease != 0:
		return "--lease"
	case m.Pilot != "":
		return "--pilot"
	}
	return ""
}

// Check returns an error if a number is out of its range.
func (m *Machines) Check() error {
	if m.Lease != 0 && m.Lease < sites.MinLease {
		return fmt.Errorf("--lease %v is too short: the minimum is %v", m.Lease, sites.MinLease)
	}
	if err := CheckListen(m.Listen); err != nil {
		return err
	}
	return cmp.Or(CheckWorkers(cmp.Or(m.Size.Workers, 1)), CheckCores(cmp.Or(m.Size.Cores, 1)), gpusOf(m.Size.Resources).check())
}

// CheckListen returns an error if address is not valid for [Settings].Listen.
func CheckListen(address string) error {
	if address == "" {
		return nil
	}
	if err := sites.CheckPublicAddress(address, "--listen me.example.org:7420"); err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	return nil
}
