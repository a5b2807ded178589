package sites

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// File is what a sites file holds.
type File struct {
	List     []*Site                      // in the order of the file
	Dialects map[string]gat.CustomDialect // the queueing systems that the file itself defines, by name
}

// A Site is one table of the sites file. It does not change after it is read: the number and size
// of pilots for a particular job are in a [PilotRequest].
type Site struct {
	Name string // [a-z0-9-], at most 32 bytes, usable as a host label

	// URLs are ways to log in, tried in order. All have the form that their
	// backend wants.
	URLs []*url.URL

	// Kind is what the backend of the URLs says.
	Kind gat.Kind

	// Look says that the host is looked at first: where it has a queueing system the pilots
	// go through that. Kind and URLs are those of the host until then.
	Look bool

	// Hosts are hosts that are reached through the site's own host, in the
	// form "[user@]name[:port]" or "[user@][address][:port]"; the pilots run there. Empty
	// means that they run at the URL itself.
	Hosts []string

	// Pilots is the number of pilots. 0 means one for each of Hosts, or one; of a queueing
	// system as many as the job needs, see [PilotRequest].
	Pilots int

	// What each pilot offers. 0 means what the site turns out to have: all
	// cores that may be used, a slot per core, nine tenths of the memory, the
	// free scratch space.
	Slots  int
	Cores  int
	Memory int64 // bytes
	Disk   int64 // bytes
	GPUs   int   // asked of a queueing system; elsewhere at most so many of what is found

	// UseAll says to take cores, memory and GPUs of hosts that others use, too. A queueing
	// system gives what nobody else has, and this machine what is asked.
	UseAll bool

	// Walltime is the age before which pilots leave, and the wall time asked of a
	// queueing system. 0 means never, or the queue's default.
	Walltime time.Duration
	// StopBefore is how long before their wall time ends workers are told to stop: half
	// of it is for them to save what they have, the rest to bring it home. 0 means 30 s,
	// or what the scheduler warns of.
	StopBefore time.Duration

	Lease time.Duration // life without a sign of life from us; 0 means Options.Lease

	Scratch string // directory for all we make there; empty means the site's $TMPDIR or /tmp
	Keep    bool   // leave the pilot binary, and only that, for the next run; a run without Keep leaves one that is there
	Cache   int64  // bytes of files, and of packages, that each host keeps for later runs; 0 means as Keep says

	DataStaysAtSite bool // what its workers write goes home, and to no other site

	NoHub   bool          // start no hub on the site's host
	HubCPU  int           // what the hub may take, in thousandths of a core; 0 means no bound
	After   time.Duration // do nothing there until the job has been short for this long
	Setup   []string      // lines for bash, or sh where there is none, whose environment workers inherit, such as "module load java"; one that fails fails the pilot
	SetupAt string        // where the file has them: "sites.toml:12"

	Bandwidth    int64 // bytes per second of inputs and packages to the site, and from it to others; 0 means no bound
	HubBandwidth int64 // bytes per second that the hub may move in bulk; 0 means no bound

	// Public is the address, HOST:PORT, at which the whole world reaches the site's hub;
	// empty means nowhere. Pilots of other sites that do not reach a hub of their own join
	// there. The hub listens on that port of all its host's addresses.
	Public string

	Unnamed bool // nobody has named a site: it is [LocalSite]

	// What only a site with a queueing system has.
	Queue      string    // queue or partition; empty means the default one
	Account    string    // account or project that pays
	Constraint string    // features that the nodes must have, as the scheduler writes them
	Shape      gat.Shape // how pilots are put into jobs; empty means Array
	Exclusive  bool      // pilots have their nodes for themselves
	Native     []string  // flags for the scheduler's submit command, after ours; split as sh splits words

	// Shared is a directory that head node and compute nodes share; pilots are started
	// from there. "none" says that there is none, empty that it is to be found out.
	Shared string

	// Patience is how long the scheduler may hold pilots, or refuse to take
	// them, before the site is given up. 0 means DefaultPatience.
	Patience time.Duration

	// MaxCoreHours bounds what all pilots of the site may use together, in
	// cores times hours. 0 means no bound.
	MaxCoreHours float64

	Cloud Cloud

	File string // where the site was read from; empty for the built-in one
	Line int
	Keys map[string]int // the line of each key that is set, which may be in [defaults]
}

// DefaultPatience is the patience of a site that says nothing about it.
const DefaultPatience = 10 * time.Minute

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

// KeepsFiles reports whether the site's pilots leave the files of jobs for later runs.
func (s *Site) KeepsFiles() bool {
	if s.hasQueue() { // only there can zorilla gc reach them
		return s.Cache > 0 && s.Scratch != "" && s.Scratch == s.Shared && !s.Kind.NoShell
	}
	return !s.isLocal() && (s.Keep || s.Cache > 0)
}

// hasQueue reports whether the site's pilots go through a queueing system.
func (s *Site) hasQueue() bool {
	return s.Kind.Queue != ""
}

// LocalSite returns the site that is used without a sites file: this machine,
// with a slot per core.
func LocalSite() *Site {
	n := runtime.NumCPU()
	return &Site{Name: "local", URLs: []*url.URL{{Scheme: "local"}}, Kind: gat.Kind{Here: true}, Slots: n, Cores: n, Unnamed: true}
}

// Find returns the path of the sites file: flag if it is not empty, else
// ./sites.toml, else zorilla/sites.toml in the user's configuration directory.
// It is empty if there is none, and [LocalSite] is to be used; a file named by
// the flag is not looked for here.
//
// A sites file has commands that run as the user. So ./sites.toml is an error when
// others can have put it there; see [CheckOwnership].
func Find(dir, flag string) (path string, err error) {
	if flag != "" {
		return format.PathIn(dir, flag), nil
	}
	const name = "sites.toml"
	here := format.PathIn(dir, name)
	if _, err := os.Lstat(here); err == nil {
		if err := CheckOwnership(here); err != nil {
			return "", fmt.Errorf("%s was not read, because it has commands that would run as you: %w; if you trust it, write --sites %s", here, err, here)
		}
		return here, nil
	}
	if config, err := os.UserConfigDir(); err == nil {
		path := filepath.Join(config, "zorilla", name)
		if _, err := os.Lstat(path); err == nil {
			return path, nil
		}
	}
	return "", nil
}

// Select returns the sites with the given names, in the order of the
// file; all of them if no name is given.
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
			return nil, fmt.Errorf("no site %q%s; there is %s", n, format.DidYouMean(n, known), strings.Join(known, ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(sites), func(s *Site) bool { return !slices.Contains(names, s.Name) }), nil
}

// validSiteName reports whether a name can be part of a node's identity.
func validSiteName(s string) bool {
	if s == "" || len(s) > maxSiteName || s[0] == '-' || s[len(s)-1] == '-' {
		return false
	}
	for _, c := range []byte(s) {
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' {
			return false
		}
	}
	return true
}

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
