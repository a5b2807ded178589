package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxMoves is how often a rank may lose its saved files by moving to another site. After that, the rank is
// not restarted when a pilot's wall time ends.
const maxMoves = 3

// savedFiles are the files that a rank's next attempt starts with. When a pilot has to leave, it stops
// its workers, and the launcher collects the files that each has changed. Such an attempt is never done,
// whatever its exit status. The files of an attempt whose pilot died are never used.
type savedFiles struct {
	from wire.From
	site string // site of the newest attempt

	// superseded is set when the program has run again since the files were saved. It may have a newer checkpoint.
	superseded bool

	moves     int // attempts that started from scratch because the files were from another site
	timeouts  int // attempts that used the whole wall time of a pilot
	fruitless int // number of consecutive attempts, up to the latest, that ran out of wall time without saving new files
}

// moveTo records the site of the rank's next attempt. Saved files are restored only at the site that
// wrote them, because any of them could be run as a program. A job with checkpoints continues from
// those, and so keeps its used wall time.
func (s *savedFiles) moveTo(site string, checkpoints bool) {
	switch {
	case s.site == site: // the files stay valid at the same site
	case checkpoints:
		s.from = wire.From{Used: s.from.Used}
	case !s.from.Root.IsZero():
		s.from = wire.From{}
		s.moves++
	}
	s.site = site
}

// record stores the result of a stopped attempt that ran for the duration ran. collected reports whether
// its changed files have reached the launcher.
func (s *savedFiles) record(res *wire.Result, ran time.Duration, collected bool) {
	if collected {
		s.from = wire.From{Root: res.Root, Times: res.Times, Used: s.from.Used + ran}
		s.superseded = false
	}
	if res.Requeued {
		s.from.Used = 0
	}
}

// futile counts a stopped attempt, and reports whether another attempt would make no progress. That is the
// case for an attempt that used a pilot's whole wall time if:
//   - an earlier attempt did so too, and this one changed no file;
//   - it is the second in a row that left no new files for the next attempt; or
//   - the rank has already moved to another site maxMoves times.
//
// Call futile before record.
func (s *savedFiles) futile(res *wire.Result, collected bool) bool {
	if !res.FullWalltime {
		return false
	}

	s.timeouts++
	if s.moves >= maxMoves {
		return true
	}

	complete := collected && res.Missing == 0
	unchanged := complete && (res.Root == s.from.Root || res.Root.IsZero())
	if complete && !unchanged {
		s.fruitless = 0
		return false
	}

	s.fruitless++
	return s.fruitless > 1 || (unchanged && s.timeouts > 1)
}

// whyFutile explains why rank i is not started again.
func (s *savedFiles) whyFutile(i uint32) wire.Reason {
	if s.moves >= maxMoves {
		return wire.Reason{Code: wire.ReasonTooManyMoves, Number: int64(i), Total: int64(s.moves)}
	}
	return wire.Reason{Code: wire.ReasonNoProgress, Number: int64(i), Total: int64(s.timeouts)}
}
