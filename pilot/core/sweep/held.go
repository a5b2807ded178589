package sweep

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A pilot gives the hub of its site a copy of each bundle that the launcher does not collect soon. The hub stores the
// copies in a [Queue], and reports them as its own bundles. Each names the pilot that ran its tasks.
//
// The launcher downloads the copy that is reported first. The other copy is a spare, which it neither downloads nor
// acknowledges until the results are on its disk. Without spares, a slow link would carry each bundle twice, or the
// death of one node during the download would repeat the tasks. See TestSpareCopy.

// AddHolder allows a hub to report the task results that pilots have transferred to it. managers
// is true if the sweep can continue without its launcher. The results may then come from pilots that this
// dispatcher never knew.
func (d *Dispatcher) AddHolder(hub wire.NodeID, managers bool) {
	if d.index[hub] == nil {
		d.add(hub, d.hostOf("")) // no task runs on a hub
	}
	d.index[hub].rejoined = managers
}

// A transfer tracks one bundle from the first report of any copy until the bundle is on the launcher's disk.
type transfer struct {
	key    bundleKey
	ran    *pilot         // the pilot that ran the tasks
	ended  []wire.TaskEnd // the tasks whose results count
	source *pilot         // the node of the newest download; nil once the results have arrived
	steps  int            // downloads that are unanswered, or wait for [Dispatcher.Recorded]
	spares []spare
}

// A spare is a copy of a bundle that is not being downloaded.
type spare struct {
	at     *pilot
	bundle wire.Bundle
}

// A bundleKey is the same for all copies of a bundle. It includes the site, because no other site may supply a copy.
type bundleKey struct {
	site           string
	root           wire.Digest
	index, attempt uint32 // of the first task
}

func (d *Dispatcher) keyOf(ran *pilot, b *wire.Bundle) bundleKey {
	return bundleKey{d.sites[ran.id], b.Root, b.Ended[0].Index, b.Ended[0].Attempt}
}

// download requests the copy of a bundle that is stored at a node.
func (d *Dispatcher) download(tr *transfer, at *pilot, b wire.Bundle, fx *Effects) {
	b.Ended = tr.ended
	tr.source = at
	tr.steps++
	at.gathers = append(at.gathers, gather{transfer: tr, bundle: b})
	d.activate(at)

	c := d.collectorOf(at)
	c.queue = append(c.queue, Collect{Job: d.job, Node: at.id, Bundle: b})
	c.request(fx)
}

// addSpare records the bundle b at a node as a spare, if another copy is being downloaded or recorded.
func (d *Dispatcher) addSpare(at, ran *pilot, b *wire.Bundle, fx *Effects) {
	tr := d.transfers[d.keyOf(ran, b)]
	if tr == nil || at.guest {
		return
	}
	tr.spares = append(tr.spares, spare{at, *b})
	at.spares = append(at.spares, b.Seq)

	if tr.source != nil && tr.source.gone {
		d.useSpare(tr, fx)
	}
}

// useSpare starts to download a spare, and reports whether the transfer had one. It prefers the newest, because the
// hub that has an older one may have been replaced.
func (d *Dispatcher) useSpare(tr *transfer, fx *Effects) bool {
	for len(tr.spares) > 0 {
		s := tr.spares[len(tr.spares)-1]
		tr.spares = tr.spares[:len(tr.spares)-1]
		if s.at.dropSpare(s.bundle.Seq) {
			d.download(tr, s.at, s.bundle, fx)
			return true
		}
	}
	return false
}

// replaceSource downloads the spares of the bundles that were to come from the lost node p. Each request to p would
// otherwise have to time out first. Downloads that have started continue, because p may return.
func (d *Dispatcher) replaceSource(p *pilot, fx *Effects) {
	c := d.collectorOf(p)
	queued := make(map[uint64]bool)
	for _, request := range c.queue {
		if request.Node == p.id {
			queued[request.Bundle.Seq] = true
		}
	}

	withdrawn := make(map[uint64]bool)
	for i := range len(p.gathers) {
		tr := p.gathers[i].transfer
		seq := p.gathers[i].bundle.Seq
		if tr.source == p && d.useSpare(tr, fx) && queued[seq] {
			withdrawn[seq] = true
			p.gathers[i].ended = true
			tr.steps--
		}
	}
	c.queue = slices.DeleteFunc(c.queue, func(r Collect) bool { return r.Node == p.id && withdrawn[r.Bundle.Seq] })
	p.gathers = slices.DeleteFunc(p.gathers, func(g gather) bool { return g.ended })
}

// endStep records that a download has failed, or needs no further action. The last one releases the spares.
func (d *Dispatcher) endStep(now mono.Instant, tr *transfer) {
	tr.steps--
	if tr.steps > 0 {
		return
	}

	delete(d.transfers, tr.key)
	for _, s := range tr.spares {
		if s.at.dropSpare(s.bundle.Seq) {
			d.activate(s.at)
			s.at.settle(now)
		}
	}
}

// dropSpare removes a bundle from the spares of p, and reports whether it was among them.
func (p *pilot) dropSpare(seq uint64) bool {
	i, found := slices.BinarySearch(p.spares, seq)
	if found {
		p.spares = slices.Delete(p.spares, i, i+1)
	}
	return found
}

// keepCopies exempts the spares of a bundle that the launcher could not store from its acknowledgements, and likewise
// the copies that are reported later.
func (d *Dispatcher) keepCopies(tr *transfer) {
	if d.unstored == nil {
		d.unstored = make(map[bundleKey]bool)
	}
	d.unstored[tr.key] = true
	for _, s := range tr.spares {
		s.at.noteUnstored(s.bundle.Seq)
	}
}

// noteUnstored adds a bundle of p to p.unstored.
func (p *pilot) noteUnstored(seq uint64) {
	if i, found := slices.BinarySearch(p.unstored, seq); !found {
		p.unstored = slices.Insert(p.unstored, i, seq)
	}
}

// exceptions returns the value of [wire.Tasks].Unstored. Bundles that do not fit are not acknowledged.
func (p *pilot) exceptions() []uint64 {
	return slices.Clone(p.unstored[:min(len(p.unstored), wire.MaxUnstored)])
}
