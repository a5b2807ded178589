package runner

import "github.com/zorilla-grid/zorilla/launcher/record"

// pendingStarts supplies the event "running" for programs that end at once. A pilot reports only the current state of
// each worker, so its first report may already have the exit status. The zero value is ready for use.
type pendingStarts struct {
	granted map[int]record.WorkerChanged // the attempts that have not started, by rank
}

// observe takes the next event of a worker. If it is the exit of a program whose start was not reported, observe
// returns the event that must precede it.
func (p *pendingStarts) observe(w record.WorkerChanged) (start record.WorkerChanged, missed bool) {
	if w.State == record.WorkerGranted {
		if p.granted == nil {
			p.granted = make(map[int]record.WorkerChanged)
		}
		p.granted[w.Rank] = w
		return start, false
	}

	g, pending := p.granted[w.Rank]
	if !pending || g.Attempt != w.Attempt || w.State == record.WorkerStaging {
		return start, false
	}
	delete(p.granted, w.Rank)

	start = record.WorkerChanged{Rank: g.Rank, Attempt: g.Attempt, Site: g.Site, Node: g.Node, Host: g.Host, State: record.WorkerRunning}
	return start, w.State == record.WorkerExited && w.Exit != nil
}
