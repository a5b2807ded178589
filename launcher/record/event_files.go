package record

import (
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// FilesSent tells how the inputs and packages of a job have moved so far.
type FilesSent struct {
	Size  int64       `json:"size"` // of one copy
	Links []LinkBytes `json:"links"`

	// While pilots fetch:
	Waiting int   `json:"waiting,omitempty"` // pilots that lack something
	Missing int64 `json:"missing,omitempty"` // bytes that the last of them lacks
	Rate    int64 `json:"rate,omitempty"`    // bytes per second that it gets
}

// EventType implements [EventData].
func (FilesSent) EventType() string { return "files" }

// String says how far a transfer is.
func (f FilesSent) String() string {
	text := fmt.Sprintf("files for %d %s: %s to go", f.Waiting, format.Plural(f.Waiting, "pilot"), bytesize.Format(f.Missing))
	if f.Rate > 0 {
		text += fmt.Sprintf(" at %s/s, %s left", bytesize.Format(f.Rate), format.FormatDuration(time.Duration(f.Missing/f.Rate+1)*time.Second))
	}
	return text
}

// LinkBytes is what a site has got of a job's files from home, from another site, or from its own pilots.
type LinkBytes struct {
	From   string  `json:"from"` // empty for home
	To     string  `json:"to"`
	Bytes  int64   `json:"bytes"`  // as they travelled, compressed where that paid
	Copies float64 `json:"copies"` // of the files, before compression
}
