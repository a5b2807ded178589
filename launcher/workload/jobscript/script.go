package jobscript

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Script is the resource request in a job script's directives for one scheduler. A zero field was not
// requested.
type Script struct {
	// The embedded Script is the part that is sent to the worker. Stdout, Stderr and Dir are as written in
	// the script, and may point anywhere. The caller must set Path, SubmitHost, Array, Defaults and
	// Withheld.
	wire.Script

	Prefix     string // prefix of the directives, such as "#SBATCH"
	Directives []Directive

	// Implied is set for a command without directives that only needs the variables of a scheduler. Such a Script
	// requests nothing: it describes the resources that the job has anyway.
	Implied bool

	Memory   int64 // bytes, for all processes of a worker together
	Disk     int64 // bytes
	GPUs     int
	GPUModel string // such as "a100"
	Walltime time.Duration
	Tasks    string // the task numbers of an array, in the syntax of --array

	Requeue   bool // the job may be restarted
	NoRequeue bool // the job must not be restarted
	Mail      bool // the job requests mail

	Shell      string   // the shell that runs the script, overriding its first line
	Stdin      string   // the file to use as standard input
	Export     []string // variables to set: K=V, or K for its value on this machine
	OnlyExport bool     // no variables other than Export are sent

	Image string // the container image, in the syntax of --image
	// RunEntrypoint and SkipEntrypoint are set if a directive decides whether the image's entry point runs.
	RunEntrypoint, SkipEntrypoint bool

	Names []gat.Name // cluster-specific names, such as those of queues and accounts

	JoinToStderr bool // the merged output goes to the file for standard error
}

// A Directive is one option of a script, and how Zorilla treats it.
type Directive struct {
	Line    int    `json:"line"`
	Text    string `json:"text"`
	Effect  Effect `json:"effect"`
	Meaning string `json:"meaning"` // what Zorilla does, or why it does not; may end with a hint

	// Warning is shown to the user at each run. It is usually empty.
	Warning string `json:"warning,omitempty"`

	// Problem is set if Meaning suggests a flag of zorilla run. It is Meaning without that suggestion.
	Problem string `json:"-"`

	key  string // the setting's name; a later directive with the same key replaces this one
	flag string // the flag of zorilla run that overrides the directive
}

// An Effect says how Zorilla treats a directive.
type Effect string

// The ways in which Zorilla can treat a directive.
const (
	Applied       Effect = "applied"
	SiteSpecific  Effect = "site-specific" // the value is a name, such as a queue, that is used only at sites whose scheduler knows it
	NotApplicable Effect = "not applicable"
	Ignored       Effect = "ignored" // the real scheduler would ignore it too, or it is overridden
	Refused       Effect = "refused"
)

// Flags of zorilla run that replace directives.
const (
	FlagCores    = "cores"
	FlagMemory   = "memory"
	FlagDisk     = "disk"
	FlagGPUs     = "gpus"
	FlagWalltime = "walltime"
	FlagArray    = "array"
	FlagEach     = "each"
	FlagTable    = "table"
	FlagRetries  = "retries"
	FlagStdin    = "stdin"
	FlagImage    = "image"
)

// Flags describes the settings on the command line, which override those of the script.
type Flags struct {
	Set   []string // names of the flags that are given
	Cores int      // value of --cores; like GPUs, it is needed to compute other requests, such as the memory
	GPUs  int
}

// Prefer chooses among the results of [Read] for a script with directives for several schedulers. It
// returns the Script for the first of the sites' schedulers that has one, or else kinds[0]. The directives
// of the other schedulers are added to the result as ignored. Their cluster-specific names are kept if a
// site has that scheduler.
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
		why := fmt.Sprintf("the %[2]s lines are ignored, because the %[1]s lines are used", chosen.Prefix, other.Prefix)
		hasSite := slices.Contains(schedulers, other.Scheduler)
		if hasSite {
			chosen.Names = append(chosen.Names, other.Names...)
		}
		for _, d := range other.Directives {
			if !hasSite || d.Effect != SiteSpecific {
				d = Directive{Line: d.Line, Text: d.Text, Effect: Ignored, Meaning: why, Warning: why}
			}
			chosen.Directives = append(chosen.Directives, d)
		}
	}

	slices.SortStableFunc(chosen.Directives, func(a, b Directive) int { return a.Line - b.Line })
	return chosen
}

// Err returns an error that lists the refused directives with their lines, or nil if the script can run.
func (s *Script) Err(file string) error {
	var errs []error
	for _, d := range s.Directives {
		if d.Effect == Refused {
			errs = append(errs, fmt.Errorf("%s:%d: %s: %s", file, d.Line, d.Text, d.Meaning))
		}
	}
	return errors.Join(errs...)
}

// Warnings returns the warnings about directives that may not work as the script's author expects. Lines
// with the same warning are combined into one message.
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

// Setting returns the applied directive that corresponds to the named flag, or nil if there is none.
func (s *Script) Setting(flag string) *Directive {
	for i, d := range s.Directives {
		if d.flag == flag && d.Effect == Applied {
			return &s.Directives[i]
		}
	}
	return nil
}

// String describes the script's request, such as "2 cores, 4 GB and 12 h".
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

// ArrayOf returns the description of an array with the given task numbers, which must be sorted and not
// empty.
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
