// Package swarmsim runs the tracker, the seeder and the pickers of package picker over a model of
// bandwidth.
//
// Every node has a network card of 1 Gbit/s in each direction. Every site, including the launcher's,
// has one link in each direction to the other sites. Pieces in transit share cards and links fairly.
// A message takes 1 ms within a site and 10 ms between sites, and waits behind the piece on its
// stream. The model ignores the size of messages and manifests, and the 0.1 s for which a real
// tracker waits for more members. All random choices come from the seed.
package swarmsim

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The model.
const (
	cardRate  = 125e6 // bytes per second
	stepTime  = time.Millisecond
	nearSteps = 1
	farSteps  = 10
)

// Config describes a run.
type Config struct {
	Nodes, Sites int
	Size         int64   // of the one file, in bytes
	WAN          float64 // the speed of a site's line over that of a card
	Apart        bool    // sites meet only through home
	Isolated     int     // so many sites do, while the others reach each other
	Faults       bool    // one node in twenty each joins late, dies, lies or stalls
	OriginLeaves bool    // with the tracker, as soon as the members together have everything
	Seed         uint64
}

// Result is what a run has measured. Times are virtual seconds, and copies are bytes over the file's size.
type Result struct {
	Seed       uint64  `json:"seed"`
	Nodes      int     `json:"nodes"`
	Sites      int     `json:"sites"`
	Pieces     int     `json:"pieces"`
	Time       float64 `json:"time"`                    // until the last node has everything
	Bound      float64 `json:"bound"`                   // what the links allow
	Copies     float64 `json:"max_copies_per_wan_link"` // into one site, from home and all other sites together
	HomeCopies float64 `json:"copies_from_home"`        // to all sites together
	OutCopies  float64 `json:"max_copies_from_a_site"`  // likewise
	Duplicates float64 `json:"duplicates"`              // the part of all pieces that came to a node which had them
	Digest     string  `json:"digest"`                  // of who got what when
}

// bound returns max(F/up, F/down, NF/sum of up) over the links that exist. All cards are alike, and so are all
// lines, so the last term counts only where home alone can send to a site.
func (c Config) bound() float64 {
	once := float64(c.Size) / (cardRate * min(c.WAN, 1))
	if c.Apart {
		return once * float64(c.Sites)
	}
	return once * float64(min(c.Isolated+1, c.Sites))
}

// Run brings one file from home to all nodes.
func Run(c Config) (Result, error) {
	switch {
	case c.Sites < 1 || c.Nodes < c.Sites:
		return Result{}, fmt.Errorf("%d nodes at %d sites: there must be a site, and a node for each", c.Nodes, c.Sites)
	case c.Size < 1 || c.Size > wire.MaxPieces*wire.ChunkSize(c.Size):
		return Result{}, fmt.Errorf("a file of %d bytes: a swarm has 1 to %d pieces", c.Size, wire.MaxPieces)
	case !(c.WAN >= 0.001) || math.IsInf(c.WAN, 0):
		return Result{}, errors.New("the speed of the WAN must be at least 0.001 of a card's")
	}
	w := newWorld(c)
	for w.waiting > 0 {
		w.advance()
		if w.now().Seconds() > 120+20*c.bound() {
			return Result{}, fmt.Errorf("seed %d: %d nodes lack pieces after %v", c.Seed, w.waiting, w.now())
		}
	}
	size := float64(c.Size)
	r := Result{Seed: c.Seed, Nodes: c.Nodes, Sites: c.Sites, Pieces: w.pieces, Time: w.now().Seconds(), Bound: c.bound(),
		HomeCopies: w.origin.site.up.carried / size, Duplicates: float64(w.duplicates) / float64(w.pieces*c.Nodes), Digest: fmt.Sprintf("%016x", w.digest)}
	for _, s := range w.sites {
		r.Copies, r.OutCopies = max(r.Copies, s.down.carried/size), max(r.OutCopies, s.up.carried/size)
	}
	return r, nil
}
