package record

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
)

// lineFile is a file of JSON lines that only grows: the ledger of a run, its events and its
// operations are such files. The holder of the run's lock writes them, each time whole
// lines in one write; others may read them meanwhile. It needs a lock of its user's.
type lineFile struct {
	path string
	file *os.File // nil when it was opened for reading
	size int64
	err  error // the first write that failed: nothing is written after it
}

var (
	errReadOnly = errors.New("it was opened for reading")
	errClosed   = errors.New("it is closed")
)

// reading is what is known of a file after its lines were read.
type reading struct {
	whole   int64 // bytes of whole lines
	damaged int   // lines that were passed over
	first   error // what is wrong with the first of them
}

// openLines opens a file for more lines and gives those that are there to take, see
// [readLines]; it is made, with mode 0600, if it does not exist.
func openLines(path string, longest int, take func(line []byte) error) (*lineFile, reading, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return nil, reading{}, err
	}
	r, err := readLines(f, longest, take)
	if err == nil {
		err = f.Truncate(r.whole) // a line that was cut off belongs to a write that never returned
	}
	if err != nil {
		f.Close()
		return nil, r, err
	}
	return &lineFile{path: path, file: f, size: r.whole}, r, nil
}

// write appends whole lines. With sync set they are on the disk when it returns.
func (f *lineFile) write(lines []byte, sync bool) error {
	if f.err != nil {
		return f.err
	}
	n, err := f.file.Write(lines)
	f.size += int64(n)
	if err == nil && sync {
		err = f.file.Sync()
	}
	f.err = err
	return err
}

// replace puts other lines in place of all that the file has.
func (f *lineFile) replace(lines []byte) error {
	if f.err != nil {
		return f.err
	}
	fresh := f.path + ".new"
	if f.err = os.WriteFile(fresh, lines, 0o600); f.err != nil {
		return f.err
	}
	f.file.Close() // first: Windows renames over no open file
	if f.err = os.Rename(fresh, f.path); f.err == nil {
		f.file, f.err = os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND, 0)
	}
	f.size = int64(len(lines))
	return f.err
}

// close ends the writing. It returns the error of the first write that failed, too.
func (f *lineFile) close() error {
	if f.file == nil || errors.Is(f.err, errClosed) {
		return nil
	}
	err := errors.Join(f.err, f.file.Close())
	f.err = errClosed
	return err
}

// readFile gives the lines of a file to take, see [readLines].
func readFile(path string, longest int, take func(line []byte) error) (reading, error) {
	f, err := os.Open(path)
	if err != nil {
		return reading{}, err
	}
	defer f.Close()
	return readLines(f, longest, take)
}

// readLines gives whole lines to take, without their ends, and notes which are too long or
// refused. A last line without an end belongs to somebody who is writing it, or who died then.
func readLines(r io.Reader, longest int, take func(line []byte) error) (reading, error) {
	var got reading
	br := bufio.NewReaderSize(r, 64<<10)
	for n := 1; ; n++ {
		line, err := readLine(br, longest)
		size := int64(len(line))
		wrong := err
		if errors.Is(err, errLongLine) {
			// Skip the rest of the line.
			err = nil
			for err == nil && line[len(line)-1] != '\n' || errors.Is(err, bufio.ErrBufferFull) {
				line, err = br.ReadSlice('\n')
				size += int64(len(line))
			}
		}
		if err == io.EOF {
			return got, nil
		}
		if err != nil {
			return got, err
		}
		if text := bytes.TrimSpace(line); wrong == nil && len(text) > 0 {
			wrong = take(text)
		}
		if wrong != nil {
			got.damaged++
			if got.first == nil {
				got.first = fmt.Errorf("line %d: %w", n, wrong)
			}
		}
		got.whole += size
	}
}

var errLongLine = errors.New("the line is too long")

// readLine returns the next whole line with its end. What it read of a line that is longer
// comes with errLongLine.
func readLine(br *bufio.Reader, longest int) ([]byte, error) {
	var line []byte
	for {
		part, err := br.ReadSlice('\n')
		line = append(line, part...)
		switch {
		case len(line) > longest+1:
			return line, errLongLine
		case errors.Is(err, bufio.ErrBufferFull):
		case err != nil:
			return nil, err
		default:
			return line, nil
		}
	}
}
