package tasks

import (
	"encoding/binary"
	"math"
	"slices"
)

// rows stores the rows of a table in about 35 bytes each, plus the length of the result. A slice of [Row]
// would take three times as much, and the garbage collector would scan all of it. The memory of a row that
// is replaced is not reused.
type rows struct {
	refs   []rowRef // by task index
	blocks [][]byte // the encoded rows, in the order in which they were set
	places []place
	ids    map[place]int // index in places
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
	const maxNumbers = 4*binary.MaxVarintLen64 + 2*8
	size := maxNumbers + len(r.Result)
	if len(s.blocks) == 0 || len(s.blocks[len(s.blocks)-1])+size > blockSize {
		s.blocks = append(s.blocks, nil)
		if len(s.blocks) > 1 { // the first block grows as needed, because most sweeps are small
			s.blocks[len(s.blocks)-1] = make([]byte, 0, max(size, blockSize))
		}
	}
	b := s.blocks[len(s.blocks)-1]
	s.refs[index] = rowRef{uint32(len(s.blocks)), uint16(len(b)), uint8(max(0, slices.Index(states[:], r.State)))}
	for _, n := range [...]int64{int64(r.Exit), r.Memory, int64(s.placeID(place{r.Site, r.Host})), int64(len(r.Result))} {
		b = binary.AppendVarint(b, n)
	}
	b = binary.LittleEndian.AppendUint64(b, math.Float64bits(r.Seconds))
	b = binary.LittleEndian.AppendUint64(b, math.Float64bits(r.CPU))
	s.blocks[len(s.blocks)-1] = append(b, r.Result...)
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
	exit, memory, at, length := next(), next(), s.places[next()], next()
	return Row{
		State:   states[ref.state],
		Exit:    int(exit),
		Seconds: math.Float64frombits(binary.LittleEndian.Uint64(b)),
		Site:    at.site,
		Host:    at.host,
		Result:  string(b[16 : 16+length]),
		CPU:     math.Float64frombits(binary.LittleEndian.Uint64(b[8:])),
		Memory:  memory,
	}
}
