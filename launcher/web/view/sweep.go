package view

import (
	"context"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// A sweepFinder follows the runs of the sweep to which one run belongs. It reads the record of any other run once.
type sweepFinder struct {
	named   *source
	related map[string]*source // the other runs that have the same first run
	seen    map[string]bool
}

func newSweepFinder(named *source) *sweepFinder {
	return &sweepFinder{named: named, related: make(map[string]*source), seen: map[string]bool{named.info.Run: true}}
}

// find returns the sweep as it is now, and the run to show. That is the newest one that has listed its tasks.
func (f *sweepFinder) find(ctx context.Context) (record.Sweep, *source, error) {
	if err := f.named.refresh(ctx); err != nil {
		return record.Sweep{}, nil, err
	}
	if f.named.info.Status.Sweep != nil || f.named.info.First != nil {
		f.discover()
	}

	runs := []record.RunInfo{f.named.info}
	for name, s := range f.related {
		if s.refresh(ctx) == nil {
			runs = append(runs, s.info)
		} else { // the run has been forgotten
			delete(f.related, name)
			delete(f.seen, name)
		}
	}
	record.SortRuns(runs)

	isNamed := func(r record.RunInfo) bool { return r.Run == f.named.info.Run }
	sweeps := record.Sweeps(runs)
	sweep := sweeps[slices.IndexFunc(sweeps, func(s record.Sweep) bool { return slices.ContainsFunc(s.Runs, isNamed) })]
	for _, r := range slices.Backward(sweep.Runs) {
		if r.Status.Sweep == nil {
			continue
		}
		if !isNamed(r) {
			return sweep, f.related[r.Run], nil
		}
		break
	}
	return sweep, f.named, nil
}

// discover adds the related runs that have appeared since the last call.
func (f *sweepFinder) discover() {
	state := f.named.state.WithOutputs([]string{f.named.info.Out}) // another user may have continued the sweep
	names, _ := state.Names()                                      // the next call tries again
	for _, name := range names {
		if f.seen[name] {
			continue
		}
		other, err := openSource(state, name)
		f.seen[name] = err == nil
		if err == nil && other.info.Original().Run == f.named.info.Original().Run {
			f.related[name] = other
		}
	}
}
