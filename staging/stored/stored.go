// Package stored has the versions of the formats in which Zorilla stores data that a later release must read.
//
// A JSON file or line has its version in the field "v". A file in another encoding ends with the line that
// [Mark] adds. Data without a version is older than the first version, and package migrate in launcher/record
// converts or refuses it.
//
// A reader refuses data of a newer version with [Check]. It must not treat that data as missing, because its
// caller would then replace it, or act without it. Only a cache may be ignored.
package stored

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// The present version of each format. Increase one if an earlier release would misread the new data. CONTRIBUTING.md
// lists the other steps.
const (
	// In an output directory.
	Request     = 1 // the request in request.json, and spec.json in the state directory
	Seal        = 1 // the rest of request.json, and its key in the state directory
	Events      = 1 // events.jsonl, also in the state directory
	Report      = 1 // report.json
	Provenance  = 1 // run.json
	Receipt     = 1 // receipt.json
	Tasks       = 2 // tasks.jsonl, the packed outputs and the checkpoints
	ResultFiles = 1 // result-files.jsonl
	History     = 1 // in-place.json

	// In the state directory.
	Ledger     = 1 // ledger.jsonl, and the files of a run that have no version of their own
	Operations = 1 // the log of a run's operations at its sites
	Overlay    = 1 // overlay.json
	Keys       = 1 // a session's keys and saved jobs, and the other files with which a launcher takes over
	Inputs     = 1 // the snapshot of a job's inputs, and its index
	InPlace    = 1 // what a run with --out . has yet to put in place
	Placed     = 1 // the list of the results in a project, which has the marks of sandboxed results

	// At a site.
	Results = 1 // results and checkpoints that wait for a launcher
)

// ErrNewer matches the error for data that a later release has written.
var ErrNewer = errors.New("a newer version of zorilla has written it")

// Check returns an error that matches [ErrNewer] if version is above present. The caller adds the name of the file.
func Check(version, present int) error {
	if version <= present {
		return nil
	}
	return hint.Errorf(fmt.Errorf("%w, in format %d", ErrNewer, version), "upgrade zorilla")
}

// markPrefix begins the last line of a file that is not JSON. The version is at the end, so that a release which
// knows no versions still reads the file.
const markPrefix = "\nzorilla format "

// MaxMark is the maximum length of that line.
const MaxMark = len(markPrefix) + 10

// Mark appends a version to the content of a file.
func Mark(data []byte, version int) []byte { return fmt.Appendf(data, "%s%d\n", markPrefix, version) }

// Unmark is the inverse of [Mark]. The version of data without a mark is 0.
func Unmark(marked []byte) (data []byte, version int) {
	tail := max(0, len(marked)-MaxMark)
	i := bytes.LastIndex(marked[tail:], []byte(markPrefix))
	if i < 0 {
		return marked, 0
	}

	number, isLine := bytes.CutSuffix(marked[tail+i+len(markPrefix):], []byte("\n"))
	version, err := strconv.Atoi(string(number))
	if !isLine || err != nil {
		return marked, 0
	}
	return marked[:tail+i], version
}
