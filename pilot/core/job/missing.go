package job

import (
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Undelivered returns the tasks or ranks that have succeeded under this manager, and whose results the launcher does not have.
func (p *Primary) Undelivered() []wire.Range {
	if s := p.Sweep(); s != nil {
		return s.tasks.Undelivered()
	}
	return p.ranks.where(func(r *rank) bool { return r.state == rankExited && r.hasSucceeded() })
}

// ShareOf returns the tasks or ranks that a site may have finished without the knowledge of this launcher. The index is that
// of the site in [Sweep.Appointments], or -1.
func (p *Primary) ShareOf(site string, index int) []wire.Range {
	if s := p.Sweep(); s != nil {
		return s.tasks.ShareOf(site, index)
	}
	return p.ranks.where(func(r *rank) bool { return r.state == rankOpen || r.site == site })
}

// ExpectResults records that a site should report the results of tasks or ranks. Those that start again instead are reported
// as lost, for the given reason.
func (p *Primary) ExpectResults(site string, list []wire.Range, why wire.Reason) {
	if s := p.Sweep(); s != nil {
		s.tasks.ExpectResults(site, list, why)
		return
	}

	if p.missing == nil {
		p.missing = make(map[uint32]sweep.Loss)
	}
	for _, span := range list {
		for i := span.First; i < min(span.First+span.Count, uint32(len(p.ranks.all))); i++ {
			if !p.ranks.all[i].finished { // otherwise [Primary.lose] reports the loss
				p.missing[i] = sweep.Loss{Site: site, Count: 1, Reason: why}
			}
		}
	}
}

// reportMissing reports the loss of an expected result, because its rank i starts again.
func (p *Primary) reportMissing(i uint32, fx *Effects) {
	if loss, ok := p.missing[i]; ok {
		delete(p.missing, i)
		fx.Losses = append(fx.Losses, loss)
	}
}

// where returns the ranks that match.
func (t *rankTable) where(match func(*rank) bool) (list []wire.Range) {
	for i := range t.all {
		if match(&t.all[i]) {
			list = append(list, wire.Range{First: uint32(i), Count: 1})
		}
	}
	return list
}
