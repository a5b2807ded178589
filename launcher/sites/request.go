package sites

import (
	"cmp"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// A PilotRequest is the number and size of the pilots that a session requests at a site.
// [Site.Request] returns the values of the sites file. Package provision fills in the rest from
// the [Needs] of a job. Fields that [Site] also has mean the same, and replace those of the site.
type PilotRequest struct {
	Site *Site

	Pilots     int // number of pilots; for 0, see [PilotRequest.Count]
	Slots      int
	Cores      int
	Memory     int64
	Disk       int64
	GPUs       int
	Image      string
	Exclusive  bool
	Native     []string
	StopBefore time.Duration
	After      time.Duration

	// HubOnly is set if the site gets no pilots, whatever the other fields say.
	HubOnly bool

	// PublicPort is the port on which the site's hub accepts pilots of other sites, or 0.
	PublicPort uint16

	Scheduled      bool // a scheduler grants the resources of each pilot
	OffersAllCores bool // a pilot offers all cores that it is granted, even if they are more than Cores
	MinCores       int  // the fewest cores to request from a scheduler; unlike Cores, it does not limit a pilot
	MaxWorkers     int  // the maximum number of workers that run at a time on rented hosts; 0 means no limit

	WorkersEach int // the number of the job's workers that fit on a pilot from a scheduler
	// UsefulPilots is the number of pilots that the job could use if a default limit holds it to fewer. Otherwise it
	// is 0.
	UsefulPilots int
	RoomForMore  bool // Zorilla has chosen the number of pilots, and the site's queues could run more
	WholeNodes   bool // each worker of the job takes a whole node

	// FromJob is true for the keys cores, memory and gpus if a pilot needs that resource for a single worker.
	FromJob map[string]bool

	FromScript bool       // a job script sets the size of pilots where the sites file does not
	Names      []gat.Name // the queue, account and similar values from the job script, used if the site's scheduler knows them
	GPUModel   string     // if not empty, only GPUs of this model are used

	// Note explains the chosen size to the user. It is empty if there was nothing to choose.
	Note string
}

// cloudHubPort is the port of a public hub at a cloud.
const cloudHubPort = 7420

// Request returns the pilots that the sites file asks for.
func (s *Site) Request() PilotRequest {
	return PilotRequest{
		Site:       s,
		Pilots:     s.Pilots,
		Slots:      s.Slots,
		Cores:      s.Cores,
		Memory:     s.Memory,
		Disk:       s.Disk,
		GPUs:       s.GPUs,
		Exclusive:  s.Exclusive,
		Native:     s.Native,
		StopBefore: s.StopBefore,
		After:      s.After,
		PublicPort: s.publicPort(),
	}
}

func (s *Site) publicPort() uint16 {
	if s.Cloud.PublicHub {
		return cloudHubPort
	}
	_, port, _ := net.SplitHostPort(s.Public) // checked when the sites file was read
	n, _ := strconv.ParseUint(port, 10, 16)
	return uint16(n)
}

// Wanted is like [PilotRequest.Count], but returns 0 for a site that gets only a hub.
func (r *PilotRequest) Wanted() int {
	if r.HubOnly {
		return 0
	}
	return r.Count()
}

// Count returns the number of pilots. If Pilots is 0, that is one for each host of the site.
func (r *PilotRequest) Count() int {
	if r.Pilots > 0 {
		return r.Pilots
	}
	return max(1, len(r.Site.Hosts))
}

// RequestedCores returns the cores that each pilot requests from a scheduler, or 0 for the scheduler's default.
func (r *PilotRequest) RequestedCores() int { return max(cmp.Or(r.Cores, r.Slots), r.MinCores) }

// Located adds a hint to an error about a site. The hint says how the user can change the setting that
// caused the error (see [gat.KeyOf]). If the error names no setting, the hint points to the site's
// definition in the sites file. Located returns nil for nil.
func (r *PilotRequest) Located(err error) error {
	if err == nil {
		return nil
	}
	// Match only the outermost error, not one that it wraps.
	if joined, ok := err.(interface{ Unwrap() []error }); ok && len(joined.Unwrap()) == 1 {
		err = joined.Unwrap()[0] // errors.Join wraps even a single error
	}
	key := gat.KeyOf(err)
	advice := r.adviceFor(key)
	if e, ok := err.(*gat.Error); ok && e.Key != "" { //nolint:errorlint // a wrapped error cannot be replaced
		return e.WithKeyHint(advice)
	}
	if advice == "" || advice == setAdvice(r.Site.Name, key) { // the wrapped error already suggests --set
		return err
	}
	return hint.Errorf(err, "%s", advice)
}

// scriptKeys are the keys that a job script can set for a site. Each has a flag of the same name.
var scriptKeys = []string{"cores", "memory", "gpus", "walltime"}

// adviceFor returns a hint that says how to change a key, or where the site is defined if the key is empty.
// It returns "" for an empty key of a site that is not from a file.
func (r *PilotRequest) adviceFor(key string) string {
	s := r.Site
	file := filepath.Base(s.File)
	line, isSet := s.Keys[key]
	switch {
	case key == "" && s.File == "":
		return ""
	case key == "":
		return fmt.Sprintf("check [site.%s] in %s:%d", s.Name, file, s.Line)
	case r.FromScript && !isSet && slices.Contains(scriptKeys, key):
		return "use --" + key + " to request less than the script does"
	case r.FromJob[key] && !isSet:
		return fmt.Sprintf("request less with --%s, or choose other nodes with %s", key, SetFlag(s.Name, "queue", "NAME"))
	case line > 0:
		return fmt.Sprintf("%s, or change %s in %s:%d", setAdvice(s.Name, key), key, file, line)
	case s.File != "" && !isSet:
		return fmt.Sprintf("%s, or add %s to [site.%s] in %s:%d", setAdvice(s.Name, key), key, s.Name, file, s.Line)
	}
	return setAdvice(s.Name, key)
}

func setAdvice(site, key string) string { return "use --set " + site + "." + key + "=VALUE" }
