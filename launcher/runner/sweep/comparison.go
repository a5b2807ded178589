package sweep

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A comparison decides whether the work of a task is outdated. It compares the records of the run that did the work with
// the current inputs and settings.
type comparison struct {
	job       *workload.Job
	history   *project.SweepHistory
	now       sharedRecord
	arguments *argumentPaths
	values    *changeFinder
	accepted  *acceptedChanges
	sheets    func() map[string]bool // see [sheetsOf]
	copies    string                 // a temporary directory for corrected scripts

	runs   map[string]*difference
	doubts map[string]bool // the inputs that could not be compared, with the reasons
}

// A verdict describes the work of one task. The zero value means that it is current.
type verdict struct {
	own        string // an own input that has changed
	removed    string // an own input that is gone, which repeats nothing unasked because the task would probably fail
	unrecorded string // an own input whose earlier version is unknown
	shared     string // the shared inputs that have changed, or [unknownInputs]
	isPartial  bool   // some shared input could not be compared
}

// unknownInputs is the mark of a result whose run has no record.
const unknownInputs = "(no record)"

// mark returns the value for [tasks.Row].Outdated.
func (v verdict) mark() string {
	text := cmp.Or(v.own, v.shared, v.unrecorded)
	if v.own == "" && v.removed != "" {
		text = v.removed + " (now removed)"
	}
	return strings.ToValidUTF8(text, "\uFFFD") // as it is stored
}

// A difference describes how the [sharedRecord] of one run differs from the present.
type difference struct {
	was       sharedRecord
	files     []string           // the files that have changed, or were added or removed
	own       map[int]string     // a changed file that the arguments of a task name, by the task's index
	removed   map[int]string     // likewise, an input that is gone as a whole
	shared    []string           // the changed files that concern all tasks
	isPartial bool               // see [verdict]
	bySite    map[string]verdict // caches the verdicts on the shared inputs
}

// A fileChange is a file that differs between two records. One of its versions may be zero.
type fileChange struct {
	at       string
	was, now sharedInput
	isOwn    bool
}

func (f *fileChange) source() string { return cmp.Or(f.now.source, f.was.source) }

// newComparison reads the present files. Described is the result of [describeJob]. The caller must close the comparison.
func newComparison(ctx context.Context, each *eachFiles, app runtimes.App, described sharedRecord, state *record.State) (_ *comparison, err error) {
	job := each.job
	runsDir := state.RunsDir()
	c := &comparison{
		job:       job,
		history:   job.History,
		arguments: newArgumentPaths(job),
		accepted:  newAcceptedChanges(job.Out, job.Touch),
		sheets:    sync.OnceValue(func() map[string]bool { return sheetsOf(state) }),
		runs:      make(map[string]*difference),
		doubts:    make(map[string]bool),
	}
	if c.copies, err = os.MkdirTemp("", "zorilla-scripts-"); err != nil {
		return nil, err
	}

	adapter := inputs.NewAdapter(job, c.copies)
	excluded := (&inputs.Reader{Job: job, RunsDir: runsDir, OutDir: job.Out}).Excluded()
	c.values = &changeFinder{
		each:     each,
		history:  c.history,
		accepted: c.accepted,
		touched:  openTouchedCache(inputs.DigestsDir(runsDir), job.Out),
		build: func() staging.BuildOptions {
			return staging.BuildOptions{Exclude: excluded, Adapt: adapter.Own(), Digests: inputs.Digests(runsDir)}
		},
		records:  make(map[string]map[string]*ownVersion),
		verdicts: make(map[ownUse]string),
	}

	options := c.values.build()
	options.Adapt = adapter.Common
	built, err := staging.Build(ctx, inputs.List(job, app), options)
	if err == nil {
		c.now, err = described.withFiles(job, built, c.history)
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// withoutTouch returns a comparison that accepts no further changes. It need not be closed.
func (c *comparison) withoutTouch() *comparison {
	if !c.job.Touch {
		return c
	}

	strict := *c
	values := *c.values
	strict.accepted = newAcceptedChanges(c.job.Out, false)
	strict.runs = make(map[string]*difference)
	strict.values = &values
	values.accepted = strict.accepted
	values.verdicts = make(map[ownUse]string)
	values.touched = &touchedCache{used: make(map[string]bool)}
	return &strict
}

func (c *comparison) close() {
	if !c.job.Touch { // the acceptance may never be recorded
		c.values.touched.save()
	}
	disk.Remove(c.copies) //nolint:errcheck // it holds only copies
}

// judge returns the verdict on the work that a task has done in a run at a site, including the work in the checkpoint from
// which it has continued. The site is empty if it is unknown.
func (c *comparison) judge(ctx context.Context, index int, run, site string) (verdict, error) {
	v, err := c.judgeRun(ctx, index, run, site)
	for _, from := range c.since(ctx, run).was.origins(c.job.Sweep.Number(index)) {
		if err != nil {
			break
		}
		var before verdict
		before, err = c.judgeRun(ctx, index, from.Run, from.Site)
		v.own = cmp.Or(v.own, before.own)
		v.shared = cmp.Or(v.shared, before.mark())
		v.isPartial = v.isPartial || before.isPartial
	}
	return v, err
}

// judgeRun is like judge, but ignores checkpoints.
func (c *comparison) judgeRun(ctx context.Context, index int, run, site string) (v verdict, err error) {
	d := c.since(ctx, run)
	v, isKnown := d.bySite[site]
	if !isKnown {
		v = c.judgeShared(d, run, site)
		d.bySite[site] = v
	}

	v.own, v.unrecorded, err = c.values.find(ctx, index, run)
	v.own = cmp.Or(v.own, d.own[index])

	// Users remove data that they have processed. Its tasks then leave the sweep, and their results remain valid.
	if _, isUnnamed := slices.BinarySearch(c.job.Unnamed, index); !isUnnamed {
		v.removed = d.removed[index]
		if value := c.values.lostInput(index, run); value != "" && c.values.isRemovedByUser(value) && !c.accepted.accepts(run, value, "") {
			v.removed = value
		}
	}
	return v, err
}

// judgeShared returns the part of a verdict that is the same for all tasks of a run at a site.
func (c *comparison) judgeShared(d *difference, run, site string) verdict {
	if d.was == nil {
		return verdict{shared: unknownInputs}
	}

	v := verdict{isPartial: d.isPartial}
	names := slices.Clone(d.shared)
	for _, key := range differingKeys(d.was, c.now) {
		_, hasNow := c.now[key]
		switch {
		case key.setting == "" || (key.site != "" && key.site != site): // the key is a file, or a setting of another site
		case key.site != "" && !hasNow:
			v.isPartial = true
			c.doubts[fmt.Sprintf("the %s has changed, because this run does not use site %s", key.setting, site)] = true
		case c.accepted.accepts(run, cmp.Or(c.now[key].source, key.setting), c.now[key].version): // the user has accepted this change with --touch
		case !slices.Contains(names, c.now[key].source):
			names = append(names, cmp.Or(c.now[key].source, key.setting))
		}
	}
	v.shared = shortlist.Of(names, maxShown)
	return v
}

// differingKeys returns the sorted keys whose versions differ between two records.
func differingKeys(a, b sharedRecord) []sharedKey {
	keys := make(map[sharedKey]bool)
	for _, r := range []sharedRecord{a, b} {
		for key := range r {
			if a[key].version != b[key].version {
				keys[key] = true
			}
		}
	}
	return slices.SortedFunc(maps.Keys(keys), func(x, y sharedKey) int { return cmp.Compare(x.file+x.setting, y.file+y.setting) })
}

// since compares the files that all tasks of a run have got with the present ones.
func (c *comparison) since(ctx context.Context, run string) *difference {
	if d := c.runs[run]; d != nil {
		return d
	}
	d := &difference{was: readSharedRecord(c.job.Out, run), bySite: make(map[string]verdict)}
	c.runs[run] = d
	if d.was == nil {
		return d
	}

	unknown := slices.Concat(c.unknownIn(d.was), c.unknownIn(c.now))
	d.isPartial = len(unknown) > 0

	var changes []*fileChange
	for _, key := range differingKeys(d.was, c.now) {
		if key.file == "" || isInAny(unknown, key.file) {
			continue
		}
		f := &fileChange{at: key.file, was: d.was[key], now: c.now[key]}
		if f.now.version == "" && f.was.kind != kindRemote {
			f.now = c.readUnsent(ctx, f.was)
		}
		if f.now.version != f.was.version && !c.isOwnResult(f) {
			changes = append(changes, f)
		}
	}

	d.own, d.removed = c.findOwners(changes, d.was)
	isAccepted := func(f *fileChange) bool {
		return (f.isOwn || c.concernsAll(f)) && c.accepted.accepts(run, f.source(), f.now.version)
	}
	if slices.ContainsFunc(changes, isAccepted) {
		changes = slices.DeleteFunc(changes, isAccepted)
		d.own, d.removed = c.findOwners(changes, d.was)
	}

	for _, f := range changes {
		d.files = append(d.files, f.source())
		if c.concernsAll(f) {
			d.shared = append(d.shared, format.Shown(f.source()))
		}
	}
	d.shared = slices.Compact(slices.Sorted(slices.Values(d.shared)))
	return d
}

// unknownIn returns the paths of the inputs that their sites have not described, and adds them to the doubts.
func (c *comparison) unknownIn(r sharedRecord) (paths []string) {
	for key, in := range r {
		if in.kind == kindUnknown {
			paths = append(paths, key.file)
			c.doubts[fmt.Sprintf("%s has changed, because its site could not be asked, or it has more than %d files", format.Shown(in.source), workload.MaxListed)] = true
		}
	}
	return paths
}

func isInAny(dirs []string, name string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return disk.IsInside(dir, name) })
}

// readUnsent returns the present version of a local file that is no longer sent to all tasks, or zero if it is gone.
func (c *comparison) readUnsent(ctx context.Context, was sharedInput) sharedInput {
	file := format.PathIn(c.arguments.start, was.source)
	info, err := os.Lstat(file)
	if err != nil || info.IsDir() {
		return sharedInput{}
	}
	if !info.Mode().IsRegular() {
		return was
	}

	lists, err := readOwn(ctx, []*inputs.OwnCopy{{Inputs: []staging.Input{{Src: file, Dst: "file"}}}}, c.values.build())
	if err != nil || len(lists[0]) != 1 {
		return sharedInput{}
	}
	return sharedInput{was.kind, was.source, contentDigest(lists[0][0].File)}
}

// isOwnResult reports whether the sweep itself has written or removed a file. An input that the sweep has replaced counts
// only until the user edits it.
func (c *comparison) isOwnResult(f *fileChange) bool {
	file := format.PathIn(c.arguments.start, f.source())
	isReplacedInput := f.was.kind == kindLocal && f.now.version != ""
	if isReplacedInput && c.history.Created(file) { // the history has no digest of the result
		return c.history.IsAsLeft(file)
	}
	return c.history.Explains(file)
}

// findOwners marks the changes that the arguments of some task name, and returns two fields of a [difference].
func (c *comparison) findOwners(changes []*fileChange, was sharedRecord) (own, removed map[int]string) {
	hadInputs := make(map[string]bool) // by directory
	for key, in := range was {
		for _, name := range slices.Concat(withParents(key.file), withParents(in.source)) {
			hadInputs[name] = hadInputs[name] || in.kind != kindResult
		}
	}

	// A new file counts only as a part of a directory of inputs. Any other argument may name an output.
	byPath := make(map[string][]*fileChange)
	for _, f := range changes {
		names := slices.Concat(withParents(f.at), withParents(f.source()))
		if project.IsIndex(f.at) && f.was.version != "" {
			names = append(names, strings.TrimSuffix(f.at, path.Ext(f.at)))
		}
		for _, name := range names {
			if f.was.version != "" || (hadInputs[name] && f.now.kind != kindResult) {
				byPath[name] = append(byPath[name], f)
			}
		}
	}

	own = make(map[int]string)
	removed = make(map[int]string)
	for index := 0; len(byPath) > 0 && index < c.job.Sweep.Count(); index++ {
		for _, name := range c.arguments.of(index) {
			for _, f := range namedBy(name, byPath) {
				f.isOwn = true
				if f.now.version != "" || c.outlives(name, f) {
					own[index] = f.source()
				} else {
					removed[index] = f.source()
				}
			}
		}
	}
	return own, removed
}

// outlives reports whether an argument that has named a removed file may still name others.
func (c *comparison) outlives(name string, f *fileChange) bool {
	if f.was.kind == kindRemote || strings.ContainsAny(name, wildcards) {
		return name != f.at && name != f.source()
	}
	info, err := os.Stat(format.PathIn(c.arguments.start, name))
	return err == nil && info.IsDir()
}

const wildcards = "*?["

// namedBy returns the changes for a path or a pattern.
func namedBy(name string, byPath map[string][]*fileChange) (changes []*fileChange) {
	if !strings.ContainsAny(name, wildcards) || byPath[name] != nil {
		return byPath[name]
	}
	for other, list := range byPath {
		if matches, _ := path.Match(name, other); matches {
			changes = append(changes, list...)
		}
	}
	return changes
}

// withParents returns a path and its parents, except those that contain the command's directory.
func withParents(name string) (names []string) {
	for ; !slices.Contains([]string{".", "..", "/"}, path.Base(name)); name = path.Dir(name) {
		names = append(names, name)
	}
	return names
}

// concernsAll reports whether a change makes the results of all tasks outdated.
func (c *comparison) concernsAll(f *fileChange) bool {
	switch {
	case f.was.version == "":
		return false
	case c.arguments.fixed[f.at] || c.arguments.fixed[f.source()]:
		return true
	case f.isOwn || f.was.kind == kindControl || f.now.kind == kindControl:
		return false
	}

	// The results of other runs are sent with the project, whether or not the tasks read them.
	isInput := slices.ContainsFunc(c.job.Inputs, func(in workload.Input) bool {
		return disk.IsInside(project.Resolved(in.Src), format.PathIn(c.arguments.start, f.source()))
	})
	return isInput || (cmp.Or(f.now.kind, f.was.kind) != kindResult && !c.isBystander(f.source()))
}
