package vivaldisim_test

import (
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/overlay/sim/vivaldisim"
	"github.com/zorilla-grid/zorilla/overlay/vivaldi"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A target is the accuracy that a trial must reach by a round.
type target struct {
	round       int
	error, near float64
}

// skipIfShort skips a long trial in short mode. Trials are slow under the race detector, and gain nothing
// from it because they use one goroutine.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("simulates many rounds")
	}
}

func run(t *testing.T, tr *vivaldisim.Trial, targets ...target) {
	t.Helper()
	round := tr.Score().Round
	for _, b := range targets {
		for ; round < b.round; round++ {
			tr.Round()
		}
		s := tr.Score()
		t.Logf("%+v", s)
		if s.Median > b.error || s.Near < b.near {
			t.Errorf("round %d: median error %.4f, near %.3f; want at most %.3f, at least %.2f", s.Round, s.Median, s.Near, b.error, b.near)
		}
		if s.Probes > 1 {
			t.Errorf("round %d: %.3f probes per node and round, want at most 1", s.Round, s.Probes)
		}
	}
}

// TestQuality checks the accuracy of coordinates on synthetic matrices.
func TestQuality(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for seed := range long.Amount[uint64](1, 2) {
		run(t, vivaldisim.New(vivaldisim.Synthetic(120, seed), vivaldisim.Options{Seed: seed}),
			target{30, 0.10, 0.80}, target{60, 0.065, 0.97})
	}
}

// TestQualityOnMeasuredMatrix is like TestQuality, but uses measured round-trip times. ZORILLA_RTT is the
// path of a matrix in milliseconds. An optional second path, after a colon, is a later measurement of the
// same nodes.
func TestQualityOnMeasuredMatrix(t *testing.T) {
	t.Parallel()
	if os.Getenv("ZORILLA_RTT") == "" {
		t.Skip("set ZORILLA_RTT to the path of a matrix of measured round-trip times")
	}
	before, after, changes := strings.Cut(os.Getenv("ZORILLA_RTT"), ":")
	tr := vivaldisim.New(read(t, before), vivaldisim.Options{Seed: 1})
	run(t, tr, target{30, 0.09, 0.60}, target{100, 0.075, 0.95}, target{300, 0.065, 0.99})
	if changes {
		tr.Change(read(t, after))
		run(t, tr, target{301, 0.09, 0.90}, target{400, 0.075, 0.95}, target{500, 0.065, 0.97})
	}
}

func read(t *testing.T, path string) vivaldisim.Matrix {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	m, err := vivaldisim.Read(f, time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// Coordinates adapt when the paths among a third of the nodes become 50 % longer.
func TestAdaptsToChangedPaths(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	m := vivaldisim.Synthetic(80, 3)
	tr := vivaldisim.New(m, vivaldisim.Options{Seed: 3})
	run(t, tr, target{60, 0.065, 0.95})
	changed := vivaldisim.Synthetic(80, 3)
	for i := range changed {
		for j := range changed {
			if i%3 == 0 && j%3 == 0 {
				changed[i][j] = changed[i][j] * 3 / 2
			}
		}
	}
	tr.Change(changed)
	run(t, tr, target{180, 0.07, 0.95})
}

// Dishonest nodes reduce the accuracy only slightly.
func TestDishonestNodes(t *testing.T) {
	t.Parallel()
	nan := float32(math.NaN())
	for name, lie := range map[string]wire.Coordinate{
		"not a number":               {Position: wire.Position{nan, nan, nan, nan}, Height: nan, Error: nan},
		"distant with minimal error": {Position: wire.Position{wire.MaxPosition, -wire.MaxPosition, wire.MaxPosition, 0}, Height: wire.MaxHeight, Error: wire.MinError},
		"everywhere":                 {Height: 0, Error: wire.MinError},
		"forged error":               {Position: wire.Position{300}, Error: 1e-9},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, vivaldisim.New(vivaldisim.Synthetic(100, 4), vivaldisim.Options{Seed: 4,
				Lie: func(node int, _ vivaldi.Peer) (wire.Coordinate, bool) { return lie, node%20 == 7 }}),
				target{60, 0.075, 0.95})
		})
	}
}

// A node that joins late soon becomes as accurate as the others.
func TestJoin(t *testing.T) {
	t.Parallel()
	m := vivaldisim.Synthetic(90, 5)
	late := []int{3, 30, 45, 60, 75, 89}
	tr := vivaldisim.New(m, vivaldisim.Options{Seed: 5, Absent: late})
	run(t, tr, target{60, 0.065, 0.95})
	for _, i := range late {
		hub := (i + 1) % 90
		for j, rtt := range m[i] { // find the nearest present node
			if tr.Node(j) != nil && rtt > 0 && rtt < m[i][hub] {
				hub = j
			}
		}
		tr.Join(i, tr.Node(hub).Coordinate())
		if e := tr.Node(i).Coordinate().Error; e != wire.MaxError {
			t.Errorf("node %d starts with error %g", i, e)
		}
	}
	run(t, tr, target{61, 0.07, 0.85}, target{80, 0.065, 0.95})
	var off []float64
	for _, i := range late {
		for j, rtt := range m[i] {
			if rtt > 0 {
				off = append(off, math.Abs(float64(vivaldi.Distance(tr.Node(i).Coordinate(), tr.Node(j).Coordinate())-rtt))/float64(rtt))
			}
		}
	}
	good := 0
	for _, e := range off {
		if e < 0.12 {
			good++
		}
	}
	if good < len(off)*6/10 {
		t.Errorf("20 rounds after joining, %d of %d distances of late nodes are within 12 %%, want at least 60 %%", good, len(off))
	}
}

// Two sites have round-trip times of 0.1 ms inside and 100 ms between them. Nodes with the same site label
// count as near.
func TestSites(t *testing.T) {
	t.Parallel()
	const nodes = 40
	m := make(vivaldisim.Matrix, nodes)
	sites := make([]string, nodes)
	for i := range m {
		m[i] = make([]time.Duration, nodes)
		sites[i] = []string{"das5", "cloud"}[i%2]
		for j := range m {
			switch {
			case i == j:
			case i%2 == j%2:
				m[i][j] = 100 * time.Microsecond
			default:
				m[i][j] = 100 * time.Millisecond
			}
		}
	}
	tr := vivaldisim.New(m, vivaldisim.Options{Seed: 6, Sites: sites})
	for range 60 {
		tr.Round()
	}
	for i := range nodes {
		for j := range i {
			a := tr.Peer(i)
			b := tr.Peer(j)
			if a.Site != "" && a.Site == b.Site {
				continue // nodes of one site do not measure each other
			}
			got := vivaldi.Distance(a.Coordinate, b.Coordinate)
			if off := math.Abs(float64(got-m[i][j])) / float64(m[i][j]); off > 0.05 {
				t.Fatalf("from %d to %d: %v, want %v", i, j, got, m[i][j])
			}
		}
	}
}

func TestRepeatable(t *testing.T) {
	t.Parallel()
	score := func() vivaldisim.Score {
		tr := vivaldisim.New(vivaldisim.Synthetic(60, 7), vivaldisim.Options{Seed: 7})
		for range 40 {
			tr.Round()
		}
		return tr.Score()
	}
	a := score()
	b := score()
	if a != b {
		t.Errorf("the same seed gives\n%+v and\n%+v", a, b)
	}
}

func TestRead(t *testing.T) {
	t.Parallel()
	m, err := vivaldisim.Read(strings.NewReader("0 2 0\n4 0 -1\n5 7 NaN\n"), time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	if m[0][1] != 3*time.Millisecond || m[1][0] != m[0][1] || m[0][2] != 0 || m[1][2] != 0 || m[2][2] != 0 {
		t.Errorf("%v", m)
	}
	for name, text := range map[string]string{
		"empty": "", "one row": "0\n", "not square": "0 1\n1\n", "too few rows": "0 1 2\n1 0 2\n", "words": "0 a\n1 0\n",
	} {
		if _, err := vivaldisim.Read(strings.NewReader(text), time.Millisecond); err == nil {
			t.Errorf("%s: Read(%q) succeeded, want an error", name, text)
		}
	}
}
