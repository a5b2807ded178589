package sweep

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Outputs (stdout or stderr) of at most MaxPacked bytes travel in one file, PackName at the top of their
// bundle's file set. Longer outputs are files in the task's directory. The launcher writes each packed
// output to a file of its own, unless the sweep has --pack-logs: then it appends them to a
// file of the same name and format in the output directory.
//
// The file is a sequence of records. Each record has the task's index, its attempt and the lengths of both
// outputs (all uint32, little-endian), followed by the outputs. The concatenation of two such files is
// therefore a valid file. If a task appears twice, the later record counts.
const (
	PackName  = "outputs"
	MaxPacked = 64 << 10
)

// MaxPackSize is the largest size in bytes of a bundle's packed outputs.
const MaxPackSize = BundleBytes + outputHead + 2*MaxPacked

// Output holds the stdout and stderr of one attempt of a task.
type Output struct {
	Index, Attempt uint32
	Stdout, Stderr []byte
}

// ErrOutputs is wrapped by the errors for a malformed file of packed outputs.
var ErrOutputs = errors.New("malformed file of task outputs")

// Append appends the encoding of o to b and returns the extended slice.
func (o *Output) Append(b []byte) []byte {
	for _, n := range []uint32{o.Index, o.Attempt, uint32(len(o.Stdout)), uint32(len(o.Stderr))} {
		b = binary.LittleEndian.AppendUint32(b, n)
	}
	return append(append(b, o.Stdout...), o.Stderr...)
}

// Outputs iterates over the packed outputs in r. Each Output is valid only until the next iteration. The
// iteration ends after an error.
func Outputs(r io.Reader) iter.Seq2[*Output, error] {
	return func(yield func(*Output, error) bool) {
		in := bufio.NewReader(r)
		var head [outputHead]byte
		buf := []byte{}

		for {
			if _, err := io.ReadFull(in, head[:]); err == io.EOF {
				return
			} else if err != nil {
				yield(nil, fmt.Errorf("%w: %w", ErrOutputs, err))
				return
			}

			o, out, all, err := parseOutput(head)
			if err != nil {
				yield(nil, err)
				return
			}

			buf = slices.Grow(buf[:0], int(all))
			if _, err := io.ReadFull(in, buf[:all]); err != nil {
				yield(nil, fmt.Errorf("%w: %w", ErrOutputs, err))
				return
			}
			o.Stdout = buf[:out:out]
			o.Stderr = buf[out:all:all]
			if !yield(o, nil) {
				return
			}
		}
	}
}

// outputHead is the size in bytes of a record's header.
const outputHead = 16

// parseOutput decodes the header of a record. out is the length of stdout, and all is the length of stdout
// and stderr together.
func parseOutput(head [outputHead]byte) (o *Output, out, all uint32, err error) {
	at := func(i int) uint32 { return binary.LittleEndian.Uint32(head[4*i:]) }
	o = &Output{Index: at(0), Attempt: at(1)}
	out = at(2)
	all = at(2) + at(3)
	tooLarge := at(2) > MaxPacked || at(3) > MaxPacked
	if o.Index >= wire.MaxTasks || o.Attempt == 0 || tooLarge {
		err = fmt.Errorf("%w: invalid record with %d bytes of stdout and %d of stderr for task index %d", ErrOutputs, at(2), at(3), o.Index)
	}
	return o, out, all, err
}

// OutputAt reads the record that starts at byte offset at.
func OutputAt(r io.ReaderAt, at int64) (*Output, error) {
	var head [outputHead]byte
	if err := readFull(r, head[:], at); err != nil {
		return nil, err
	}
	o, out, all, err := parseOutput(head)
	if err != nil {
		return nil, err
	}
	buf := make([]byte, all)
	o.Stdout = buf[:out:out]
	o.Stderr = buf[out:]
	return o, readFull(r, buf, at+outputHead)
}

// Size returns the number of bytes that [Output.Append] adds.
func (o *Output) Size() int64 { return int64(outputHead + len(o.Stdout) + len(o.Stderr)) }
