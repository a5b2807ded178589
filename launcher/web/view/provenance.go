package view

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// Provenance says what made the results in a run's output directory.
type Provenance struct {
	Runs     []Contribution `json:"runs"` // newest first
	MoreRuns int            `json:"more_runs,omitempty"`
	Problem  string         `json:"problem,omitempty"` // why a record is missing
}

// A Contribution describes a run that has written to an output directory. It is a short form of [record.Provenance].
type Contribution struct {
	Run       string      `json:"run"`
	Name      string      `json:"name,omitempty"`
	Started   time.Time   `json:"started"`
	Command   string      `json:"command"`
	Reruns    []string    `json:"reruns,omitempty"`
	TakeOvers []time.Time `json:"take_overs,omitempty"`
	Tasks     int         `json:"tasks,omitempty"` // number of the viewed run's tasks that ended in this one

	record.Sources
	Patch    string `json:"patch,omitempty"` // the first lines of the patch
	PatchCut bool   `json:"patch_cut,omitempty"`
	Digests  string `json:"digests,omitempty"` // the first lines of the list of digests

	TaskInputs string `json:"task_inputs,omitempty"` // the first lines of the table of the tasks' own files

	PackageSources []string           `json:"package_sources,omitempty"`
	Packages       []PackageList      `json:"packages,omitempty"`
	Image          *record.ImageFound `json:"image,omitempty"`
}

// A PackageList has the packages that the workers at some sites had.
type PackageList struct {
	From     string   `json:"from"`
	Sites    []string `json:"sites"`
	Count    int      `json:"count"`
	Packages []string `json:"packages"` // the names and versions of the first ones
}

// Provenance returns the records in the output directory. Its size is proportional to limit.
func (r *Run) Provenance(limit int) Provenance {
	p := Provenance{Runs: []Contribution{}}
	out, err := r.openOut()
	if err != nil {
		p.Problem = format.Shortened(err.Error(), maxMessage)
		return p
	}
	defer out.Close()

	list, err := record.ListProvenance(out)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.Problem = format.Shortened(err.Error(), maxMessage)
	}
	slices.Reverse(list)

	ended := make(map[string]int)
	for i := range r.table.rows {
		if one := &r.table.rows[i]; one.state.ended() && r.isSweep() {
			ended[r.runOf(one)]++
		}
	}

	shown := first(list, limit)
	p.MoreRuns = len(list) - len(shown)
	for _, run := range shown {
		c := contributionOf(out, run, max(1, min(limit, 4*limit/len(shown))))
		c.Tasks = ended[run.Run]
		p.Runs = append(p.Runs, c)
	}
	return p
}

// contributionOf shortens the record of a run in proportion to limit.
func contributionOf(out *os.Root, p record.Provenance, limit int) Contribution {
	text := func(command []string) string { return format.Shortened(shellquote.JoinReadable(command), maxMessage) }
	c := Contribution{
		Run:            p.Run,
		Name:           p.Name,
		Started:        p.Started,
		Command:        text(p.Command),
		Reruns:         each(p.Reruns[max(0, len(p.Reruns)-limit):], text),
		TakeOvers:      each(first(p.TakeOvers, limit), func(t record.TakeOver) time.Time { return t.Started }),
		Sources:        p.Sources,
		PackageSources: p.PackageSources,
		Image:          p.Image,
	}

	omitted := slices.Sorted(maps.Keys(c.Git.Omitted))
	for _, name := range omitted[min(limit, len(omitted)):] {
		delete(c.Git.Omitted, name)
		c.Git.MoreOmitted++
	}
	if c.Git.Patch != "" {
		c.Patch, c.PatchCut = readLines(out, record.RecordPath(p.Run, c.Git.Patch), 400*limit)
	}
	if in := c.Inputs; in != nil {
		in.MoreOther += max(0, len(in.Other)-limit)
		in.Other = first(in.Other, limit)
		c.Digests, _ = readLines(out, record.RecordPath(p.Run, in.Digests), 100*limit)
	}
	c.TaskInputs, _ = readLines(out, record.RecordPath(p.Run, record.TaskInputsName), 200*limit)

	for _, list := range first(p.Packages, limit) {
		short := PackageList{From: list.From, Sites: first(list.Sites, limit), Count: len(list.Packages), Packages: []string{}}
		for _, one := range first(list.Packages, 4*limit) {
			short.Packages = append(short.Packages, format.Shortened(one.Name+" "+one.Version, maxText))
		}
		c.Packages = append(c.Packages, short)
	}
	return c
}

// readLines returns the lines in the first limit bytes of a file, and reports whether it has more. A file that cannot be
// read counts as empty.
func readLines(out *os.Root, name string, limit int) (text string, cut bool) {
	data, _ := record.ReadIn(out, name, int64(limit)+1)
	cut = len(data) > limit
	if cut {
		data = data[:bytes.LastIndexByte(data, '\n')+1]
	}
	return strings.ToValidUTF8(string(data), "\uFFFD"), cut
}
