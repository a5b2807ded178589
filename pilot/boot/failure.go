package boot

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// ExitNoAgent is the exit status of "zorilla-pilot attach" if it finds no pilot or hub to connect to. It
// is EX_UNAVAILABLE of sysexits(3), which shells do not use themselves.
const ExitNoAgent = 69

// failure is an error that prevents a pilot or hub from starting, with a reason code that the launcher can
// act on.
type failure struct{ reason wire.Reason }

func (f *failure) Error() string { return f.reason.String() }

// Reason implements [wire.ReasonedError].
func (f *failure) Reason() wire.Reason { return f.reason }

// SetupFailed returns the error for a host on which one of the site's setup lines failed. The argument at
// is the position of the lines in the sites file, or empty.
func SetupFailed(at string, err error) error {
	detail := err.Error()
	if at != "" {
		detail += " (" + at + ")"
	}
	return &failure{wire.Reason{Code: wire.ReasonSetupFailed, Detail: detail}}
}

// MissingProgram returns the error for a host that lacks a program that workers need. The argument module
// names an environment module that provides the program, or is empty.
func MissingProgram(program, module string) error {
	return &failure{wire.Reason{Code: wire.ReasonMissingProgram, Name: program, Detail: module}}
}

// MissingGPU returns the error for a host that has no GPU of the given model. The argument others lists
// the models that the host has.
func MissingGPU(model string, others []string) error {
	return &failure{wire.Reason{Code: wire.ReasonMissingGPU, Name: model, Detail: strings.Join(others, ", ")}}
}

// NotAdmitted returns the error of a pilot or hub that could not join the session within [Record.Lease].
func NotAdmitted(err error) error {
	return &failure{wire.Reason{Code: wire.ReasonNotAdmitted, Detail: err.Error()}}
}

// failureLine is the JSON form of a failure. Its one key distinguishes it from the output of other
// programs that write to the same file.
type failureLine struct {
	Reason wire.Reason `json:"zorilla-pilot"`
}

// maxFailureLine is the length of the longest line that [ParseFailure] accepts. JSON needs at
// most six bytes for one byte of text.
const maxFailureLine = 8 * wire.MaxReason

// WriteFailure writes the last output of a program that ends with err. For a [wire.ReasonedError]
// that is one line of JSON, which [ParseFailure] reads. The launcher only displays any other error,
// so that is written as text.
func WriteFailure(w io.Writer, err error) {
	if _, ok := errors.AsType[wire.ReasonedError](err); !ok {
		fmt.Fprintln(w, "zorilla-pilot:", err)
		return
	}
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	enc.Encode(failureLine{wire.ReasonOf(err)}) //nolint:errcheck // there is nowhere else to report it
}

// ParseFailure returns the reason in a line that [WriteFailure] wrote. The line may begin with the
// unfinished output of another program. ParseFailure returns false for any other line, and for a
// reason that is out of its limits.
func ParseFailure(line string) (wire.Reason, bool) {
	start := strings.Index(line, `{"zorilla-pilot":`)
	if start < 0 || len(line)-start > maxFailureLine {
		return wire.Reason{}, false
	}
	var f failureLine
	err := json.Unmarshal([]byte(line[start:]), &f)
	if err != nil || f.Reason.IsZero() || f.Reason.Validate() != nil {
		return wire.Reason{}, false
	}
	return f.Reason, true
}
