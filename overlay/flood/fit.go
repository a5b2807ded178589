package flood

import (
	"math/bits"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// PerWorker returns how many of a pilot's slots one worker with the given requirements needs; o lists the
// pilot's resources. It returns false if the worker does not fit at all.
func PerWorker(o *wire.Offer, needs *wire.Requirements) (int, bool) {
	n := int64(o.Slots)
	if n == 0 {
		return 0, false
	}
	per := int64(1)
	if needs.Exclusive {
		per = n
	}

	share := func(need, have int64) bool {
		if need == 0 {
			return true
		}
		if need > have {
			return false
		}
		per = max(per, ceil(need, have, n))
		return true
	}

	// If the pilot does not report its cores, assume one core for each slot. If it does not report its
	// memory or disk, assume that there is enough.
	cores := int64(o.Cores)
	if cores == 0 {
		cores = n
	}

	fitsProcessors := share(int64(needs.Cores), cores) && share(int64(needs.GPUs), int64(o.GPUs)*int64(max(1, needs.PerGPU)))
	fitsReported := func(need, have int64) bool { return have == 0 || share(need, have) }
	ok := fitsProcessors && fitsReported(needs.Memory, o.Memory) && fitsReported(needs.Disk, o.Disk)
	return int(per), ok
}

// ceil returns how many of n slots, which share the amount have of a resource, are needed to get the
// amount need. It does not overflow if need <= have <= 2^50 and n <= 2^12.
func ceil(need, have, n int64) int64 { return (need*n + have - 1) / have }

// HasTimeFor reports whether slots that expire after the duration left last long enough for the run time
// (walltime) that a worker requires. If either time is 0, which means unknown, it returns true.
func HasTimeFor(needs *wire.Requirements, left time.Duration) bool {
	return needs.Walltime == 0 || left == 0 || left >= needs.Walltime
}

// RoundTimeLeft rounds down the time until a pilot's slots expire, for a hub's report of free slots. It
// keeps the two highest bits of the number of seconds, so that the report rarely changes.
func RoundTimeLeft(left time.Duration) time.Duration {
	if left == 0 {
		return 0
	}
	s := int64(max(left, time.Second) / time.Second)
	shift := max(bits.Len64(uint64(s))-2, 0)
	return time.Duration(s>>shift<<shift) * time.Second
}

// AcceptsPlatform reports whether the requirements accept a platform.
func AcceptsPlatform(needs *wire.Requirements, platform string) bool {
	return len(needs.Platforms) == 0 || slices.Contains(needs.Platforms, platform)
}

// Fit estimates how many workers with the given requirements fit in the free slots that a hub reports in
// t. It is an estimate because one worker cannot use free slots of different pilots.
func Fit(t *wire.Table, needs *wire.Requirements) int {
	total := 0
	for i := range t.Classes {
		c := &t.Classes[i]
		per, ok := PerWorker(&c.Offer, needs)
		if !ok || !AcceptsPlatform(needs, c.Platform) || !HasTimeFor(needs, c.Left) {
			continue
		}
		if per == 1 {
			total += int(c.Slots)
		} else {
			total += int(c.Pilots) * (int(c.Slots/c.Pilots) / per)
		}
	}
	return min(total, wire.MaxRanks)
}

// RoundOffer returns a pilot's resources as a hub publishes them in its table of free slots. Memory and
// disk are rounded down by at most an eighth, so that similar hosts share one entry (class) of the table.
func RoundOffer(o wire.Offer) wire.Offer {
	o.Memory = round(o.Memory)
	o.Disk = round(o.Disk)
	return o
}

// round rounds v down to its four most significant bits.
func round(v int64) int64 {
	shift := 0
	for v>>shift >= 16 {
		shift++
	}
	return v >> shift << shift
}
