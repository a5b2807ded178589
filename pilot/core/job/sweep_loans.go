package job

import (
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Loan handles a [wire.Borrow] or a [wire.Lend] from a node of the given site; see [sweep.Loans].
func (s *Sweep) Loan(now mono.Instant, from wire.NodeID, site string, m wire.Message, fx *Effects) {
	s.dispatch(now, fx, func(sx *sweep.Effects) {
		switch m := m.(type) {
		case *wire.Borrow:
			s.tasks.Loans.Borrow(now, from, site, m, sx)
		case *wire.Lend:
			s.tasks.Loans.Lend(now, from, site, m)
		}
	})
	s.p.replan(now)
}

// Lending calls [sweep.Loans.Lending].
func (s *Sweep) Lending() bool { return s.tasks.Loans.Lending() }
