package record

import (
	"cmp"
	"slices"
)

// A sweepKey identifies the runs of one sweep in one output directory.
type sweepKey struct{ first, out string }

func (h Header) sweepKey() sweepKey { return sweepKey{h.Original().Run, h.Out} }

// SortRuns sorts runs oldest first. The runs in one output directory may come from machines whose clocks disagree, so
// they are sorted among themselves by [FirstRun].Reruns.
func SortRuns(runs []RunInfo) {
	slices.SortStableFunc(runs, compareStarts)

	places := make(map[sweepKey][]int)
	for i, r := range runs {
		if r.First == nil || r.First.Reruns > 0 {
			places[r.sweepKey()] = append(places[r.sweepKey()], i)
		}
	}

	byReruns := func(i, j int) int { return cmp.Compare(runs[i].Original().Reruns, runs[j].Original().Reruns) }
	for _, list := range places {
		if slices.IsSortedFunc(list, byReruns) {
			continue
		}

		// Later runs reuse the number of a run that has left nothing in the directory.
		list = slices.DeleteFunc(list, func(i int) bool { return !runs[i].Running && !HasRun(runs[i].Out, runs[i].Run) })
		var sorted []RunInfo
		for _, i := range slices.SortedStableFunc(slices.Values(list), byReruns) {
			sorted = append(sorted, runs[i])
		}
		for n, i := range list {
			runs[i] = sorted[n]
		}
	}
}

func compareStarts(a, b RunInfo) int {
	return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Run, b.Run))
}
