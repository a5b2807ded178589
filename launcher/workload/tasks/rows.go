package tasks

import (
	"encoding/binary"
	"math"
	"slices"
)

// rows stores the rows of a table in about 15 bytes each, plus the result unless that is in the spill file. A
// slice of [Row] would take six times as much, and the garbage collector would scan all of it. The memory of a
// row that is replaced is not reused. Times are rounded to microseconds.
type rows struct {
	refs   []rowRef // by task index
	blocks [][]byte // the encoded rows, in the order in which they were set
	places []place
	ids    map[place]int // index in places
	spill  spill
}

// A rowRef holds the state of a row, and the position of its other fields.
type rowRef struct {
	block  uint32 // 1 + index in blocks; 0 for an empty row
	offset uint16
	state  uint8 // index in states
}

// blockSize is the size in bytes after which a block gets no further row.
const blockSize = math.MaxUint16

var states = [...]State{Waiting, Done, Failed}

type place struct{ site, host string }

func newRows(n int) rows { return rows{refs: make([]rowRef, n), ids: make(map[place]int)} }

func (s *rows) state(index int) State { return states[s.refs[index].state] }

func (s *rows) set(index int, r Row) {
	if r == (Row{}) || r == (Row{State: Waiting}) {
		s.refs[index] = rowRef{}
		return
	}

	length, spilledAt := int64(len(r.Result)), int64(-1)
	if length > maxUnspilled && len(s.blocks) > spillAfter/blockSize {
		spilledAt = s.spill.add(r.Result)
	}
	if spilledAt >= 0 {
		r.Result = ""
	}

	const maxNumbers = 7 * binary.MaxVarintLen64
	size := maxNumbers + len(r.Result)
	if len(s.blocks) == 0 || len(s.blocks[len(s.blocks)-1])+size > blockSize {
		s.blocks = append(s.blocks, nil)
		if len(s.blocks) > 1 { // the first block grows as needed, because most sweeps are small
			s.blocks[len(s.blocks)-1] = make([]byte, 0, max(size, blockSize))
		}
	}

	b := s.blocks[len(s.blocks)-1]
	s.refs[index] = rowRef{uint32(len(s.blocks)), uint16(len(b)), uint8(max(0, slices.Index(states[:], r.State)))}
	at := s.placeID(place{r.Site, r.Host})
	for _, n := range [...]int64{int64(r.Exit), toMicros(r.Seconds), toMicros(r.CPU), r.Memory, int64(at), length, spilledAt} {
		b = binary.AppendVarint(b, n)
	}
	s.blocks[len(s.blocks)-1] = append(b, r.Result...)
}

// toMicros converts seconds to microseconds. It returns 0 for a time that is negative or absurdly long.
func toMicros(seconds float64) int64 {
	const maxSeconds = 1e9 // up to here, a float64 has room for six decimals
	if seconds > 0 && seconds <= maxSeconds {
		return int64(math.Round(seconds * 1e6))
	}
	return 0
}

func (s *rows) placeID(p place) int {
	id, ok := s.ids[p]
	if !ok {
		id = len(s.places)
		s.ids[p] = id
		s.places = append(s.places, p)
	}
	return id
}

func (s *rows) get(index int) Row {
	ref := s.refs[index]
	if ref.block == 0 {
		return Row{State: Waiting}
	}

	b := s.blocks[ref.block-1][ref.offset:]
	next := func() int64 {
		n, size := binary.Varint(b)
		b = b[size:]
		return n
	}

	exit, seconds, cpu, memory := next(), next(), next(), next()
	at, length, spilledAt := s.places[next()], next(), next()
	var result string
	if spilledAt >= 0 {
		result = s.spill.get(spilledAt, length)
	} else {
		result = string(b[:length])
	}

	return Row{
		State:   states[ref.state],
		Exit:    int(exit),
		Seconds: float64(seconds) / 1e6,
		Site:    at.site,
		Host:    at.host,
		Result:  result,
		CPU:     float64(cpu) / 1e6,
		Memory:  memory,
	}
}
