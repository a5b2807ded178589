package main

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision/cleanup"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// gcJSON is the output of gc --json. Its lists are never null.
type gcJSON struct {
	V            int                `json:"v"`
	Runs         []gcRun            `json:"runs"`
	Skipped      []gcSkipped        `json:"skipped"`
	Clouds       []cleanup.CloudRun `json:"clouds"`
	Caches       []gcCache          `json:"caches"`
	PackageCache packageCache       `json:"package_cache"`
	Error        string             `json:"error,omitempty"`
	Failures     hint.Failures      `json:"failures,omitempty"` // the parts of Error
}

// gcRun describes the cleanup of one run.
type gcRun struct {
	Run       string            `json:"run"`
	Removed   []gcResource      `json:"removed"`
	Leftovers []record.Leftover `json:"leftovers"`           // resources that could not be removed
	Results   []cleanup.Results `json:"results"`             // results that existed only at a site
	Unchecked []string          `json:"unchecked,omitempty"` // sites whose compute nodes could not be inspected

	// Unconfirmed lists, by site, the compute nodes on which a pilot has not confirmed its cleanup.
	Unconfirmed map[string][]string `json:"unconfirmed,omitempty"`
	Error       string              `json:"error,omitempty"`    // why the run could not be examined; the lists are then empty
	Failures    hint.Failures       `json:"failures,omitempty"` // the parts of Error
}

// gcResource describes a resource that was removed.
type gcResource struct {
	Site string      `json:"site"`
	Host string      `json:"host,omitempty"`
	Kind record.Kind `json:"kind"`
	Name string      `json:"name"` // description for the user
}

// gcSkipped describes a run that gc did not touch. Either Sites or Elsewhere is set.
type gcSkipped struct {
	Run       string        `json:"run"`
	Sites     []string      `json:"sites,omitempty"`  // the sites that may have results
	Sweeps    []string      `json:"sweeps,omitempty"` // the jobs, sweeps or not, that continue at their sites without a launcher
	Elsewhere *otherMachine `json:"elsewhere,omitempty"`

	NeedsVersion string `json:"needs_version,omitempty"` // the version of Zorilla that alone can download the results
}

// otherMachine describes a run that was started on another machine, where it may still be running.
type otherMachine struct {
	Machine string    `json:"machine"`
	Until   time.Time `json:"until"` // when the run's resources expire if its launcher is dead
}

// otherMachineOf returns nil unless the run may be running on another machine.
func otherMachineOf(r record.RunInfo) *otherMachine {
	if !r.Elsewhere() {
		return nil
	}
	return &otherMachine{Machine: r.Header.Machine, Until: r.Until.UTC()}
}

// gcCache describes files that a site retains, or has retained, for later runs.
type gcCache struct {
	Site    string      `json:"site"`
	Host    string      `json:"host,omitempty"`
	Kind    record.Kind `json:"kind"`
	Path    string      `json:"path"`
	Nodes   []string    `json:"nodes,omitempty"` // the compute nodes, for the kind "node-caches"
	Removed bool        `json:"removed"`
}

func (r gcResult) json() gcJSON {
	j := gcJSON{
		V:            jsonVersion,
		Runs:         []gcRun{},
		Skipped:      []gcSkipped{},
		Clouds:       notNull(r.clouds),
		Caches:       []gcCache{},
		PackageCache: r.packages,
	}
	if r.err != nil {
		j.Error = r.err.Error()
		j.Failures = hint.Of(r.err)
	}

	for _, run := range r.Runs {
		j.Runs = append(j.Runs, gcRunOf(run))
	}
	for _, failed := range r.Failed {
		run := gcRunOf(cleanup.RunReport{Run: failed.Run})
		run.Error = failed.Err.Error()
		run.Failures = hint.Of(failed.Err)
		j.Runs = append(j.Runs, run)
	}

	for _, run := range r.Alone {
		j.Skipped = append(j.Skipped, gcSkipped{
			Run:          run.Header.Run,
			Sites:        run.RemoteSites(),
			Sweeps:       record.WaitingJobs(run),
			NeedsVersion: run.NeededVersion(),
		})
	}
	for _, run := range r.Elsewhere {
		j.Skipped = append(j.Skipped, gcSkipped{Run: run.Header.Run, Elsewhere: otherMachineOf(run)})
	}

	for _, other := range r.others {
		j.Runs = append(j.Runs, other.Runs...)
		j.Skipped = append(j.Skipped, other.Skipped...)
	}

	for _, m := range r.Emptied {
		j.Caches = append(j.Caches, gcCache{Site: m.Site, Host: m.Host, Kind: m.Kind, Path: m.Details.Path, Nodes: m.Details.Hosts, Removed: true})
	}
	for _, m := range r.Kept {
		j.Caches = append(j.Caches, gcCache{Site: m.Site, Host: m.Host, Kind: m.Kind, Path: m.Details.Path, Nodes: m.Details.Hosts})
	}
	return j
}

// remains reports whether some resource could not be removed, and whether results were kept at a site.
func (j gcJSON) remains() (left, kept bool) {
	kept = slices.ContainsFunc(j.Skipped, func(s gcSkipped) bool { return s.Elsewhere == nil })
	for _, run := range j.Runs {
		left = left || len(run.Leftovers) > 0
		for _, results := range run.Results {
			kept = kept || results.Action == cleanup.Keep
		}
	}
	return left, kept
}

func gcRunOf(r cleanup.RunReport) gcRun {
	run := gcRun{Run: r.Run, Removed: []gcResource{}, Leftovers: notNull(r.Left), Results: notNull(r.Results), Unchecked: r.Unchecked}
	run.Unconfirmed = r.Unconfirmed
	for _, m := range r.Removed {
		run.Removed = append(run.Removed, gcResource{Site: m.Site, Host: m.Host, Kind: m.Kind, Name: m.Name()})
	}
	return run
}
