package plugin

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/gat"
)

// version is that of the protocol. It changes when a program that is right would no longer be.
const version = 1

// Limits of what a program may write.
const (
	maxLine  = 4 << 20 // bytes of a line
	maxPiece = 1 << 20 // bytes of content in one answer
	maxShown = 80      // bytes of a wrong line that an error shows
)

// A greeting is the first line that a program writes.
type greeting struct {
	Version int      `json:"version"`
	Can     []string `json:"can"`
}

// The optional abilities in a greeting.
const (
	canRun   = "run"
	canFiles = "files"
	canHosts = "hosts"
)

// A request asks the program for one thing. Fields that a request does not need are left out.
type request struct {
	ID int64  `json:"id"`
	Do string `json:"do,omitempty"`

	Site   string `json:"site,omitempty"` // open
	URL    string `json:"url,omitempty"`
	Answer string `json:"answer,omitempty"` // to a question

	Argv []text `json:"argv,omitempty"` // submit, run
	Env  []text `json:"env,omitempty"`
	Dir  text   `json:"dir,omitempty"`

	Name      string     `json:"name,omitempty"` // submit
	Count     int        `json:"count,omitempty"`
	Stdin     []byte     `json:"stdin,omitempty"`
	Output    text       `json:"output,omitempty"`
	Files     []file     `json:"files,omitempty"`
	Resources *resources `json:"resources,omitempty"`

	Jobs []gat.JobID `json:"jobs,omitempty"` // status, cancel

	Path  text        `json:"path,omitempty"` // get, put
	Paths []text      `json:"paths,omitempty"`
	Mode  fs.FileMode `json:"mode,omitempty"`

	Of     int64  `json:"of,omitempty"` // read, write, wait, close: the request that began it
	Stream string `json:"stream,omitempty"`
	Data   []byte `json:"data,omitempty"`

	With json.RawMessage `json:"with,omitempty"` // of a cloud
}

type file struct {
	Name string      `json:"name"`
	Mode fs.FileMode `json:"mode"`
	Data []byte      `json:"data"`
}

// resources are [gat.Resources], with times in seconds.
type resources struct {
	Shape      string   `json:"shape"`
	Nodes      int      `json:"nodes,omitempty"`
	Cores      int      `json:"cores,omitempty"`
	GPUs       int      `json:"gpus,omitempty"`
	Memory     int64    `json:"memory,omitempty"`
	Walltime   int64    `json:"walltime,omitempty"`
	Warning    int64    `json:"warning,omitempty"`
	Queue      string   `json:"queue,omitempty"`
	Account    string   `json:"account,omitempty"`
	Constraint string   `json:"constraint,omitempty"`
	Exclusive  bool     `json:"exclusive,omitempty"`
	Native     []string `json:"native,omitempty"`
}

// submission is a job as the program is asked for it.
func submission(spec gat.JobSpec) request {
	q := request{
		Do: "submit", Name: spec.Name, Count: max(spec.Count, 1), Stdin: spec.Stdin, Output: text(spec.Stderr),
		Argv: texts(spec.Argv), Env: texts(spec.Env), Dir: text(spec.Dir),
	}
	for _, f := range spec.Files {
		q.Files = append(q.Files, file(f))
	}
	r := spec.Resources
	q.Resources = &resources{
		Shape: r.Shape.String(), Nodes: r.Nodes, Cores: r.Cores, GPUs: r.GPUs, Memory: r.Memory,
		Walltime: int64((r.Walltime + time.Second - 1) / time.Second), Warning: int64(r.Warning / time.Second),
		Queue: r.Queue, Account: r.Account, Constraint: r.Constraint, Exclusive: r.Exclusive, Native: r.Native,
	}
	return q
}

// An answer is what the program says to the request with the same ID.
type answer struct {
	ID     int64       `json:"id"`
	Error  *fault      `json:"error"`
	Ask    string      `json:"ask"` // a question for the user, not yet the answer
	Secret bool        `json:"secret"`
	Jobs   []jobState  `json:"jobs"`
	IDs    []gat.JobID `json:"ids"`
	Data   []byte      `json:"data"`
	Exit   *int        `json:"exit"`

	Result json.RawMessage `json:"result"` // of a cloud
}

type fault struct {
	Class string `json:"class"`
	Text  string `json:"text"`
	Hint  string `json:"hint"`
}

type jobState struct {
	State  string `json:"state"`
	Exit   *int   `json:"exit"`
	Reason string `json:"reason"`
	Start  int64  `json:"start"` // Unix time
}

// readGreeting reads a program's first line.
func readGreeting(line []byte) (greeting, error) {
	var g greeting
	if err := decode(line, &g); err != nil {
		return g, err
	}
	if g.Version != version {
		return g, fmt.Errorf("it speaks version %d of the protocol, and this zorilla version %d", g.Version, version)
	}
	return g, nil
}

// readAnswer reads any other line.
func readAnswer(line []byte) (answer, error) {
	var a answer
	if err := decode(line, &a); err != nil {
		return a, err
	}
	if len(a.Data) > maxPiece {
		return a, fmt.Errorf("it wrote %d bytes of content at once: at most %d are allowed", len(a.Data), maxPiece)
	}
	for _, id := range a.IDs {
		if err := id.Validate(); err != nil {
			return a, err
		}
	}
	for _, j := range a.Jobs {
		if _, ok := parseState(j.State); !ok {
			return a, fmt.Errorf("%q is no state of a job: write unknown, queued, held, running, done, failed or cancelled", shown(j.State))
		}
	}
	return a, nil
}

var errNoJSON = errors.New("standard output is for the protocol: one JSON object a line")

func decode(line []byte, to any) error {
	if err := json.Unmarshal(line, to); err != nil {
		return fmt.Errorf("it wrote %q: %w (%w, in a line of %d bytes)", shown(string(bytes.TrimSpace(line))), errNoJSON, err, len(line))
	}
	return nil
}

// shown is the beginning of a text from the program.
func shown(s string) string {
	if len(s) > maxShown {
		return strings.ToValidUTF8(s[:maxShown], "") + "..."
	}
	return s
}

func parseState(text string) (gat.State, bool) {
	for s := gat.Unknown; s <= gat.Cancelled; s++ {
		if s.String() == text {
			return s, true
		}
	}
	return gat.Unknown, false
}

// parseClass reads the class of an error; one that is not known is permanent.
func parseClass(text string) gat.Class {
	classes := []gat.Class{gat.Permanent, gat.Transient, gat.Denied, gat.NotFound, gat.Invalid}
	return classes[max(0, slices.IndexFunc(classes, func(c gat.Class) bool { return c.String() == text }))]
}

// A text is an argument, a variable or a path: any bytes. One that is no UTF-8 is written as
// half a surrogate pair, \udc80 to \udcff, as Python's surrogateescape has it.
type text string

func texts(list []string) []text {
	all := make([]text, len(list))
	for i, s := range list {
		all[i] = text(s)
	}
	return all
}

// MarshalJSON implements json.Marshaler.
func (t text) MarshalJSON() ([]byte, error) {
	b := []byte{'"'}
	for s := string(t); s != ""; {
		bad := 0
		for bad < len(s) {
			r, n := utf8.DecodeRuneInString(s[bad:])
			if r == utf8.RuneError && n == 1 {
				break
			}
			bad += n
		}
		good, err := json.Marshal(s[:bad])
		if err != nil {
			return nil, err
		}
		b = append(b, good[1:len(good)-1]...)
		if bad < len(s) {
			b = fmt.Appendf(b, `\udc%02x`, s[bad])
			bad++
		}
		s = s[bad:]
	}
	return append(b, '"'), nil
}
