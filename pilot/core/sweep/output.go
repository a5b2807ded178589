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

// Outputs (stdout or stderr) of at most MaxPacked bytes travel in one file, PackName at the top of
// their bundle's file set. Longer outputs are files in the task's directory. The launcher writes
// each packed output to a file of its own, unless the sweep has more than PackOver tasks: then it
// appends them to a file of the same name and format in the output directory.
//
// The file is a list: of each task its index, its attempt, and the lengths of both outputs
// (uint32, little-endian), then the outputs. So two such files, one behind the other, are one; of
// a task that is in it twice the later one counts.
const (
	PackOver  = 10_000
	PackName  = "outputs"
	MaxPacked = 64 << 10
)

// MaxPackSize is the largest size in bytes of a bundle's packed outputs.
const MaxPackSize = BundleBytes + outputHead + 2*MaxPacked

// Output is what a task printed.
type Output struct {
	Index, Attempt uint32
	Stdout, Stderr []byte
}

// ErrOutputs matches the errors about a file that has no outputs of tasks.
var ErrOutputs = errors.New("no outputs of tasks")

// Append writes the output behind others.
func (o *Output) Append(b []byte) []byte {
	for _, n := range []uint32{o.Index, o.Attempt, uint32(len(o.Stdout)), uint32(len(o.Stderr))} {
		b = binary.LittleEndian.AppendUint32(b, n)
	}
	return append(append(b, o.Stdout...), o.Stderr...)
}

// Outputs reads the outputs in a file. What it yields is good until the next one; an error is the
// last.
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
			o.Stdout, o.Stderr = buf[:out:out], buf[out:all:all]
			if !yield(o, nil) {
				return
			}
		}
	}
}

// outputHead is how many bytes are before the texts of an output.
const outputHead = 16

// parseOutput reads what comes before the texts: how long the first is, and both together.
func parseOutput(head [outputHead]byte) (o *Output, out, all uint32, err error) {
	at := func(i int) uint32 { return binary.LittleEndian.Uint32(head[4*i:]) }
	o, out, all = &Output{Index: at(0), Attempt: at(1)}, at(2), at(2)+at(3)
	if o.Index >= wire.MaxTasks || o.Attempt == 0 || at(2) > MaxPacked || at(3) > MaxPacked {
		err = fmt.Errorf("%w: %d and %d bytes of task %d", ErrOutputs, at(2), at(3), o.Index)
	}
	return o, out, all, err
}

// OutputAt reads the one output that begins at a place of a file.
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
	o.Stdout, o.Stderr = buf[:out:out], buf[out:]
	return o, readFull(r, buf, at+outputHead)
}

// Size is how many bytes [Output.Append] adds.
func (o *Output) Size() int64 { return int64(outputHead + len(o.Stdout) + len(o.Stderr)) }
