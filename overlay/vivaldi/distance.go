package vivaldi

import (
	"math"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// SiteDistance is the assumed round-trip time between two nodes of one site.
const SiteDistance = 100 * time.Microsecond

// Peer describes another node: its identity, site and coordinate.
type Peer struct {
	ID         wire.NodeID
	Site       string // empty if the node has no site
	Coordinate wire.Coordinate
	// At, if not nil, gives the peer's site (overriding the Site field) and its hubs. The [Node] stores
	// the pointer without copying the value, and passes it on when it reports the peer's coordinate to
	// other nodes.
	At *wire.Locality
}

func (p *Peer) site() string {
	if p.At != nil {
		return p.At.Site
	}
	return p.Site
}

func peerAt(id wire.NodeID, at *wire.Locality, c wire.Coordinate) Peer {
	p := Peer{ID: id, Coordinate: c, At: at}
	p.Site = p.site()
	return p
}

// Distance estimates the round-trip time between two nodes from their coordinates alone. The result is
// never negative. It is meaningless if a coordinate is invalid.
func Distance(a, b wire.Coordinate) time.Duration {
	return time.Duration(distance(&a, &b) * float64(time.Millisecond))
}

// distance is Distance in milliseconds.
func distance(a, b *wire.Coordinate) float64 {
	sum := 0.0
	for k := range a.Position {
		d := float64(a.Position[k]) - float64(b.Position[k])
		sum += d * d
	}
	return math.Sqrt(sum) + float64(a.Height) + float64(b.Height)
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
