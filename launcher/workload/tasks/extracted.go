package tasks

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// An Extraction is the JSON object that the user's program has printed for the results of one attempt of a task.
type Extraction struct {
	Task int `json:"task"` // the task's number

	// Run and Seconds are those of the task's row when the program started. They identify the attempt.
	Run     string  `json:"run"`
	Seconds float64 `json:"seconds"`

	Object string `json:"object"` // a result of [ObjectIn], or empty to remove the task's earlier object
}

// Describes reports whether r is still the row whose results the program has read.
func (e Extraction) Describes(r Row) bool {
	return r.State == Done && r.Run == e.Run && r.Seconds == e.Seconds
}

// extractedPrefix begins the column of an extracted key that the task's last line has too.
const extractedPrefix = "extracted."

// Fields returns the keys and values of the task's last line, followed by those of its extracted object.
func (r Row) Fields() []Field {
	fields := Fields(r.Result)
	for _, added := range Fields(r.Extracted) {
		for slices.ContainsFunc(fields, func(f Field) bool { return f.Key == added.Key }) {
			added.Key = extractedPrefix + added.Key
		}
		fields = append(fields, added)
	}
	return fields
}

// ObjectIn returns the JSON object in a program's output, as one line. The object is the whole output, or else its last
// line.
func ObjectIn(output []byte) (string, error) {
	var joined []byte
	for line := range bytes.Lines(output) {
		joined = append(append(joined, bytes.TrimSpace(line)...), ' ')
	}
	joined = bytes.TrimSpace(joined)
	if len(joined) == 0 {
		return "", errors.New("it printed nothing")
	}

	isObject := Fields(string(joined)) != nil
	if isObject {
		output = joined
	}
	line := LastLine(output)
	switch {
	case Fields(line) != nil:
		return line, nil
	case isObject, IsCutObject(line):
		return "", hint.Errorf(fmt.Errorf("its JSON is invalid or longer than %d bytes", MaxObject), "print only the values for the table")
	}
	return "", hint.Errorf(errors.New("it printed no JSON object"), `make it print an object, such as {"energy": 0.31}`)
}
