package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxMoves is how often a rank may lose its restart files by moving to another site. After that, the rank is
// not restarted when a pilot's wall time ends.
const maxMoves = 3

// restartFiles are the files that a rank's next attempt starts with. When a pilot has to leave, it stops
// its workers, and the launcher collects the files that each has changed. Such an attempt is never done,
// whatever its exit status. The files of an attempt whose pilot died are never used.
type restartFiles struct {
	from wire.From
	site string // site of the newest attempt

	// superseded is set when the program has run again since the files were collected. It may have a newer checkpoint.
	superseded bool

	// counted is the newest stopped attempt whose files, if it left any, have reached the launcher.
	counted uint32

	moves     int // attempts that started from scratch because the files were from another site
	timeouts  int // attempts that used the whole wall time of a pilot
	fruitless int // number of consecutive attempts, up to the latest, that ran out of wall time without saving new files
}

// moveTo records the site of the rank's next attempt. The files are restored only at the site that
// wrote them, because any of them could be run as a program. A job with checkpoints continues from
// those, and so keeps its used wall time.
func (f *restartFiles) moveTo(site string, checkpoints bool) {
	switch {
	case f.site == site: // the files stay valid at the same site
	case checkpoints:
		f.from = wire.From{Used: f.from.Used}
	case !f.from.Root.IsZero():
		f.from = wire.From{}
		f.moves++
	}
	f.site = site
}

// record stores the result of a stopped attempt that ran for the duration ran. collected reports whether
// its changed files have reached the launcher.
func (f *restartFiles) record(res *wire.Result, ran time.Duration, collected bool) {
	if collected {
		f.from = wire.From{Root: res.Root, Times: res.Times, Used: f.from.Used + ran}
		f.superseded = false
	}
	if res.Requeued {
		f.from.Used = 0
	}
}

// futile counts a stopped attempt, and reports whether another attempt would make no progress. That is the
// case for an attempt that used a pilot's whole wall time if:
//   - an earlier attempt did so too, and this one changed no file;
//   - it is the second in a row that left no new files for the next attempt; or
//   - the rank has already moved to another site maxMoves times.
//
// Call futile before record.
func (f *restartFiles) futile(res *wire.Result, collected bool) bool {
	if !res.FullWalltime {
		return false
	}

	f.timeouts++
	if f.moves >= maxMoves {
		return true
	}

	complete := collected && res.Missing == 0
	unchanged := complete && (res.Root == f.from.Root || res.Root.IsZero())
	if complete && !unchanged {
		f.fruitless = 0
		return false
	}

	f.fruitless++
	return f.fruitless > 1 || (unchanged && f.timeouts > 1)
}

// whyFutile explains why rank i is not started again.
func (f *restartFiles) whyFutile(i uint32) wire.Reason {
	if f.moves >= maxMoves {
		return wire.Reason{Code: wire.ReasonTooManyMoves, Number: int64(i), Total: int64(f.moves)}
	}
	return wire.Reason{Code: wire.ReasonNoProgress, Number: int64(i), Total: int64(f.timeouts)}
}
