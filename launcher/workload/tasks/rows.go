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
	labels []labels
	ids    map[labels]int // index in labels
	lastID int            // the latest result of labelsID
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

var states = [...]State{Waiting, Done, Failed, Skipped, Stopped, Cancelled, Dropped}

func newRows(n int) rows { return rows{refs: make([]rowRef, n), ids: make(map[labels]int)} }

func (rs *rows) state(index int) State { return states[rs.refs[index].state] }

func (rs *rows) set(index int, r Row) {
	if r == (Row{}) || r == (Row{State: Waiting}) {
		rs.refs[index] = rowRef{}
		return
	}

	printed := r.Extracted + r.Result
	length := int64(len(printed))
	spilledAt := int64(-1)
	if length > maxUnspilled && len(rs.blocks) > spillAfter/blockSize {
		spilledAt = rs.spill.add(printed)
	}
	if spilledAt >= 0 {
		printed = ""
	}

	const maxNumbers = (len(numbers{}) + 3) * binary.MaxVarintLen64
	size := maxNumbers + len(printed)
	if len(rs.blocks) == 0 || len(rs.blocks[len(rs.blocks)-1])+size > blockSize {
		rs.blocks = append(rs.blocks, nil)
		if len(rs.blocks) > 1 { // the first block grows as needed, because most sweeps are small
			rs.blocks[len(rs.blocks)-1] = make([]byte, 0, max(size, blockSize))
		}
	}

	b := rs.blocks[len(rs.blocks)-1]
	rs.refs[index] = rowRef{uint32(len(rs.blocks)), uint16(len(b)), uint8(max(0, slices.Index(states[:], r.State)))}
	packed, text := r.pack()
	for _, n := range packed {
		b = binary.AppendVarint(b, n)
	}
	for _, n := range [...]int64{int64(rs.labelsID(text)), length, spilledAt} {
		b = binary.AppendVarint(b, n)
	}
	rs.blocks[len(rs.blocks)-1] = append(b, printed...)
}

func (rs *rows) labelsID(text labels) int {
	if rs.lastID < len(rs.labels) && rs.labels[rs.lastID] == text { // rows come in bundles from one host
		return rs.lastID
	}

	id, ok := rs.ids[text]
	if !ok {
		id = len(rs.labels)
		rs.ids[text] = id
		rs.labels = append(rs.labels, text)
	}
	rs.lastID = id
	return id
}

func (rs *rows) get(index int) Row {
	ref := rs.refs[index]
	if ref.block == 0 {
		return Row{State: Waiting}
	}

	b := rs.blocks[ref.block-1][ref.offset:]
	next := func() int64 {
		n, size := binary.Varint(b)
		b = b[size:]
		return n
	}

	var n numbers
	for i := range n {
		n[i] = next()
	}
	text := rs.labels[next()]
	length := next()
	spilledAt := next()

	var result string
	if spilledAt >= 0 {
		result = rs.spill.get(spilledAt, length)
	} else {
		result = string(b[:length])
	}

	return unpackRow(states[ref.state], n, text, result)
}
