package jobscript

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Script is what the lines for one scheduler ask for. What is zero was not asked for.
type Script struct {
	// What the worker is told. Stdout, Stderr and Dir are as the script has them: they may
	// lead anywhere. Path, SubmitHost, Array, Defaults and Withheld are the caller's to set.
	wire.Script

	Prefix     string // of the lines, such as "#SBATCH"
	Directives []Directive

	Memory   int64 // bytes, of all processes together
	Disk     int64 // bytes
	GPUs     int
	GPUModel string // such as "a100"
	Walltime time.Duration
	Tasks    string // the numbers of an array, as --array takes them

	Requeue   bool // it may be started again
	NoRequeue bool // it must not
	Mail      bool // it wants mail

	Shell      string   // that runs it, whatever its first line says
	Stdin      string   // a file to read
	Export     []string // variables to set: K=V, or K for the value that it has here
	OnlyExport bool     // no other variable goes along

	Names []gat.Name // that only some clusters know
}

// A Directive is one option of a script, and what becomes of it.
type Directive struct {
	Line    int    `json:"line"`
	Text    string `json:"text"`
	Effect  Effect `json:"effect"`
	Meaning string `json:"meaning"` // what is done, or why not

	// Warning is what the user is told at each run; mostly empty.
	Warning string `json:"warning,omitempty"`

	// Problem is set if Meaning suggests a flag of zorilla run. It is Meaning without that suggestion.
	Problem string `json:"-"`

	key  string // what it sets: a later directive with the same key replaces it
	flag string // of zorilla run, that replaces it
}

// Effect is what becomes of a directive.
type Effect string

// The effects.
const (
	Obeyed      Effect = "obeyed"
	ClustersOwn Effect = "cluster's own" // used where the scheduler knows the name
	NoMeaning   Effect = "no meaning here"
	Ignored     Effect = "ignored" // its scheduler would ignore it too, or a flag replaces it
	Refused     Effect = "refused"
)

// Flags of zorilla run that replace directives.
const (
	FlagCores    = "cores"
	FlagMemory   = "memory"
	FlagDisk     = "disk"
	FlagGPUs     = "gpus"
	FlagWalltime = "walltime"
	FlagArray    = "array"
	FlagRetries  = "retries"
	FlagStdin    = "stdin"
)

// Flags says what the command line sets: that wins over the script.
type Flags struct {
	Set   []string // names of the flags that are given
	Cores int      // values of those on which other values depend
	GPUs  int
}

// Prefer chooses among the lines for several schedulers that one script has: those for the first of
// the sites' schedulers that has any, else the first kind. The directives of the others are added to
// it as ignored. Their names stay, for sites of their own kind.
func Prefer(kinds []*Script, schedulers []string) *Script {
	chosen := kinds[0]
	for _, name := range slices.Backward(schedulers) {
		if i := slices.IndexFunc(kinds, func(s *Script) bool { return s.Scheduler == name }); i >= 0 {
			chosen = kinds[i]
		}
	}
	for _, other := range kinds {
		if other == chosen {
			continue
		}
		why := fmt.Sprintf("the %s lines count, not the %s lines", chosen.Prefix, other.Prefix)
		hasSite := slices.Contains(schedulers, other.Scheduler)
		if hasSite {
			chosen.Names = append(chosen.Names, other.Names...)
		}
		for _, d := range other.Directives {
			if !hasSite || d.Effect != ClustersOwn {
				d = Directive{Line: d.Line, Text: d.Text, Effect: Ignored, Meaning: why, Warning: why}
			}
			chosen.Directives = append(chosen.Directives, d)
		}
	}
	slices.SortStableFunc(chosen.Directives, func(a, b Directive) int { return a.Line - b.Line })
	return chosen
}

// Err tells why the script cannot run, line by line; nil when it can.
func (s *Script) Err(file string) error {
	var errs []error
	for _, d := range s.Directives {
		if d.Effect == Refused {
			errs = append(errs, fmt.Errorf("%s:%d: %s: %s", file, d.Line, d.Text, d.Meaning))
		}
	}
	return errors.Join(errs...)
}

// Warnings returns what is not as the author of the script may think. Lines with the same
// warning share one.
func (s *Script) Warnings(file string) []string {
	var texts []string
	lines := make(map[string][]string)
	for _, d := range s.Directives {
		if d.Warning == "" {
			continue
		}
		if lines[d.Warning] == nil {
			texts = append(texts, d.Warning)
		}
		lines[d.Warning] = slices.Compact(append(lines[d.Warning], strconv.Itoa(d.Line)))
	}
	for i, text := range texts {
		texts[i] = fmt.Sprintf("%s, %s %s: %s", file, format.Plural(len(lines[text]), "line"), format.Shortened(strings.Join(lines[text], ", "), 80), text)
	}
	return texts
}

// Setting returns the directive that is obeyed in place of a flag; nil when there is none.
func (s *Script) Setting(flag string) *Directive {
	for i, d := range s.Directives {
		if d.flag == flag && d.Effect == Obeyed {
			return &s.Directives[i]
		}
	}
	return nil
}

// String says what the script asks for, such as "2 cores, 4 GB and 12 h".
func (s *Script) String() string {
	var list []string
	switch {
	case s.Exclusive:
		list = append(list, "a whole host")
	case s.Processes > 1:
		list = append(list, fmt.Sprintf("%s for %d processes", counted(s.Cores, "core"), s.Processes))
	default:
		list = append(list, counted(s.Cores, "core"))
	}
	if s.GPUs > 0 {
		list = append(list, counted(s.GPUs, strings.TrimSpace(s.GPUModel+" GPU")))
	}
	if s.Memory > 0 {
		list = append(list, bytesize.FormatBinary(s.Memory))
	}
	if s.Walltime > 0 {
		list = append(list, timeText(s.Walltime))
	}
	text := list[len(list)-1]
	if len(list) > 1 {
		text = strings.Join(list[:len(list)-1], ", ") + " and " + text
	}
	if s.Hosts > 1 {
		text = fmt.Sprintf("%d nodes, each with %s", s.Hosts, text)
	}
	if s.Tasks != "" {
		return fmt.Sprintf("tasks %s, %s each", format.Shortened(s.Tasks, 40), text)
	}
	return text
}

func counted(n int, word string) string { return fmt.Sprintf("%d %s", n, format.Plural(n, word)) }

// ArrayOf describes the sorted numbers of tasks, of which there is at least one.
func ArrayOf(numbers []int) wire.Array {
	a := wire.Array{First: numbers[0], Last: numbers[len(numbers)-1], Step: 1, Count: len(numbers)}
	if a.Count > 1 {
		a.Step = numbers[1] - a.First
	}
	for i, n := range numbers {
		if n != a.First+i*a.Step {
			a.Step = 1
		}
	}
	return a
}
