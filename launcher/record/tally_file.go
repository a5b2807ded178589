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
	"time"
)

// The events file of a large sweep has hundreds of megabytes. Its [Journal] therefore saves the tally of
// the events so far in a second file, and readers decode only the later events. That file is a cache: a
// reader that cannot use it reads all events, with the same result.
//
// The file has two lines of JSON, a [tallyHead] and a [savedTally].

const (
	tallySuffix = ".tally" // appended to the path of the events file
	// tallyVersion identifies the format. Increase it when [savedTally] or the effect of [Tally.Add] changes.
	tallyVersion = 1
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

// savedTally holds every field of a [Tally] that events in the file can set.
type savedTally struct {
	Run         RunStarted
	Name        string
	Started     time.Time
	Ended       time.Time
	End         *RunEnded
	Files       *FilesSent
	Order       []string
	Sites       map[string]*SiteStatus
	Workers     map[int]*WorkerReport
	Tasks       *savedTasks
	Verified    Verification
	Checkpoints checkpoints
	Packages    []PackagesReport
	Image       *ImageFound
}

// savedTasks holds every field of a [tasksTally].
type savedTasks struct {
	Sweep       SweepStarted
	Done        int
	Failed      int
	Undelivered int
	Ended       int
	First       time.Time
	Last        time.Time
	Busy        float64
}

func (t *Tally) saved() savedTally {
	s := savedTally{
		Run:         t.run,
		Name:        t.name,
		Started:     t.started,
		Ended:       t.ended,
		End:         t.end,
		Files:       t.files,
		Order:       t.order,
		Sites:       t.sites,
		Workers:     t.workers,
		Verified:    t.verified,
		Checkpoints: t.checkpoints,
		Packages:    t.packages,
		Image:       t.image,
	}
	if tasks := t.tasks; tasks != nil {
		s.Tasks = &savedTasks{
			Sweep:       tasks.SweepStarted,
			Done:        tasks.done,
			Failed:      tasks.failed,
			Undelivered: tasks.undelivered,
			Ended:       tasks.ended,
			First:       tasks.first,
			Last:        tasks.last,
			Busy:        tasks.busy,
		}
	}
	return s
}

func (s savedTally) tally() Tally {
	t := Tally{
		run:         s.Run,
		name:        s.Name,
		started:     s.Started,
		ended:       s.Ended,
		end:         s.End,
		files:       s.Files,
		order:       s.Order,
		sites:       s.Sites,
		workers:     s.Workers,
		verified:    s.Verified,
		checkpoints: s.Checkpoints,
		packages:    s.Packages,
		image:       s.Image,
	}
	if tasks := s.Tasks; tasks != nil {
		t.tasks = &tasksTally{
			SweepStarted: tasks.Sweep,
			done:         tasks.Done,
			failed:       tasks.Failed,
			undelivered:  tasks.Undelivered,
			ended:        tasks.Ended,
			first:        tasks.First,
			last:         tasks.Last,
			busy:         tasks.Busy,
		}
	}
	return t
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
	var saved savedTally
	if err := json.Unmarshal(body, &saved); err != nil {
		return Tally{}, 0
	}
	return saved.tally(), head.Offset
}

// saveTally atomically saves t as the tally of the first offset bytes of the events file at path. It
// returns the size of the saved tally. It does not sync, because readers detect a damaged file.
func saveTally(path string, t Tally, offset int64) (size int, err error) {
	body, err := json.Marshal(t.saved())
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
	fresh := path + tallySuffix + ".new"
	if err := os.WriteFile(fresh, fmt.Appendf(nil, "%s\n%s", first, body), 0o600); err != nil {
		return 0, err
	}
	return len(body), os.Rename(fresh, path+tallySuffix)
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
