package vivaldi

import (
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Parameters of the solver that computes this node's network coordinate from measured round-trip times.
const (
	steps        = 8                    // number of Gauss-Newton steps that refine the coordinate after each round-trip measurement
	stepFraction = 0.5                  // fraction of each Gauss-Newton step that is applied, because the peers' coordinates move at the same time
	damping      = 1.0                  // how strongly the solver resists moving the coordinate, relative to the total weight of the measurements
	errorFloor   = 0.05                 // added to the error that a peer claims for its coordinate, so that no peer's measurement gets unlimited weight
	outlier      = 0.05                 // a measurement is down-weighted as an outlier if it differs from the estimated round-trip time by more than a threshold; this is that relative threshold's minimum
	maxMove      = 250.0                // how far one measurement may move the node's coordinate when its relative error is 1, in milliseconds
	halfLife     = 90 * DefaultInterval // age at which a round-trip measurement counts half as much in computing the coordinate
	minHeight    = 0.01                 // lower bound of a coordinate's height (the node's access latency), in milliseconds
	minRTT       = 1.0                  // milliseconds added to each round-trip time when computing its weight, so that noise from very near peers does not dominate
	minError     = 0.02                 // lower bound of the estimated relative error of this node's coordinate
	unknowns     = wire.Dimensions + 1  // number of variables that the solver fits: the coordinate's dimensions and its height (access latency)
)

// A constraint is one peer's coordinate and measured round-trip time, in the form that the solver for this
// node's coordinate uses.
type constraint struct {
	x           [wire.Dimensions]float64 // the peer's position, in milliseconds
	height, rtt float64                  // the height (access latency) in the peer's coordinate, and the measured round-trip time, in milliseconds
	weight      float64                  // weight of this measurement in the fit, before outliers are down-weighted
}

// fit moves the node's network coordinate to the position that best predicts its measured round-trip
// times. It takes damped Gauss-Newton steps on the relative prediction errors. Cauchy weights reduce the
// influence of outliers, such as dishonest peers and paths with detours.
func (n *Node) fit(now time.Time) {
	before := n.self
	var buf [MaxSamples]constraint
	constraints := buf[:len(n.samples)]

	for i := range n.samples {
		s := &n.samples[i]
		c := s.packed.coordinate()
		rtt := s.rtt()
		p := &constraints[i]
		for k, x := range c.Position {
			p.x[k] = float64(x)
		}
		p.height = float64(c.Height)
		p.rtt = rtt
		p.weight = math.Exp2(-float64(n.age(now, s.measured))/float64(halfLife)) /
			((rtt + minRTT) * (rtt + minRTT) * (float64(c.Error) + errorFloor))
		if n.coarse {
			p.weight = 1
		}
	}

	for range steps {
		sigma := math.Inf(1)
		if !n.coarse {
			sigma = math.Max(outlier, 1.5*n.self.residual(constraints))
		}
		n.step(constraints, sigma)
	}
	n.limitMove(&before)

	e := n.self.residual(constraints)
	if few := wire.MaxError / float64(1+len(n.samples)); e < few && len(n.samples) < 2*wire.Dimensions {
		e = few
	}
	n.self.error = clamp(e, minError, wire.MaxError)
}

// limitMove limits how far one round-trip measurement moves the node's coordinate, and keeps the
// coordinate within the valid range.
func (n *Node) limitMove(before *position) {
	moved := 0.0
	for k := range n.self.x {
		moved += (n.self.x[k] - before.x[k]) * (n.self.x[k] - before.x[k])
	}
	moved = math.Sqrt(moved) + math.Abs(n.self.height-before.height)

	if limit := maxMove * before.error; moved > limit {
		f := limit / moved
		for k := range n.self.x {
			n.self.x[k] = before.x[k] + f*(n.self.x[k]-before.x[k])
		}
		n.self.height = before.height + f*(n.self.height-before.height)
	}

	// Pull the position slightly towards the origin (gravity), so that the coordinates of all nodes do not
	// drift away together.
	square := 0.0
	for _, x := range n.self.x {
		square += x * x
	}
	gravity := 1 - 0.01*math.Min(1, square/(wire.MaxPosition*wire.MaxPosition))
	for k, x := range n.self.x {
		n.self.x[k] = clamp(x*gravity, -wire.MaxPosition, wire.MaxPosition)
	}
}

// residual returns the median relative difference between the round-trip times that pos predicts and the
// measured ones.
func (pos *position) residual(constraints []constraint) float64 {
	var buf [MaxSamples]float64
	all := buf[:len(constraints)]
	for i := range constraints {
		p := &constraints[i]
		sum := 0.0
		for k := range p.x {
			sum += (pos.x[k] - p.x[k]) * (pos.x[k] - p.x[k])
		}
		all[i] = math.Abs(math.Sqrt(sum)+pos.height+p.height-p.rtt) / p.rtt
	}
	if len(all) == 0 {
		return wire.MaxError
	}
	slices.Sort(all)
	return math.Min(all[len(all)/2], wire.MaxError)
}

// step moves the node's coordinate by one Gauss-Newton step towards the best fit of the measured
// round-trip times. Measurements whose relative error exceeds sigma get a much lower (Cauchy) weight.
func (n *Node) step(constraints []constraint, sigma float64) {
	var a [unknowns][unknowns]float64
	var b [unknowns]float64
	total := 0.0
	for i := range constraints {
		p := &constraints[i]
		u, d := n.direction(p)
		off := p.rtt - (d + n.self.height + p.height)
		e := off / p.rtt / sigma
		w := p.weight / (1 + e*e)
		total += w
		for k := range unknowns {
			for l := k; l < unknowns; l++ {
				a[k][l] += w * u[k] * u[l]
			}
			b[k] += w * u[k] * off
		}
	}
	if !(total > 0) {
		return
	}

	for k := range unknowns {
		for l := range k {
			a[k][l] = a[l][k]
		}
		a[k][k] += damping * total / unknowns
	}

	move := solve(&a, &b)
	for k := range n.self.x {
		n.self.x[k] += stepFraction * move[k]
	}
	n.self.height = clamp(n.self.height+stepFraction*move[wire.Dimensions], minHeight, wire.MaxHeight)
}

// direction returns the gradient u of the estimated round-trip time to the peer p with respect to this
// node's position and height (access latency), and the distance d between the two positions. If p is at
// the node's own position, the direction is random.
func (n *Node) direction(p *constraint) (u [unknowns]float64, d float64) {
	u[wire.Dimensions] = 1
	sum := 0.0
	for k := range n.self.x {
		u[k] = n.self.x[k] - p.x[k]
		sum += u[k] * u[k]
	}
	d = math.Sqrt(sum)

	length := d
	for length < 1e-6 {
		sum = 0
		for k := range n.self.x {
			u[k] = n.rand.NormFloat64()
			sum += u[k] * u[k]
		}
		length = math.Sqrt(sum)
	}

	for k := range n.self.x {
		u[k] /= length
	}
	return u, d
}

// solve solves a x = b by elimination; a is symmetric and positive definite,
// because of the damping.
func solve(a *[unknowns][unknowns]float64, b *[unknowns]float64) (x [unknowns]float64) {
	for k := range unknowns {
		for l := k + 1; l < unknowns; l++ {
			f := a[l][k] / a[k][k]
			for m := k; m < unknowns; m++ {
				a[l][m] -= f * a[k][m]
			}
			b[l] -= f * b[k]
		}
	}
	for k := unknowns - 1; k >= 0; k-- {
		v := b[k]
		for l := k + 1; l < unknowns; l++ {
			v -= a[k][l] * x[l]
		}
		x[k] = v / a[k][k]
	}
	return x
}
