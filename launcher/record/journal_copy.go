package record

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// statusName is the file in the record of a run that has its [savedStatus]. It is a cache: a reader that cannot use it
// reads all events, with the same result.
const statusName = "status.json"

// savedStatus is the status of a run that has ended.
type savedStatus struct {
	V      int    `json:"v"` // see [tallyVersion]
	Status Status `json:"status"`
}

// An eventsCopy keeps the events of a run in the record of its output directory, without the secrets of URLs.
type eventsCopy struct {
	out    *Out
	run    string
	source string   // path of the journal's own file
	file   *os.File // nil after a write has failed
}

// CopyTo writes the events so far to the record of a run, and then each further one. Out must stay open until the run
// has ended or [Journal.StopCopy] is called. After an error, the journal tries again when the run ends.
func (j *Journal) CopyTo(out *Out, run string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.copy = &eventsCopy{out: out, run: run, source: j.file.path}
	out.Root.Remove(RecordPath(run, statusName)) // a launcher that takes the run over changes its status
	if err := j.copy.rewrite(); err != nil {
		return fmt.Errorf("copy the events: %w", err)
	}
	return nil
}

// StopCopy ends the effect of [Journal.CopyTo].
func (j *Journal) StopCopy() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.copy.close()
	j.copy = nil
}

// rewrite replaces the copy by the events of the source.
func (c *eventsCopy) rewrite() (err error) {
	if err := c.out.Umask.MkdirAll(c.out.Root, RecordPath(c.run, ""), 0o777); err != nil {
		return err
	}
	name := RecordPath(c.run, eventsName)
	c.out.Root.Remove(name)
	if c.file, err = c.out.Umask.OpenFile(c.out.Root, name, disk.CreateFlags, 0o666); err != nil {
		return err
	}

	w := bufio.NewWriter(c.file)
	_, err = readFile(c.source, maxEvent, func(line []byte) error {
		_, _ = w.Write(PublicJSON(line)) // Flush returns the error
		return w.WriteByte('\n')
	})
	if err = errors.Join(err, w.Flush()); err != nil {
		c.close()
	}
	return err
}

// add appends the line of an event. The copy may be nil.
func (c *eventsCopy) add(line []byte) {
	if c == nil || c.file == nil {
		return
	}
	if _, err := c.file.Write(PublicJSON(line)); err != nil {
		c.close()
	}
}

// end completes the copy after the last event of the run. It ignores errors, because a run whose output directory
// cannot be written has failed for that reason. The copy may be nil.
func (c *eventsCopy) end(status Status) {
	if c == nil || (c.file == nil && c.rewrite() != nil) {
		return
	}
	c.close()
	if data, err := json.Marshal(savedStatus{tallyVersion, status}); err == nil {
		_ = c.out.WriteFile(RecordPath(c.run, statusName), append(PublicJSON(data), '\n'))
	}
}

func (c *eventsCopy) close() {
	if c != nil && c.file != nil {
		c.file.Close()
		c.file = nil
	}
}
