package record

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// The events file of a large sweep has hundreds of megabytes. Its [Journal] therefore saves the tally of
// the events so far in a second file, and readers decode only the later events. That file is a cache: a
// reader that cannot use it reads all events, with the same result.
//
// The file has two lines of JSON, a [tallyHead] and a [Tally].

const (
	tallySuffix = ".tally" // appended to the path of the events file
	// tallyVersion identifies the format. Increase it when [Tally] or the effect of [Tally.Add] changes.
	tallyVersion = 7
	// tallyInterval is the minimum number of bytes by which the events file grows between two saves.
	tallyInterval = 1 << 20
	// maxTally is the size in bytes above which a tally is not saved again, because that would stall the
	// journal. It takes about 30,000 workers or 70,000 tasks with checkpoints to reach it.
	maxTally = 8 << 20
	// tallyOverlap is the number of bytes of the events file that [tallyHead.EventsSum] covers.
	tallyOverlap = 4 << 10
)

// tallyHead ties a saved tally to a position in the events file.
type tallyHead struct {
	Version   int
	Offset    int64  // the tally covers the events before this offset
	EventsSum uint32 // CRC-32 of the last bytes before Offset; detects a file that was truncated or replaced
	TallySum  uint32 // CRC-32 of the second line
}

// readTally returns the tally of the events file at path, and the size of the file's complete lines. A
// missing file has no events.
func readTally(path string) (Tally, int64, error) {
	t, offset := loadTally(path)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Tally{}, 0, nil
	}
	if err != nil {
		return Tally{}, 0, fmt.Errorf("read events: %w", err)
	}
	defer f.Close()
	got, err := readLinesFrom(f, offset, maxEvent, takeEvent(t.Add))
	if err != nil {
		err = fmt.Errorf("read events: %w", err)
	}
	return t, got.completeBytes, err
}

// renewTally saves the tally of a large events file that has no usable one, such as that of an earlier release. The run
// must have no launcher. Errors are ignored, because they only make readers slower.
func renewTally(path string, t Tally, size int64) {
	if size < 2*tallyInterval {
		return
	}
	if _, offset := loadTally(path); offset == 0 {
		_, _ = saveTally(path, t, size)
	}
}

// loadTally returns the saved tally of the events file at path, and the offset of the first event that it
// does not cover. If there is no usable tally, it returns an empty one and offset 0.
func loadTally(path string) (Tally, int64) {
	data, err := os.ReadFile(path + tallySuffix)
	if err != nil {
		return Tally{}, 0
	}
	first, body, _ := bytes.Cut(data, []byte("\n"))
	var head tallyHead
	err = json.Unmarshal(first, &head)
	if err != nil || head.Version != tallyVersion || head.TallySum != crc32.ChecksumIEEE(body) {
		return Tally{}, 0
	}
	sum, err := eventsSum(path, head.Offset)
	if err != nil || sum != head.EventsSum {
		return Tally{}, 0
	}
	var saved Tally
	if err := json.Unmarshal(body, &saved); err != nil {
		return Tally{}, 0
	}
	return saved, head.Offset
}

// saveTally atomically saves t as the tally of the first offset bytes of the events file at path. It
// returns the size of the saved tally. It does not sync, because readers detect a damaged file.
func saveTally(path string, t Tally, offset int64) (size int, err error) {
	body, err := json.Marshal(t)
	if err != nil {
		return 0, err
	}
	body = append(body, '\n')
	head := tallyHead{Version: tallyVersion, Offset: offset, TallySum: crc32.ChecksumIEEE(body)}
	if head.EventsSum, err = eventsSum(path, offset); err != nil {
		return 0, err
	}
	first, err := json.Marshal(head)
	if err != nil {
		return 0, err
	}
	return len(body), disk.Replace(path+tallySuffix, fmt.Appendf(nil, "%s\n%s", first, body))
}

// eventsSum returns the checksum of the last bytes before offset in the file at path. It returns an error
// if the file ends before offset.
func eventsSum(path string, offset int64) (uint32, error) {
	if offset <= 0 {
		return 0, io.ErrUnexpectedEOF
	}
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	last := make([]byte, min(offset, tallyOverlap))
	_, err = f.ReadAt(last, offset-int64(len(last)))
	return crc32.ChecksumIEEE(last), err
}
