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

// ExtractedName returns the name of the column for an extracted key. Taken has the keys of the last lines of all tasks,
// and the names of the earlier extracted keys. One name holds for all tasks, so no column mixes the two sources.
func ExtractedName(key string, taken []string) string {
	for slices.Contains(taken, key) {
		key = "extracted." + key
	}
	return key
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
