package vivaldi

import (
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Parameters of the position solver.
const (
	steps        = 8                    // Gauss-Newton steps per observation
	stepFraction = 0.5                  // fraction of each step that is applied, because peers move too
	damping      = 1.0                  // weight of the current position, relative to the total sample weight
	errorFloor   = 0.05                 // added to the claimed errors of peers
	outlier      = 0.05                 // lower bound of the outlier threshold: the relative residual above which a sample is down-weighted
	maxMove      = 250.0                // maximum move of the coordinate per observation when the node's relative error is 1, in milliseconds
	halfLife     = 90 * DefaultInterval // half-life of a sample's weight
	minHeight    = 0.01                 // lower bound of the height of a coordinate, in milliseconds
	minRTT       = 1.0                  // milliseconds added to round trips in weights, to damp noise from near peers
	minError     = 0.02                 // lower bound of the node's own error
	unknowns     = wire.Dimensions + 1  // number of variables that the solver fits: the position and the height
)

// constraint is a sample in the form that the solver uses.
type constraint struct {
	x           [wire.Dimensions]float64 // the peer's position, in milliseconds
	height, rtt float64                  // the peer's height and the measured round-trip time, in milliseconds
	weight      float64                  // weight before outliers are down-weighted
}

// fit moves the node to the position that best fits its samples. It takes damped Gauss-Newton steps on
// the relative residuals. Cauchy weights reduce the influence of dishonest peers and of paths that do not
// fit the space.
func (n *Node) fit(now time.Time) {
	before := n.self
	var buf [MaxSamples]constraint
	constraints := buf[:len(n.samples)]
	for i := range n.samples {
		s := &n.samples[i]
		c, rtt := s.packed.coordinate(), s.rtt()
		p := &constraints[i]
		for k, x := range c.Position {
			p.x[k] = float64(x)
		}
		p.height, p.rtt = float64(c.Height), rtt
		p.weight = math.Exp2(-float64(n.age(now, s.measured))/float64(halfLife)) /
			((rtt + minRTT) * (rtt + minRTT) * (float64(c.Error) + errorFloor))
	}
	for range steps {
		n.step(constraints, math.Max(outlier, 1.5*n.self.residual(constraints)))
	}
	n.limitMove(&before)
	e := n.self.residual(constraints)
	if few := wire.MaxError / float64(1+len(n.samples)); e < few && len(n.samples) < 2*wire.Dimensions {
		e = few
	}
	n.self.error = clamp(e, minError, wire.MaxError)
}

// limitMove limits how far one observation moves the node, and keeps the position within the valid range.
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

// residual is the median of the samples' relative residuals.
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

// step takes one Gauss-Newton step. sigma is the scale of the Cauchy weights.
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

// direction returns the gradient u of the distance to p with respect to the unknowns, and the distance d
// without heights. If p is at the node's own position, the direction is random.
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
