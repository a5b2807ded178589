package sites

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

// Needs describes the job that pilots are sized for.
type Needs struct {
	Workers int   // the number of workers
	Elastic bool  // the job can also run with fewer workers, as a sweep can
	MPI     bool  // the workers on one node should share one pilot
	Cores   int   // cores per worker; 0 means one
	GPUs    int   // GPUs per worker
	Memory  int64 // bytes per worker

	Script *jobscript.Script // the job script that the workers run, or nil
}

// A PilotRequest is the number and size of the pilots that a session requests at a site.
// [Site.Request] returns the values of the sites file. Package provision fills in the rest from
// the [Needs] of a job. Fields that [Site] also has mean the same, and replace those of the site.
type PilotRequest struct {
	Site *Site

	Pilots     int // see [PilotRequest.Count]
	Slots      int
	Cores      int
	Memory     int64
	GPUs       int
	Exclusive  bool
	Native     []string
	StopBefore time.Duration
	After      time.Duration

	// PublicPort is the port on which the site's hub accepts pilots of other sites, or 0.
	PublicPort uint16

	Scheduled  bool // a scheduler grants the resources of each pilot
	AutoSized  bool // Pilots and Cores may be adjusted to the nodes, and a pilot offers all cores that it is granted
	FewPilots  bool // an adjustment should make the pilots as large as the nodes allow
	AllCores   bool // a pilot asks for all cores of a node
	MaxWorkers int  // the maximum number of workers that run at a time on rented hosts; 0 means no limit

	FromScript bool       // a job script sets the size of pilots where the sites file does not
	Names      []gat.Name // the script's queue, account and similar names, used if the scheduler knows them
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

// Count returns the number of pilots. If Pilots is 0, that is one for each host of the site.
func (r *PilotRequest) Count() int {
	if r.Pilots > 0 {
		return r.Pilots
	}
	return max(1, len(r.Site.Hosts))
}

// Located adds to an error the place where the user can fix it: the line of the key that
// [gat.KeyOf] names, or else the site's table in the sites file. It returns nil for nil.
func (r *PilotRequest) Located(err error) error {
	if err == nil {
		return nil
	}
	if joined, ok := err.(interface{ Unwrap() []error }); ok && len(joined.Unwrap()) == 1 { // only the outermost error
		err = joined.Unwrap()[0] // errors.Join wraps even a single error
	}
	key := gat.KeyOf(err)
	place := r.placeOf(key)
	if place == "" {
		return err
	}
	if e, ok := err.(*gat.Error); ok && e.Key != "" { //nolint:errorlint // a wrapped error cannot be replaced
		return e.WithKeyHint(place)
	}
	return fmt.Errorf("%w (%s)", err, place)
}

// scriptKeys are the keys that a job script can set for a site. Each has a flag of the same name.
var scriptKeys = []string{"cores", "memory", "gpus", "walltime"}

// placeOf returns a hint that says where to change a key, or where the site is defined if the key
// is empty. It returns "" if there is no such place.
func (r *PilotRequest) placeOf(key string) string {
	s := r.Site
	file, line := filepath.Base(s.File), s.Keys[key]
	table := fmt.Sprintf("[site.%s], %s:%d", s.Name, file, s.Line)
	switch {
	case r.FromScript && line == 0 && slices.Contains(scriptKeys, key):
		return "--" + key + " asks for less than the script does"
	case s.File == "":
		return ""
	case line > 0:
		return fmt.Sprintf("change %s in %s:%d", key, file, line)
	case key != "":
		return fmt.Sprintf("write %s = ... under %s", key, table)
	}
	return table
}
