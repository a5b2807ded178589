package membership

import (
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of a recovery.
const (
	// A recovery waits for the reports of all pilots, but some may be unreachable, and a pilot whose workers
	// do not use the pool never reports.
	majorityRounds = 5  // rounds to wait if most pilots have reported
	minorityRounds = 15 // rounds to wait otherwise

	downloadRounds = 60 // rounds for the download of one log
	maxStalls      = 3  // downloads from one pilot that may time out

	// A log may take up maxLogBytes, and rankBytes for the joins and suspicions of each rank.
	maxLogBytes = 2 * maxRecoveredBytes
	rankBytes   = 8 << 10
)

// A recovery finds the log with which a new term continues.
type recovery struct {
	reports  []*report // in order of arrival
	byNode   map[wire.NodeID]*report
	rounds   int
	advanced bool // a pilot has reported or a download has ended since the last call of choose

	best     *registry // of the logs seen so far, the one that contains the logs of the most pilots
	download *download // nil if there is none
}

// A report is a pilot's message that states the length and hash of its log.
type report struct {
	node    wire.NodeID
	site    string
	msg     *wire.MembershipRequests
	checked bool // the pilot's log is part of a downloaded one, or is not to be downloaded
	stalls  int  // downloads from the pilot that have timed out
	heard   int  // the round of the pilot's last message
}

func (r *report) tip() tip { return tip{r.msg.Have, r.msg.Hash} }

// A download replays a pilot's log.
type download struct {
	from    *report
	want    tip
	reg     *registry
	bytes   int
	rounds  int
	silence int // rounds since the last part
}

// newRecovery starts a recovery on a primary that has the log own, which may be empty.
func newRecovery(own *registry) *recovery {
	return &recovery{byNode: make(map[wire.NodeID]*report), best: own}
}

// receive handles a pilot's message. It reports whether to ask that pilot for the next part of its log.
func (rec *recovery) receive(from wire.NodeID, site string, m *wire.MembershipRequests) (more bool) {
	r := rec.byNode[from]
	if r == nil {
		r = &report{node: from, site: site, msg: m, checked: wire.IsGuest(site)}
		rec.byNode[from] = r
		rec.reports = append(rec.reports, r)
		rec.advanced = rec.download == nil
	}
	r.heard = rec.rounds
	if m.First == 0 && m.Life >= r.msg.Life {
		r.msg = m
	}

	d := rec.download
	if d == nil || d.from != r || m.First != d.reg.last()+1 {
		return false
	}
	valid := d.replay(m.Log)
	if valid && d.reg.last() < d.want.have {
		return true
	}

	rec.download = nil
	rec.advanced = true
	r.checked = true
	if valid && d.reg.extends(d.want) {
		rec.consider(d.reg)
	}
	return false
}

// replay appends the next part of the log, and reports whether it is valid.
func (d *download) replay(part []wire.MembershipEvent) bool {
	d.silence = 0
	for _, e := range part {
		d.bytes += sizeOf(&e)
		if d.bytes > maxLogBytes+rankBytes*d.reg.size || !d.reg.replay(e) {
			return false
		}
	}
	return len(part) > 0
}

// consider makes reg the best log if it contains the logs of more pilots.
func (rec *recovery) consider(reg *registry) {
	lead := 0
	for _, r := range rec.reports {
		if wire.IsGuest(r.site) {
			continue
		}
		if reg.extends(r.tip()) {
			r.checked = true
			lead++
		}
		if rec.best.extends(r.tip()) {
			r.checked = true
			lead--
		}
	}
	if lead > 0 {
		rec.best = reg
	}
}

func (rec *recovery) countRound() {
	rec.rounds++
	d := rec.download
	if d == nil {
		return
	}

	d.rounds++
	d.silence++
	if d.silence >= suspectRounds || d.rounds >= downloadRounds {
		r := d.from
		r.stalls++
		r.checked = r.stalls == maxStalls || d.rounds >= downloadRounds
		rec.download = nil
	}
}

// choose returns the recovered log, or nil if it is not known yet. It starts the next download if one is
// needed.
func (rec *recovery) choose(job Job) *registry {
	rec.advanced = false
	reported := len(rec.reports)
	pilots := job.Pilots()
	hasMajority := 2*reported > pilots && rec.rounds >= majorityRounds
	waited := reported >= pilots || hasMajority || rec.rounds >= minorityRounds
	if !waited || rec.download != nil {
		return nil
	}

	var longest *report
	for _, r := range rec.reports {
		unknown := !r.checked && !rec.best.extends(r.tip())
		responsive := rec.rounds-r.heard < suspectRounds
		if !unknown || !responsive {
			continue
		}
		if longest == nil || r.msg.Have > longest.msg.Have {
			longest = r
		}
	}
	if longest != nil {
		rec.download = &download{from: longest, want: longest.tip(), reg: newRegistry(rec.best.size)}
		return nil
	}

	rec.reports = slices.DeleteFunc(rec.reports, func(r *report) bool { return !job.Granted(r.node) })
	return rec.best
}
