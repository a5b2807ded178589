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

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
)

// version is the protocol's version. It changes whenever a correct plugin would otherwise stop being
// correct.
const version = 1

// Limits on a program's output.
const (
	maxLine  = 4 << 20 // bytes of a line
	maxChunk = 1 << 20 // bytes of content in one answer
	maxShown = 80      // bytes of a wrong line that an error shows
	maxText  = 2000    // bytes of a message for the user; a cloud provider's messages can be long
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

	Site   string `json:"site,omitempty"` // for open
	URL    string `json:"url,omitempty"`
	Answer string `json:"answer,omitempty"` // the user's answer to a question

	Argv []text `json:"argv,omitempty"` // for submit and run
	Env  []text `json:"env,omitempty"`
	Dir  text   `json:"dir,omitempty"`

	Name      string     `json:"name,omitempty"` // for submit
	Count     int        `json:"count,omitempty"`
	Stdin     []byte     `json:"stdin,omitempty"`
	Output    text       `json:"output,omitempty"`
	Files     []file     `json:"files,omitempty"`
	Resources *resources `json:"resources,omitempty"`

	Jobs []gat.JobID `json:"jobs,omitempty"` // for status and cancel

	Path  text        `json:"path,omitempty"` // for get and put
	Paths []text      `json:"paths,omitempty"`
	Mode  fs.FileMode `json:"mode,omitempty"`

	Of     int64  `json:"of,omitempty"` // for read, write, wait and close: ID of the request that opened the stream
	Stream string `json:"stream,omitempty"`
	Data   []byte `json:"data,omitempty"`

	With json.RawMessage `json:"with,omitempty"` // argument of a cloud request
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

// submission returns the submit request for spec.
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

// An answer is the program's response to the request with the same ID.
type answer struct {
	ID     int64       `json:"id"`
	Error  *fault      `json:"error"`
	Ask    string      `json:"ask"` // a question for the user; the final answer follows later
	Secret bool        `json:"secret"`
	Jobs   []jobState  `json:"jobs"`
	IDs    []gat.JobID `json:"ids"`
	Data   []byte      `json:"data"`
	Exit   *int        `json:"exit"`

	Result json.RawMessage `json:"result"` // result of a cloud request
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
		return g, fmt.Errorf("the plugin uses protocol version %d, but this zorilla uses version %d", g.Version, version)
	}
	return g, nil
}

// readAnswer parses and validates any line after the greeting.
func readAnswer(line []byte) (answer, error) {
	var a answer
	if err := decode(line, &a); err != nil {
		return a, err
	}
	if len(a.Data) > maxChunk {
		return a, fmt.Errorf("the plugin sent %d bytes of data in one answer, but the limit is %d", len(a.Data), maxChunk)
	}
	for _, id := range a.IDs {
		if err := id.Validate(); err != nil {
			return a, err
		}
	}
	for _, j := range a.Jobs {
		if _, ok := parseState(j.State); !ok {
			return a, fmt.Errorf("the plugin reported the job state %q, which is not one of unknown, queued, held, running, done, failed, cancelled", truncate(j.State))
		}
	}
	return a, nil
}

var errNoJSON = errors.New("a plugin's standard output must be one JSON object per line")

func decode(line []byte, to any) error {
	if err := json.Unmarshal(line, to); err != nil {
		return fmt.Errorf("the plugin wrote %q: %w (%w, in a line of %d bytes)", truncate(string(bytes.TrimSpace(line))), errNoJSON, err, len(line))
	}
	return nil
}

// printable makes a message from the program safe to display.
func printable(s string) string { return shell.PrintableUpTo(s, maxText) }

// truncate truncates text from the program for use in an error message.
func truncate(s string) string {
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

// parseClass parses the class of an error. An unknown class counts as Permanent.
func parseClass(text string) gat.Class {
	classes := []gat.Class{gat.Permanent, gat.Transient, gat.Denied, gat.NotFound, gat.Invalid}
	return classes[max(0, slices.IndexFunc(classes, func(c gat.Class) bool { return c.String() == text }))]
}

// A text is an argument, a variable or a path, which may contain any bytes. A byte that is not valid UTF-8
// is encoded as a lone surrogate, \udc80 to \udcff, as in Python's surrogateescape.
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
