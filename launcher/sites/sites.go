package sites

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

// File is the content of a sites file.
type File struct {
	List     []*Site                      // in the order of the file
	Dialects map[string]gat.CustomDialect // the queueing systems that the file itself defines, by name
}

// A Site is one table of the sites file, with the values of --set. It does not change after it is read:
// the number and size of pilots for a particular job are in a [PilotRequest].
type Site struct {
	Name string // [a-z0-9-], at most 32 bytes, usable as a host label

	// URLs are the ways to log in, which are tried in order. Each has the form that its backend requires.
	URLs []*url.URL

	// Kind is the kind of site, as reported by the backend of the URLs.
	Kind gat.Kind

	// MayHaveScheduler means that the host is first probed for a queueing system. If it has one, the pilots are
	// submitted to it. Until the probe, Kind and URLs describe the plain host.
	MayHaveScheduler bool

	// Hosts are the hosts on which the pilots run, reached through the site's own host. Each has the form
	// "[user@]name[:port]" or "[user@][address][:port]". If Hosts is empty, the pilots run on the host of
	// the URL.
	Hosts []string

	// Pilots is the number of pilots. Zero means one for each of Hosts, or one if Hosts is empty. For a
	// queueing system, zero means as many as the job needs; see [PilotRequest].
	Pilots int

	// The resources that each pilot offers. Zero means the amount found at the site: all usable cores, one
	// slot per core, 90% of the memory, and the free scratch space.
	Slots  int
	Cores  int
	Memory int64 // bytes
	Disk   int64 // bytes
	GPUs   int   // requested from a queueing system; elsewhere a limit on the GPUs that are found

	// UseAll lets pilots also use the cores, memory and GPUs that other users of a host are using. It does
	// not apply to a queueing system, which grants resources exclusively, or to the launcher's own
	// machine, where the load of other users is ignored.
	UseAll bool
	// Sandbox runs the workers of all jobs in a sandbox.
	Sandbox bool
	// Overlayfs says when the workers of a host share their inputs through an overlayfs mount.
	Overlayfs boot.Overlayfs
	// WritableData omits the read-only mount of the data that workers read in place.
	WritableData bool
	// NoProjectMount keeps workers from mounting their directory at the project's path.
	NoProjectMount bool

	// Walltime is the maximum age of a pilot, and the wall time requested from a queueing system. Zero
	// means no limit, or the queue's default.
	Walltime time.Duration
	// StopBefore is how long before the end of the wall time workers are asked to stop. Half of that time
	// is for them to save their state, and the rest is for sending it to the launcher. Zero means 30 s, or
	// the warning time of the scheduler.
	StopBefore time.Duration

	Lease time.Duration // how long workers run without contact to the launcher; 0 means the session's lease

	NodeTimeout time.Duration // see [Site.Patience]; 0 means the default

	Scratch string // directory for all of Zorilla's files; empty means the site's $TMPDIR or /tmp
	Cache   Cache

	DataStaysAtSite bool // the site's files, results and checkpoints never go to another site

	// UsesPublicHub is set if the site has a login, but its scheduler's pilots join only at a public hub. It
	// implies NoHub.
	UsesPublicHub bool

	NoHub   bool          // start no hub on the site's host
	HubCPU  int           // the hub's CPU limit in thousandths of a core; 0 means no limit
	After   time.Duration // use the site only after the job has lacked slots for this long
	Setup   []string      // lines for bash (or else sh) whose environment workers inherit, such as "module load java"; the pilot fails if one fails
	SetupAt string        // position of Setup in the file, such as "sites.toml:12"
	With    []string      // conda packages that every job gets at the site

	Bandwidth    int64 // bytes per second of inputs and packages to the site, and from it to other sites; 0 means no limit
	HubBandwidth int64 // bytes per second of the hub's bulk transfers; 0 means no limit

	// Public is the publicly reachable address of the site's hub, as HOST:PORT, or empty if there is none.
	// Pilots of other sites join there if they cannot reach a hub of their own. The hub listens on that
	// port on all addresses of its host.
	Public string

	// The following fields apply only to sites with a queueing system.
	Queue      string    // queue or partition; empty means the default one
	Account    string    // account or project to charge
	Constraint string    // features that the nodes must have, in the scheduler's syntax
	Shape      gat.Shape // how pilots are grouped into batch jobs; the zero value is [gat.Array]
	Exclusive  bool      // pilots do not share their nodes with other jobs
	Native     []string  // flags for the scheduler's submit command, after Zorilla's own; split as by sh

	// Shared is a directory that the head node and the compute nodes share. Results wait there, and pilots
	// start from there. The value "none" means that there is no such directory, and empty means that it is detected.
	Shared string

	// QueueTimeout is how long the scheduler may hold or reject pilots before the launcher gives up on the
	// site. Zero means DefaultQueueTimeout.
	QueueTimeout time.Duration

	// MaxCoreHours limits the core hours that all pilots of the site may use together. Zero means no
	// limit.
	MaxCoreHours float64

	// Image is the container image of the pilots at a site of kind Containers. Empty means the backend's
	// default.
	Image string

	Cloud Cloud

	File string // path of the sites file, or empty; it must not affect how the site is used
	Line int
	Keys map[string]int // the line of each key that is set, which may be in [defaults]; 0 for a key from --set

	// Skipped has a message for each setting that [Site.DetectScheduler] found not to apply to this site.
	Skipped []string

	// Deferred has the values of --set while MayHaveScheduler is set.
	Deferred []DeferredSetting

	definition *definition // nil for a site from another process; see [Site.WithRules]
}

// Patience returns how long the launcher waits for a node of the site that is silent or slow to start.
func (s *Site) Patience() time.Duration { return cmp.Or(s.NodeTimeout, liveness.DefaultTimeout) }

// StartTimeout returns how long a command at the site, or the start of a pilot, may take. It is [Site.Patience], but at
// least a minute, so that a site whose silent nodes are replaced quickly can still start under load.
func (s *Site) StartTimeout() time.Duration { return max(s.Patience(), time.Minute) }

// DefaultQueueTimeout is the default for [Site.QueueTimeout].
const DefaultQueueTimeout = 10 * time.Minute

// Limits of a sites file.
const (
	MaxSites     = 256     // sites in a file
	MaxHosts     = 4096    // hosts of a site, after expansion
	maxSiteName  = 32      // bytes of a site's name
	MaxPilots    = 4096    // pilots of a site
	maxSlots     = 4096    // slots of a pilot
	maxURLs      = 16      // URLs of a site
	MaxGPUs      = 64      // GPUs of a pilot
	maxDialects  = 32      // dialects of a file
	MaxSitesFile = 1 << 20 // bytes of a sites file
)

// isLocal reports whether the site is this machine.
func (s *Site) isLocal() bool {
	return s.Kind.Here && s.Kind.Queue == ""
}

// hasQueue reports whether the site's pilots go through a queueing system.
func (s *Site) hasQueue() bool {
	return s.Kind.Queue != ""
}

// LocalSite returns the site that is used without a sites file: this machine.
func LocalSite() *Site {
	here := func(*url.URL) gat.Kind { return gat.Kind{Here: true} }
	site, _ := readTyped("local:", nil, Rules{Kind: here}) // these rules reject nothing
	return site
}

// SharesCores reports whether more workers may run than there are cores. That is so if this machine is the
// only site, and the user has not set its size.
func SharesCores(list []*Site) bool {
	return len(list) == 1 && list[0].isLocal() && list[0].Slots == 0 && list[0].Cores == 0
}

// ErrUnknown is the error of [Select] for a name that no site has.
var ErrUnknown = errors.New("no site")

// Select returns the sites with the given names, in the order of the file. It returns all sites if names
// is empty, and an error if a name is unknown.
func Select(sites []*Site, names []string) ([]*Site, error) {
	if len(names) == 0 {
		return sites, nil
	}
	var known []string
	for _, s := range sites {
		known = append(known, s.Name)
	}
	for _, n := range names {
		if !slices.Contains(known, n) {
			return nil, hint.Errorf(fmt.Errorf("%w %q", ErrUnknown, n), "%s", suggest(n, "sites", known))
		}
	}
	return slices.DeleteFunc(slices.Clone(sites), func(s *Site) bool { return !slices.Contains(names, s.Name) }), nil
}

// validSiteName reports whether a name can be part of a node's identity.
func validSiteName(s string) bool {
	validLength := s != "" && len(s) <= maxSiteName
	if !validLength || s[0] == '-' || s[len(s)-1] == '-' {
		return false
	}
	for _, c := range []byte(s) {
		if !isLowerOrDigit(rune(c)) && c != '-' {
			return false
		}
	}
	return true
}

// isLowerOrDigit reports whether c is a lower-case ASCII letter or a digit.
func isLowerOrDigit(c rune) bool { return ('a' <= c && c <= 'z') || ('0' <= c && c <= '9') }

// NamesOf returns the names of the sites for which match reports true.
func NamesOf(list []*Site, match func(*Site) bool) (names []string) {
	for _, s := range list {
		if match(s) {
			names = append(names, s.Name)
		}
	}
	return names
}

// Names returns the names of sites.
func Names(list []*Site) (names []string) {
	for _, s := range list {
		names = append(names, s.Name)
	}
	return names
}
