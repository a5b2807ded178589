package wire

import (
	"path"
	"strings"
)

// SiteOut says that a job's results go to a directory at a site, which the hub of that site writes.
type SiteOut struct {
	Site string `cbor:"1,keyasint"`
	// Wanted are globs of the result files that the launcher downloads too.
	Wanted []string `cbor:"2,keyasint,omitempty"`
}

// validate accepts nil.
func (o *SiteOut) validate() error {
	if o == nil {
		return nil
	}
	return firstError(checkText("site", o.Site, MaxName), checkList("outputs", o.Wanted, 2*MaxOutputs, MaxPath))
}

// Limits of the messages about an output directory at a site.
const (
	MaxOutRuns  = 1000     // names in [OpenOut].Runs
	MaxWithheld = 32 << 10 // total length of the paths in [OutReply].Withheld, with a separator for each
	maxOutLinks = 32 << 10 // encoded size of [OutSet].Links
)

// An OutRequest is the request on a [StreamOutDir]. It sets exactly one of its pointers. The answer is an [OutReply].
// Every request may be repeated.
type OutRequest struct {
	Job   JobID     `cbor:"1,keyasint"`
	Open  *OpenOut  `cbor:"2,keyasint,omitempty"`
	Store *StoreOut `cbor:"3,keyasint,omitempty"`
	Place *OutSet   `cbor:"4,keyasint,omitempty"` // makes the directories of a stored set the final results
	End   *EndOut   `cbor:"5,keyasint,omitempty"`
}

// OpenOut names the output directory of a job on the hub's host. It precedes all other requests to that hub.
type OpenOut struct {
	Path string `cbor:"1,keyasint"`
	// Runs names the job's run, and then the earlier runs that it continues. The directory must be new or empty, or
	// belong to one of these runs.
	Runs  []string `cbor:"2,keyasint"`
	Sweep bool     `cbor:"3,keyasint,omitempty"`
	Umask uint16   `cbor:"4,keyasint,omitempty"` // see [Program]
	// Wanted is [SiteOut].Wanted. Accepted are the globs of the code files that other sites may write.
	Wanted   []string `cbor:"5,keyasint,omitempty"`
	Accepted []string `cbor:"6,keyasint,omitempty"`
}

// An OutSet names the files of a [Bundle], and the worker or some of the tasks that they belong to. It is also the
// request on a [StreamDeliver].
type OutSet struct {
	Job   JobID     `cbor:"1,keyasint"`
	Root  Digest    `cbor:"2,keyasint,omitzero"` // zero for a worker without files
	Times Digest    `cbor:"3,keyasint,omitzero"`
	Units []OutUnit `cbor:"4,keyasint"`
	Links []OutLink `cbor:"5,keyasint,omitempty"` // used only in [OutRequest].Place
}

// An OutLink asks a hub to make a symbolic link among the results lead to an input of the job at the hub's site.
type OutLink struct {
	_      struct{} `cbor:",toarray"`
	Index  uint32   // of an [OutUnit]; a link of any other unit is ignored
	Path   []byte   // in the directory of that unit
	Target []byte   // absolute
}

// FittingLinks returns how many of the first links one [OutSet] can hold.
func FittingLinks(links []OutLink) int {
	const overhead = 16 // bytes that the encoding adds to a link
	size := 0
	for i, link := range links {
		size += len(link.Path) + len(link.Target) + overhead
		if size > maxOutLinks {
			return i
		}
	}
	return len(links)
}

// An OutUnit is a task, or a worker. Both numbers of a worker are its rank.
type OutUnit struct {
	_             struct{} `cbor:",toarray"`
	Index, Number uint32
	Failed        bool // the task has failed or was stopped, so its directory belongs in [OutFailedDir]
}

// OutFailedDir is the subdirectory of an output directory at a site that has the directories of failed tasks. A next stage
// that reads task-* does not find them there.
const OutFailedDir = "failed"

// StoreOut asks a hub to download a set of results, and to sync it in a temporary part of the output directory.
type StoreOut struct {
	Set     OutSet   `cbor:"1,keyasint"`
	Holder  NodeID   `cbor:"2,keyasint"`
	Hubs    []NodeID `cbor:"3,keyasint,omitempty"` // the hubs that relay to Holder
	Trusted bool     `cbor:"4,keyasint,omitempty"` // the files are from the hub's site, or from the launcher's machine
}

// EndOut asks a hub to add the records of the run to the output directory, and to remove the temporary part.
type EndOut struct {
	Key   JobID  `cbor:"1,keyasint"`          // the key under which the launcher exports the records; see [Export]
	Root  Digest `cbor:"2,keyasint,omitzero"` // zero if there are no records
	Times Digest `cbor:"3,keyasint,omitzero"`

	// Unfinished is set if the launcher may lack some results. The temporary part then remains if the hub's host has any.
	Unfinished bool `cbor:"4,keyasint,omitempty"`
}

// An OutFault classifies the error in an [OutReply].
type OutFault uint8

// The faults.
const (
	OutSource     OutFault = iota // the files cannot be downloaded from their holder
	OutFull                       // the disk or the quota of the directory is full
	OutUnwritable                 // the directory cannot be written for another reason
	OutRefused                    // repeating the request would not help
	OutOccupied                   // the directory has files of something else
)

// OutReply answers an [OutRequest], or the request on a [StreamDeliver].
type OutReply struct {
	Error string   `cbor:"1,keyasint,omitempty"`
	Fault OutFault `cbor:"2,keyasint,omitempty"`

	// Withheld lists the files and directories of a stored set that the hub has left out, because they could run as code.
	// They have their paths in the set. If More is set, the list is incomplete.
	Withheld [][]byte `cbor:"3,keyasint,omitempty"`
	More     bool     `cbor:"4,keyasint,omitempty"`
}

// AllowReader is the request on a [StreamReader]. The answer is [Accepted].
type AllowReader struct {
	Job JobID  `cbor:"1,keyasint"`
	Hub NodeID `cbor:"2,keyasint"`
}

// Validate reports the first field that is out of its limits.
func (r *OutRequest) Validate() error {
	var errs []error
	if r.Open != nil {
		errs = append(errs, r.Open.Validate())
	}
	if r.Store != nil {
		errs = append(errs, firstError(r.Store.Set.Validate(), checkHubs(r.Store.Holder, r.Store.Hubs)))
	}
	if r.Place != nil {
		errs = append(errs, r.Place.Validate())
	}
	if r.End != nil {
		errs = append(errs, nil)
	}

	if len(errs) != 1 {
		return invalidf("request about an output directory has %d operations", len(errs))
	}
	return errs[0]
}

// Validate reports the first field that is out of its limits.
func (o *OpenOut) Validate() error {
	if !path.IsAbs(o.Path) || len(o.Runs) == 0 {
		return invalidf("output directory %.64q is not absolute, or has no run", o.Path)
	}
	for _, run := range o.Runs {
		if !ValidPath(run) || strings.Contains(run, "/") {
			return invalidf("invalid name %.64q of a run", run)
		}
	}
	return firstError(
		checkText("output directory", o.Path, MaxPath),
		checkList("runs", o.Runs, MaxOutRuns, MaxName),
		checkList("outputs", o.Wanted, 2*MaxOutputs, MaxPath),
		checkList("outputs", o.Accepted, MaxOutputs, MaxPath))
}

// Validate reports the first field that is out of its limits.
func (s *OutSet) Validate() error {
	if len(s.Units) == 0 || len(s.Units) > MaxEnded {
		return invalidf("set of results has an invalid number of tasks: %d", len(s.Units))
	}
	if FittingLinks(s.Links) < len(s.Links) {
		return invalidf("set of results has too many links: %d", len(s.Links))
	}
	for _, link := range s.Links {
		if !ValidPath(string(link.Path)) || !ValidSitePath(string(link.Target)) {
			return invalidf("invalid link %.64q to an input", link.Path)
		}
	}
	return nil
}

// Validate reports the first field that is out of its limits.
func (r *OutReply) Validate() error {
	size := 0
	for _, name := range r.Withheld {
		size += len(name) + 1
	}
	if size > MaxWithheld {
		return invalidf("list of withheld files is too long: %d bytes", size)
	}
	return checkText("error", r.Error, MaxReason)
}
