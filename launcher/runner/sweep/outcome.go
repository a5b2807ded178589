package sweep

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An outcome implements [kind.Results]. It holds what remains of a sweep when that has left its session.
type outcome struct {
	plan   *Plan
	name   string // name of the run
	table  *table
	pass   *pass
	series *series

	warnings []record.Warned // set by Close
	closeErr error           // error from the final write of the task table
}

func newOutcome(p *Plan, name string, t *table, pass *pass, s *series) *outcome {
	return &outcome{plan: p, name: name, table: t, pass: pass, series: s}
}

func (o *outcome) Announce(e *record.RunStarted) {
	job := o.plan.job
	t := o.table
	e.Sweep = &record.SweepStarted{
		Tasks:      t.tasks.Count() - t.dir.Count(tasks.Skipped) - t.dir.Count(tasks.Dropped),
		Cancelled:  t.dir.Count(tasks.Cancelled),
		Done:       t.before,
		EarlierRun: job.EarlierRun,
		Resumed:    job.Resume,
		Kept:       t.resultsByRun(),
	}
	if isSelective(job) {
		e.Sweep.Unselected = t.unfinished() - t.unfinishedInRun()
		e.Sweep.Failed = t.dir.Count(tasks.Failed) - t.countInRun(tasks.Failed)
		e.Sweep.Stopped = t.dir.Count(tasks.Stopped) - t.countInRun(tasks.Stopped)
	}
	if len(t.run) > 0 {
		e.Sweep.First = record.PublicLine(typedCommand(job, int(t.run[0].First)))
	}
}

func (o *outcome) Units() follow.Units {
	return follow.Units{Count: o.table.tasks.Count(), Tasks: true, Run: o.name, Name: o.table.dirName, IsFinal: o.table.isDoneDir}
}

func (o *outcome) AddPlaces(r *inplace.Run) {
	if o.plan.job.Project != nil {
		r.Own = o.plan.each.outsideOf(r.Layout.Root)
	}
	r.Each = o.plan.each.sources()

	r.IsSweep = !o.plan.job.Unlisted
	r.NamesFiles = namesFiles(o.table.tasks)
	r.Unnamed = make(map[string]bool)
	for _, index := range o.plan.job.Unnamed {
		r.Unnamed[o.table.dirName(uint32(index))] = true
	}

	r.IsToRun = o.table.dirsToRun(o.plan.job)
	r.Logs = o.plan.job.LogPatterns()
	r.Repeated = make(map[string]bool)
	if h := o.plan.job.History; h != nil {
		for name := range h.Moved {
			if dir, _, _ := strings.Cut(name, "/"); r.IsToRun(dir) {
				r.Repeated[dir] = true
			}
		}
	}
}

func (o *outcome) Enter(ctx context.Context, env kind.Env) kind.Run { return newRun(ctx, o, env) }

func (o *outcome) Close(emit func(record.EventData)) {
	if o.table.dir.OmitsKeys() {
		text := fmt.Sprintf("%s has columns for only %d keys of the tasks' JSON results, with names of up to %d bytes", tasks.TableName, tasks.MaxKeys, tasks.MaxKeyLength)
		emit(record.Warned{Text: hint.Add(text, `read the other keys from the column "result"`)})
	}
	o.warnings = o.plan.findings.warnings(o.plan.job, o.name, o.table.dir)
	if job := o.plan.job; job.HasSiteOut() && o.table.dir.Count(tasks.Failed)+o.table.dir.Count(tasks.Stopped) > 0 {
		text := fmt.Sprintf("the files of failed and stopped tasks are in %v/%s", job.SiteOut, wire.OutFailedDir)
		o.warnings = append(o.warnings, record.Warned{Text: text})
	}
	o.closeErr = o.table.dir.Close()
	o.table.emitNotes(emit)
}

func (o *outcome) Conclude() (c kind.Conclusion) {
	t := o.table
	if missing := t.unfinishedInRun(); missing > 0 {
		c.Missing = fmt.Errorf("the results of %d %s were not downloaded", missing, format.Plural(missing, "task"))
	}

	c.HasCancelled = countCancelled(o.plan.job, t.dir) > 0
	c.IsSteered = t.dir.Count(tasks.Cancelled)+t.dir.Count(tasks.Dropped) > 0
	c.Undelivered, c.Warnings = o.series.undelivered.report()
	c.Warnings = append(c.Warnings, o.warnings...)

	switch {
	case results.IsStale(o.closeErr):
		c.Warnings = append(c.Warnings, record.ErrorWarning("", t.unwritten(o.closeErr, o.name)))
	case o.closeErr != nil:
		c.Unwritten = t.unwritten(o.closeErr, o.name)
	}
	return c
}

// RemoveSaved does nothing, because a rerun needs the same files as a take-over.
func (*outcome) RemoveSaved(string) {}

// undeliveredTasks lists the tasks whose results were not downloaded, and remain at their sites.
type undeliveredTasks []*undeliveredGroup

// A undeliveredGroup has the tasks whose results remain in the same place for the same reason.
type undeliveredGroup struct {
	location record.Undelivered
	site     string
	numbers  []int
}

func (all *undeliveredTasks) add(site string, location record.Undelivered, list []wire.TaskNumber) {
	i := slices.IndexFunc(*all, func(g *undeliveredGroup) bool { return g.site == site && sameLocation(g.location, location) })
	if i < 0 {
		i = len(*all)
		*all = append(*all, &undeliveredGroup{location: location, site: site})
	}

	g := (*all)[i]
	for _, t := range list {
		g.numbers = append(g.numbers, int(t.Number))
	}
}

// sameLocation reports whether two sets of results remain in the same place for the same reason.
func sameLocation(a, b record.Undelivered) bool {
	samePlace := a.Host == b.Host && a.Path == b.Path && a.Fetch == b.Fetch
	return samePlace && a.Until.Equal(b.Until) && a.Reason == b.Reason
}

// report returns the locations for the report, and a warning for each.
func (all *undeliveredTasks) report() (locations []record.Undelivered, warnings []record.Warned) {
	for _, g := range *all {
		location := g.location
		n := len(g.numbers)
		location.Tasks = tasks.Ranges(g.numbers)
		text := fmt.Sprintf("the results of %d %s were not completely downloaded: %v", n, format.Plural(n, "task"), &location)

		locations = append(locations, location)
		warnings = append(warnings, record.Warned{Site: g.site, Text: text})
	}
	return locations, warnings
}
