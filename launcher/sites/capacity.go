package sites

import (
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Capacity describes how many workers of a job fit on a list of sites, as far as that is known before
// anything runs there.
type Capacity struct {
	Sites []SiteCapacity
	Want  int // workers wanted
	Min   int // minimum number of workers for the job to start
	whole bool
}

// SiteCapacity is the capacity of one site for a job.
type SiteCapacity struct {
	Site    string `json:"site"`
	Pilots  int    `json:"pilots"`
	Slots   int    `json:"slots,omitempty"`   // slots per pilot; 0 if only the site itself can determine that
	Granted bool   `json:"granted,omitempty"` // a queueing system decides the resources of each pilot
	Workers int    `json:"workers"`           // the maximum number of workers that fit; valid only if Known is set
	Known   bool   `json:"known"`             // the capacity is known without contacting the site
	Reason  string `json:"reason,omitempty"`  // why fewer workers fit than there are slots; may be empty

	hint string // how to make a worker fit; may be empty
}

// CapacityOf returns how many workers of a job fit on the requested pilots. A resource whose size
// is not declared counts as unlimited.
func CapacityOf(job Needs, requests []PilotRequest) Capacity {
	c := Capacity{Want: job.Workers, Min: job.Min, whole: job.Whole}
	if c.Min == 0 {
		c.Min = c.Want
	}
	for _, r := range requests {
		c.Sites = append(c.Sites, siteCapacity(job, r))
	}
	return c
}

func siteCapacity(job Needs, r PilotRequest) SiteCapacity {
	s := r.Site
	if r.HubOnly {
		return SiteCapacity{Site: s.Name, Known: true, Reason: "the site only provides inputs or stores results"}
	}

	c := SiteCapacity{Site: s.Name, Pilots: r.Count(), Slots: r.Slots, Granted: r.Scheduled}
	if c.Slots == 0 {
		c.Slots = r.Cores
	}

	// First check for resources that a pilot lacks, so that no worker fits regardless of the number of
	// slots.
	asksForNone := r.GPUs == 0 && r.Scheduled && !r.Exclusive && len(r.Native) == 0
	switch {
	case r.Cores > 0 && job.Cores > r.Cores:
		c.Known = true
		c.Reason = fmt.Sprintf("a worker needs %d %s, a pilot has %d", job.Cores, format.Plural(job.Cores, "core"), r.Cores)
		c.hint = fmt.Sprintf("to use site %s, add --cores %d", s.Name, r.Cores)
	case r.Memory > 0 && job.Memory > r.Memory:
		c.Known = true
		c.Reason = fmt.Sprintf("a worker needs %s of memory, a pilot has %s", bytesize.Format(job.Memory), bytesize.Format(r.Memory))
		c.hint = fmt.Sprintf("to use site %s, request less with --memory", s.Name)
	case s.Disk > 0 && job.Disk > s.Disk:
		c.Known = true
		c.Reason = fmt.Sprintf("a worker needs %s of scratch, a pilot has %s", bytesize.Format(job.Disk), bytesize.Format(s.Disk))
	case s.Walltime > 0 && job.Walltime > s.Walltime:
		c.Known = true
		c.Reason = fmt.Sprintf("the job may take %v, a pilot exits after %v", job.Walltime, s.Walltime)
		c.hint = fmt.Sprintf("to use site %s, request less time with --walltime", s.Name)
	case r.GPUs > 0 && job.GPUs > r.GPUs:
		c.Known = true
		c.Reason = fmt.Sprintf("a worker needs %d %s, a pilot has %d", job.GPUs, format.Plural(job.GPUs, "GPU"), r.GPUs)
		c.hint = fmt.Sprintf("to use site %s, add --gpus %d", s.Name, r.GPUs)
	case job.GPUs > 0 && asksForNone:
		c.Known = true
		c.Reason = "no GPUs are requested from the scheduler"
		c.hint = fmt.Sprintf("add --set %s.gpus=%d", s.Name, job.GPUs)
	}

	if c.Known || c.Slots == 0 {
		return c
	}
	if job.GPUs > 0 && r.GPUs == 0 {
		c.Reason = "the number of GPUs is not known until a pilot starts"
		return c
	}

	c.Known = true
	// A worker takes as many slots of one pilot as it needs. A resource whose size is not declared is
	// assumed to be sufficient.
	offer := wire.Offer{Slots: uint32(c.Slots), Cores: uint32(r.Cores), Memory: r.Memory, Disk: s.Disk, GPUs: uint32(r.GPUs)}
	needs := job.PerWorker()
	if r.Cores <= 0 {
		needs.Cores = 0
	}
	take, _ := flood.PerWorker(&offer, &needs)
	take = max(1, take)
	c.Workers = c.Pilots * (c.Slots / take)

	if take > 1 {
		c.Reason = fmt.Sprintf("a worker takes %d slots", take)
	}
	return c
}

// Workers returns the maximum number of workers that fit on the sites whose capacity is known, and reports
// whether the capacity of all sites is known.
func (c Capacity) Workers() (n int, all bool) {
	all = true
	for _, s := range c.Sites {
		if s.Known {
			n += s.Workers
		} else {
			all = false
		}
	}
	return n, all
}

// Err returns an error if it is certain that fewer workers fit than the job needs. The message includes
// [Capacity.Table].
func (c Capacity) Err() error {
	n, all := c.Workers()
	if !all || n >= c.Min {
		return nil
	}
	text := fmt.Sprintf("the sites have room for %d %s, but the job needs %d:\n%s", n, format.Plural(n, "worker"), c.Min, c.Table())
	for _, s := range c.Sites {
		text = hint.Add(text, s.hint)
	}
	if n > 0 {
		text = hint.Add(text, FewerWorkersHint(n, c.whole))
	}
	return errors.New(text)
}

// FewerWorkersHint returns a hint on how to run a job when there is room for only n of its workers.
func FewerWorkersHint(n int, whole bool) string {
	if whole {
		return fmt.Sprintf("a command that runs once needs all its workers at the same time: request %d, or add a site with --site", n)
	}
	return fmt.Sprintf("add --min %d to start %d now, and the other workers as slots become free", n, n)
}

// Table formats the capacity as a table for the user, without a trailing newline.
func (c Capacity) Table() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "SITE\tPILOTS\tSLOTS EACH\tWORKERS\t")

	for _, s := range c.Sites {
		slots := fmt.Sprint(s.Slots)
		workers := fmt.Sprint(s.Workers)
		switch {
		case s.Slots == 0 && s.Granted:
			slots = "as granted"
		case s.Slots == 0:
			slots = "not set"
		}
		if !s.Known {
			workers = "1 or more"
		}
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\n", s.Site, s.Pilots, slots, workers, s.Reason)
	}
	_ = w.Flush()

	lines := strings.Split(strings.TrimSuffix(b.String(), "\n"), "\n")
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " ")
	}
	return strings.Join(lines, "\n")
}
