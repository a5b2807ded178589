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

// Parameters of the model.
const (
	cardRate  = 125e6 // bytes per second
	stepTime  = time.Millisecond
	nearSteps = 1
	farSteps  = 10
)

// Config describes one simulation.
type Config struct {
	Nodes, Sites int
	Size         int64   // size of the single file, in bytes
	WAN          float64 // speed of a site's link, relative to that of a network card
	AllIsolated  bool    // no site can reach another; all reach the launcher
	Isolated     int     // number of sites that reach only the launcher; the others reach each other
	Faults       bool    // four faults each affect 1 in 20 nodes: joining late, dying, sending corrupt data and stalling
	OriginLeaves bool    // the launcher leaves once the other nodes together have every part of the file
	Seed         uint64
}

// Result holds the measurements of a run. Times are in virtual seconds. Copies are bytes divided by the
// file's size.
type Result struct {
	Seed         uint64  `json:"seed"`
	Nodes        int     `json:"nodes"`
	Sites        int     `json:"sites"`
	Pieces       int     `json:"pieces"`
	Time         float64 `json:"time"`                    // time until the last node has the whole file
	Bound        float64 `json:"bound"`                   // lower bound on Time, given the capacity of the links
	Copies       float64 `json:"max_copies_per_wan_link"` // largest amount of data that entered one site, as a multiple of the file's size
	OriginCopies float64 `json:"copies_from_launcher"`    // data that the launcher sent to all sites together, as a multiple of the file's size
	OutCopies    float64 `json:"max_copies_from_a_site"`  // largest amount of data that one site sent to the other sites, as a multiple of the file's size
	Duplicates   float64 `json:"duplicates"`              // number of times a node received a piece of the file that it already had, as a fraction of the transfers needed
	Digest       string  `json:"digest"`                  // hash of which node got which piece of the file when, for comparing runs
}

// bound returns the lower bound on the distribution time in seconds: max(F/up, F/down, NF/sum of up) over
// the links that exist. All network cards are equal, and so are all site links. The last term therefore
// matters only where the launcher alone can send to a site.
func (c Config) bound() float64 {
	once := float64(c.Size) / (cardRate * min(c.WAN, 1))
	if c.AllIsolated {
		return once * float64(c.Sites)
	}
	return once * float64(min(c.Isolated+1, c.Sites))
}

// Run simulates the distribution of one file from the launcher to all nodes.
func Run(c Config) (Result, error) {
	switch {
	case c.Sites < 1 || c.Nodes < c.Sites:
		return Result{}, fmt.Errorf("cannot simulate %d nodes at %d sites: at least one site and one node per site are needed", c.Nodes, c.Sites)
	case c.Size < 1 || c.Size > wire.MaxPieces*wire.ChunkSize(c.Size):
		return Result{}, fmt.Errorf("cannot simulate a file of %d bytes: a swarm needs 1 to %d pieces", c.Size, wire.MaxPieces)
	case !(c.WAN >= 0.001) || math.IsInf(c.WAN, 0):
		return Result{}, errors.New("the WAN speed must be at least 0.001 times the speed of a network card")
	}

	w := newWorld(c)
	for w.waiting > 0 {
		w.advance()
		if w.now().Elapsed().Seconds() > 120+20*c.bound() {
			return Result{}, fmt.Errorf("seed %d: %d nodes still lack pieces after %v", c.Seed, w.waiting, w.now())
		}
	}

	size := float64(c.Size)
	r := Result{Seed: c.Seed, Nodes: c.Nodes, Sites: c.Sites, Pieces: w.pieces, Time: w.now().Elapsed().Seconds(), Bound: c.bound(),
		OriginCopies: w.origin.site.up.carried / size, Duplicates: float64(w.duplicates) / float64(w.pieces*c.Nodes), Digest: fmt.Sprintf("%016x", w.digest)}
	for _, s := range w.sites {
		r.Copies = max(r.Copies, s.down.carried/size)
		r.OutCopies = max(r.OutCopies, s.up.carried/size)
	}
	return r, nil
}
