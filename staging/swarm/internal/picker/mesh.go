package picker

import (
	"cmp"
	"math/rand/v2"
	"slices"
)

const (
	minSeniors = 2   // minimum number of neighbours that a vertex should have among the vertices added before it
	spareEdges = 4   // extra edges per vertex, beyond mesh.degree, that are allowed in order to connect a vertex to enough earlier ones
	draws      = 128 // maximum number of random picks in the search for a vertex's neighbours
)

// A mesh is a random graph of the pilots or sites that exchange files. Every vertex but the first has
// neighbours that were added before it. All vertices have about the same number of edges, because one with
// fewer would get less than its share of bandwidth.
type mesh[T any] struct {
	degree   int
	rand     *rand.Rand
	changed  func(T)      // called for each vertex whose edges have changed
	vertices []*vertex[T] // oldest first
	joins    int
}

type vertex[T any] struct {
	of     T
	joined int
	edges  []*vertex[T]
}

func (m *mesh[T]) add(of T) *vertex[T] {
	m.joins++
	v := &vertex[T]{of: of, joined: m.joins}
	m.vertices = append(m.vertices, v)
	m.connect(v)
	return v
}

func (m *mesh[T]) remove(v *vertex[T]) {
	i := m.index(v)
	m.vertices = slices.Delete(m.vertices, i, i+1)
	for _, e := range v.edges {
		e.forget(v)
	}
	for _, e := range v.edges {
		m.connect(e)
	}
}

// oldest returns the n oldest vertices, or all if there are fewer.
func (m *mesh[T]) oldest(n int) []*vertex[T] { return m.vertices[:min(n, len(m.vertices))] }

func (m *mesh[T]) index(v *vertex[T]) int {
	i, _ := slices.BinarySearchFunc(m.vertices, v, func(a, b *vertex[T]) int { return cmp.Compare(a.joined, b.joined) })
	return i
}

// connect gives a vertex the neighbours that it lacks, chosen among the older vertices. If an older vertex
// already has enough edges, connect splits one of them and links v to both of its ends.
func (m *mesh[T]) connect(v *vertex[T]) {
	m.changed(v.of)
	older := m.vertices[:m.index(v)]
	for try := 0; try < draws && len(older) > 0 && len(v.edges) < m.degree; try++ {
		switch a := older[m.rand.IntN(len(older))]; {
		case slices.Contains(v.edges, a): // they are neighbours already
		case len(a.edges) < m.degree:
			m.link(v, a)
		case len(v.edges)+2 <= m.degree:
			if b := a.edges[m.rand.IntN(len(a.edges))]; !slices.Contains(v.edges, b) && canUnlink(a, b) {
				a.forget(b)
				b.forget(a)
				m.link(v, a)
				m.link(v, b)
			}
		}
	}

	for try := 0; try < draws && v.seniors() < min(minSeniors, len(older)); try++ {
		if a := older[m.rand.IntN(len(older))]; !slices.Contains(v.edges, a) && max(len(a.edges), len(v.edges)) < m.degree+spareEdges {
			m.link(v, a)
		}
	}
}

func (m *mesh[T]) link(v, other *vertex[T]) {
	v.edges = append(v.edges, other)
	other.edges = append(other.edges, v)
	m.changed(other.of)
}

func (v *vertex[T]) forget(other *vertex[T]) {
	v.edges = slices.DeleteFunc(v.edges, func(e *vertex[T]) bool { return e == other })
}

func (v *vertex[T]) seniors() (n int) {
	for _, e := range v.edges {
		if e.joined < v.joined {
			n++
		}
	}
	return n
}

// canUnlink reports whether the edge between a and b may be removed. The vertex that was added later must
// keep enough neighbours that were added before it.
func canUnlink[T any](a, b *vertex[T]) bool {
	if a.joined < b.joined {
		a = b
	}
	return a.seniors() > minSeniors
}
