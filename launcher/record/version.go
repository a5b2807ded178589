package record

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// A formatError reports a ledger that has another format than the present one. Its fields must be the same in the first
// line of every format, so that every release can tell which directories and which program belong to the run.
type formatError struct {
	Format int `json:"v"`
	Header struct {
		Time    time.Time `json:"time"`
		Dir     string    `json:"dir"`
		Out     string    `json:"out"`
		Version string    `json:"version"`
		Build   string    `json:"build"`
	} `json:"header"`
}

func (e *formatError) Error() string {
	return fmt.Sprintf("another version of zorilla wrote this record, in format %d", e.Format)
}

// otherFormat returns the error for a line of a ledger that is not in the present format.
func otherFormat(line []byte) error {
	e := new(formatError)
	if err := json.Unmarshal(line, e); err != nil {
		return err
	}
	if e.Format == 0 {
		return errors.New("the line has no format version")
	}
	return hint.Errorf(e, "use zorilla %s for this run", cmp.Or(e.Header.Version, "of that version"))
}

// HasOtherFormat reports whether another version of Zorilla has recorded the run in a format that this one cannot
// read. Only the run's start time, directories and version are known then, and r.Err has the message for the user.
func (r RunInfo) HasOtherFormat() bool {
	_, ok := errors.AsType[*formatError](r.Err)
	return ok
}
