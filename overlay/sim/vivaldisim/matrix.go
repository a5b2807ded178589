package vivaldisim

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// MaxNodes is the maximum number of nodes in a [Matrix] of round-trip times.
const MaxNodes = 4096

// A Matrix holds the round-trip times between all pairs of nodes. It is symmetric. 0 means that a pair has
// no measurement.
type Matrix [][]time.Duration

// Read parses a square matrix of numbers in the given unit, with one line of text for each node. The two
// directions of a pair are averaged. A pair has no measurement if the value in either direction is not a
// valid positive time.
func Read(r io.Reader, unit time.Duration) (Matrix, error) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 1<<20)
	var rows [][]float64

	for lines.Scan() {
		fields := strings.Fields(lines.Text())
		if len(fields) == 0 {
			continue
		}
		if len(rows) == MaxNodes {
			return nil, fmt.Errorf("read matrix: more than %d rows", MaxNodes)
		}
		row := make([]float64, len(fields))
		for i, f := range fields {
			var err error
			if row[i], err = strconv.ParseFloat(f, 64); err != nil {
				return nil, fmt.Errorf("read matrix: row %d: %q is not a number", len(rows)+1, f)
			}
		}
		rows = append(rows, row)
	}

	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("read matrix: row %d: %w", len(rows)+1, err)
	}
	if len(rows) < 2 {
		return nil, errors.New("read matrix: fewer than two rows")
	}

	m := empty(len(rows))
	for i := range rows {
		if len(rows[i]) != len(rows) {
			return nil, fmt.Errorf("read matrix: row %d has %d columns, but the matrix has %d rows and must be square", i+1, len(rows[i]), len(rows))
		}
		for j := range i {
			a := rows[i][j]
			b := rows[j][i]
			mean := (a + b) / 2 * float64(unit)
			measured := a > 0 && b > 0
			if measured && mean >= 1 && mean < math.MaxInt64 {
				m[i][j] = time.Duration(mean)
				m[j][i] = m[i][j]
			}
		}
	}
	return m, nil
}

func empty(nodes int) Matrix {
	m := make(Matrix, nodes)
	cells := make([]time.Duration, nodes*nodes)
	for i := range m {
		m[i] = cells[i*nodes : (i+1)*nodes : (i+1)*nodes]
	}
	return m
}

// Synthetic generates a matrix of round-trip times that resembles measured ones. It has two nodes per site
// on average, distant regions, nodes behind slow access links, and paths with detours.
func Synthetic(nodes int, seed uint64) Matrix {
	r := rand.New(rand.NewPCG(seed, 0x6d6174726978))

	type point struct{ x, y, z, access float64 }
	regions := make([]point, 6)
	for i := range regions {
		regions[i] = point{x: r.NormFloat64() * 70, y: r.NormFloat64() * 40, z: r.NormFloat64() * 20}
	}

	sites := make([]point, (nodes+1)/2)
	for i := range sites {
		g := regions[r.IntN(len(regions))]
		sites[i] = point{g.x + r.NormFloat64()*12, g.y + r.NormFloat64()*12, g.z + r.NormFloat64()*6, 0.1 + r.ExpFloat64()*3}
	}
	at := make([]int, nodes)
	for i := range at {
		at[i] = i % len(sites)
	}

	m := empty(nodes)
	detour := make(map[[2]int]float64) // for each pair of sites, the factor by which their path is longer than a straight line
	for i := range m {
		for j := range i {
			a := sites[at[i]]
			b := sites[at[j]]
			ms := 0.1 + 0.2*r.Float64()
			if at[i] != at[j] {
				pair := [2]int{min(at[i], at[j]), max(at[i], at[j])}
				if detour[pair] == 0 {
					detour[pair] = 1 + 0.1*math.Abs(r.NormFloat64())
					if r.IntN(12) == 0 {
						detour[pair] += r.Float64()
					}
				}
				ms += a.access + b.access + detour[pair]*math.Sqrt((a.x-b.x)*(a.x-b.x)+(a.y-b.y)*(a.y-b.y)+(a.z-b.z)*(a.z-b.z))
			}
			m[i][j] = time.Duration(math.Min(ms, wire.MaxRTT) * float64(time.Millisecond))
			m[j][i] = m[i][j]
		}
	}
	return m
}
