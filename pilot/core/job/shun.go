package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// failed counts a failed start against a pilot.
func (p *Primary) failed(now time.Duration, m *member, why wire.Reason, fx *Effects) {
	m.fails++
	if m.fails >= ShunAfter {
		p.shun(now, m, why, fx)
	}
}

// shun takes no more claims of a pilot.
func (p *Primary) shun(now time.Duration, m *member, why wire.Reason, fx *Effects) {
	if m.shunned {
		return
	}
	m.shunned = true
	fx.Shunned = append(fx.Shunned, Shunned{m.id, why})
	for _, h := range m.claims {
		p.untake(now, h)
		fx.send(m.id, &wire.Refuse{Job: p.spec.ID, Epoch: p.epoch, Seq: h.seq, Shun: p.spec.Lease})
	}
	m.claims = nil
}

// shunUnfit shuns a pilot, or all of its site, after a start that would always fail there.
func (p *Primary) shunUnfit(now time.Duration, m *member, res *wire.Result, fx *Effects) {
	p.shun(now, m, res.Exit.Why, fx)
	if res.Unfit != wire.UnfitSite {
		return
	}
	if p.unfit == nil {
		p.unfit = make(map[string]wire.Reason)
	}
	p.unfit[m.site] = res.Exit.Why
	for _, other := range p.list {
		if other.site == m.site {
			p.shun(now, other, res.Exit.Why, fx)
		}
	}
}
