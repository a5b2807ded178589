package record

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// lineFile is an append-only file of JSON lines, such as a run's ledger, events or operations. The holder
// of the run's lock writes whole lines in single writes, and other processes may read the file at the same
// time. A lineFile is not safe for concurrent use.
type lineFile struct {
	path string
	file *os.File // nil if opened read-only
	size int64
	err  error // the first write error; nothing is written after it
}

var (
	errReadOnly = errors.New("the file is open only for reading")
	errClosed   = errors.New("the file is closed")
)

// readStats summarizes the result of reading a file's lines.
type readStats struct {
	completeBytes int64 // total bytes of complete lines
	damaged       int   // number of skipped lines
	first         error // the error of the first skipped line
}

// openLines opens a file for appending and passes its existing lines to take; see [readLines]. It creates
// the file with mode 0600 if it does not exist.
func openLines(path string, maxLine int, take func(line []byte) error) (*lineFile, readStats, error) {
	return openLinesFrom(path, 0, maxLine, take)
}

// openLinesFrom is like [openLines], but skips the lines before offset.
func openLinesFrom(path string, offset int64, maxLine int, take func(line []byte) error) (*lineFile, readStats, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return nil, readStats{}, err
	}
	r, err := readLinesFrom(f, offset, maxLine, take)
	if err == nil {
		// Cut off an incomplete last line, which is from a write that never returned. Windows
		// cannot truncate through a file that is open for appending.
		err = os.Truncate(path, r.completeBytes)
	}
	if err != nil {
		f.Close()
		return nil, r, err
	}
	return &lineFile{path: path, file: f, size: r.completeBytes}, r, nil
}

// write appends whole lines. If sync is set, they are on disk when it returns.
func (f *lineFile) write(lines []byte, sync bool) error {
	if f.err != nil {
		return f.err
	}
	n, err := f.file.Write(lines)
	f.size += int64(n)
	if err == nil && sync {
		err = disk.SyncFile(f.file)
	}
	f.err = err
	return err
}

// replace atomically replaces the content of the file with lines.
func (f *lineFile) replace(lines []byte) error {
	if f.err != nil {
		return f.err
	}
	fresh := f.path + ".new"
	if f.err = os.WriteFile(fresh, lines, 0o600); f.err != nil {
		return f.err
	}
	f.file.Close() // Windows cannot rename over an open file
	if f.err = os.Rename(fresh, f.path); f.err == nil {
		f.file, f.err = os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND, 0)
	}
	f.size = int64(len(lines))
	return f.err
}

// close closes the file. Its error includes the first write error.
func (f *lineFile) close() error {
	if f.file == nil || errors.Is(f.err, errClosed) {
		return nil
	}
	err := errors.Join(f.err, f.file.Close())
	f.err = errClosed
	return err
}

// readFile passes the lines of a file to take; see [readLines].
func readFile(path string, maxLine int, take func(line []byte) error) (readStats, error) {
	f, err := os.Open(path)
	if err != nil {
		return readStats{}, err
	}
	defer f.Close()
	return readLines(f, maxLine, take)
}

// readLinesFrom is like [readLines], but starts at offset, which must be the start of a line. The skipped
// bytes count as complete.
func readLinesFrom(f *os.File, offset int64, maxLine int, take func(line []byte) error) (readStats, error) {
	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		return readStats{}, err
	}
	got, err := readLines(f, maxLine, take)
	got.completeBytes += offset
	return got, err
}

// readLines passes each complete line to take, without its newline. It counts lines that are too long, or
// that take rejects, as damaged. It ignores a last line without a newline, whose writer is still writing
// or has died. The line is valid only during the call of take.
func readLines(r io.Reader, maxLine int, take func(line []byte) error) (readStats, error) {
	var got readStats
	br := bufio.NewReaderSize(r, 64<<10)
	for n := 1; ; n++ {
		line, err := readLine(br, maxLine)
		size := int64(len(line))
		lineErr := err
		if errors.Is(err, errLongLine) {
			// Skip the rest of the line.
			err = nil
			for (err == nil && line[len(line)-1] != '\n') || errors.Is(err, bufio.ErrBufferFull) {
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

		if text := bytes.TrimSpace(line); lineErr == nil && len(text) > 0 {
			lineErr = take(text)
		}
		if lineErr != nil {
			got.damaged++
			if got.first == nil {
				got.first = fmt.Errorf("line %d: %w", n, lineErr)
			}
		}
		got.completeBytes += size
	}
}

var errLongLine = errors.New("the line is too long")

// readLine returns the next complete line, including its newline. If the line is longer than maxLine, it
// returns the part that it has read and errLongLine. The line is valid until the next read from br.
func readLine(br *bufio.Reader, maxLine int) ([]byte, error) {
	var line []byte
	for {
		part, err := br.ReadSlice('\n')
		if line == nil && err == nil {
			line = part // the whole line is in the buffer, so it need not be copied
		} else {
			line = append(line, part...)
		}
		switch {
		case len(line) > maxLine+1:
			return line, errLongLine
		case errors.Is(err, bufio.ErrBufferFull): // read the rest of the line
		case err != nil:
			return nil, err
		default:
			return line, nil
		}
	}
}
