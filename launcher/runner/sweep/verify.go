package sweep

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	coresweep "github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// With --verify, the dispatcher chooses tasks of guests to run again; see [coresweep.Verify]. This file compares
// the two results. The final verdict relies only on those comparisons and on the task table, so a check
// that has not run is never counted.

// A verification counts the checks of --verify, and gives the verdict.
type verification struct {
	percent float64
	resumed bool // the sweep is taken over
	table   *table
	tally   record.Verification // the comparisons, including those of earlier launchers
}

// spec returns the settings with which the dispatcher chooses the tasks to verify. Stale says that no task can run with
// the sweep's original inputs.
func (v *verification) spec(stale bool) coresweep.Verify {
	spec := coresweep.Verify{Percent: v.percent}
	if v.percent == 0 {
		return spec
	}
	rand.Read(spec.Secret[:])
	if !v.resumed || stale {
		return spec
	}

	spec.Earlier = make(map[string]coresweep.GuestResults)
	for guest, indices := range v.unverified() {
		spec.Earlier[guest] = coresweep.GuestResults{
			Checked: v.tally.Guests[guest].Verified,
			// The failed tasks run again in any case.
			Unchecked: slices.DeleteFunc(indices, func(i uint32) bool { return !v.table.isDone(i) }),
		}
	}
	return spec
}

// unverified returns, by guest, the indices of this run's tasks whose current result is from that guest.
func (v *verification) unverified() map[string][]uint32 {
	ranges := v.table.run
	if v.resumed {
		ranges = []wire.Range{{Count: uint32(v.table.tasks.Count())}}
	}

	byGuest := make(map[string][]uint32)
	for _, r := range ranges {
		for i := r.First; i < r.First+r.Count; i++ {
			if site := v.table.dir.Row(int(i)).Site; wire.IsGuest(site) {
				byGuest[site] = append(byGuest[site], i)
			}
		}
	}
	return byGuest
}

// conclude returns a note that says how many tasks of guests were verified in the named run. It also returns an error if
// a result differed, or if a guest has had fewer checks than --verify demands. Without --verify, both are empty.
func (v *verification) conclude(run string) (note string, err error) {
	if v.percent == 0 {
		return "", nil
	}

	unverified := v.unverified()
	guests := slices.AppendSeq(slices.Collect(maps.Keys(unverified)), maps.Keys(v.tally.Guests))
	slices.Sort(guests)

	var errs []error
	var distrusted []string
	verified, different, total, missing := 0, 0, 0, 0
	for _, guest := range slices.Compact(guests) {
		count, others := v.tally.Guests[guest], unverified[guest]
		verified += count.Verified
		different += count.Different
		total += count.Verified + len(others)
		lacking := max(0, coresweep.ChecksFor(v.percent, count.Verified+len(others))-count.Verified)
		missing += lacking

		if len(others) > 0 && count.Different+lacking > 0 {
			distrusted = append(distrusted, guest)
		}
		if count.Different > 0 {
			errs = append(errs, v.differenceError(guest, count, others))
		}
	}

	note = fmt.Sprintf("verified %d of %d %s of guests", verified, total, format.Plural(total, "task"))
	if different > 0 {
		note += fmt.Sprintf(", of which %d differed", different)
	}
	if v.table.before > 0 && !v.resumed {
		note += ", not counting the tasks of earlier runs"
	}

	if missing > 0 {
		errs = append(errs, fmt.Errorf("--verify: %d %s did not run at your own sites", missing, format.Plural(missing, "check")))
	}
	err = errors.Join(errs...)
	if len(distrusted) > 0 {
		err = hint.Errorf(err, "run the unverified tasks at your own sites with zorilla rerun --distrust %s %s", strings.Join(distrusted, ","), run)
	}
	return note, err
}

// differenceError describes a guest with different results. Others are the indices of its unverified tasks.
func (v *verification) differenceError(guest string, count record.GuestVerified, others []uint32) error {
	text := fmt.Sprintf("%s returned a different result for %d of its %d verified %s", guest, count.Different, count.Verified, format.Plural(count.Verified, "task"))
	if len(others) == 0 {
		return errors.New(text)
	}
	return fmt.Errorf("%s; it also ran %s", text, v.table.describe(others))
}

// maxWarnedDifferences is the number of different results that get a warning of their own.
const maxWarnedDifferences = 20

// A comparer compares the results of checks with those of guests. Only the queue's goroutine uses it.
type comparer struct {
	table   *table
	tally   *record.Verification
	setRows func(map[int]tasks.Row)
	emit    func(record.EventData)
}

// verify compares the results of the checks in e with the guests' results, which they are about to replace.
func (c *comparer) verify(e core.TasksDone, b *bundle) {
	for i := range e.Bundle.Ended {
		t := &e.Bundle.Ended[i]
		if !slices.Contains(e.Checks, t.Index) {
			continue
		}
		row := c.table.dir.Row(int(t.Index))
		if !wire.IsGuest(row.Site) {
			continue
		}

		again := record.TasksRequeued{Site: row.Site, Host: row.Host, Tasks: 1, Numbers: []int{c.table.number(t.Index)}, Reason: "--verify", Verify: true}
		if row.State == tasks.Done {
			again.Done = 1
		} else {
			again.Failed = 1
		}
		c.emit(again)

		// Any other end leaves nothing to compare, and the task counts as failed.
		if t.Exit.Reason == wire.ExitProgram && t.Missing == 0 {
			c.compare(row, e.Peer.Site, t, b)
		}
	}
}

// compare compares the result t, from site, with the guest's result in row. It keeps the guest's version if they differ.
func (c *comparer) compare(row tasks.Row, site string, t *wire.TaskEnd, b *bundle) {
	index := int(t.Index)
	v := record.TaskVerified{Task: c.table.number(t.Index), Guest: row.Site, Site: site, GuestExit: row.Exit, Exit: exitOf(t.Exit)}
	own := results.Version{Packed: b.outputs[t.Index].Output}
	if b.part != "" {
		own.Dir = b.taskDir(t.Index)
	}

	guests, err := c.table.dir.Version(index)
	if err == nil {
		v.File, err = results.FirstDifference(guests, own)
	}
	if err != nil {
		c.emit(record.ErrorWarning("", fmt.Errorf("cannot verify task %d of %s: %w", v.Task, v.Guest, err)))
		return
	}

	v.Differs = v.File != "" || v.Exit != v.GuestExit
	if v.Differs {
		c.setRows(map[int]tasks.Row{index: {State: tasks.Waiting}})
		if v.GuestDir, err = c.table.dir.SetAside(index, v.Guest); err != nil {
			c.emit(record.ErrorWarning("", fmt.Errorf("cannot keep the result of task %d from %s: %w", v.Task, v.Guest, err)))
		}
	}

	c.tally.Add(v)
	c.emit(v)
	if v.Differs && len(c.tally.Differences) <= maxWarnedDifferences {
		c.emit(record.Warned{Text: c.describeDifference(v)})
	}
}

func (c *comparer) describeDifference(v record.TaskVerified) string {
	var differences []string
	if v.Exit != v.GuestExit {
		differences = append(differences, fmt.Sprintf("exit status %d instead of %d", v.GuestExit, v.Exit))
	}
	if v.File != "" {
		differences = append(differences, fmt.Sprintf("%.200q differs", v.File))
	}

	text := fmt.Sprintf("task %d has a different result at %s than at %s: %s", v.Task, v.Guest, v.Site, strings.Join(differences, ", and "))
	if v.GuestDir == "" {
		return text
	}

	own := filepath.Join(c.table.out, tasks.Name(v.Task))
	guests := filepath.Join(c.table.out, v.GuestDir)
	return hint.Add(text, "compare them with "+usershell.Current().CompareDirs(own, guests))
}

// distrusted returns the rows that mark as waiting the tasks whose results are from the guests of
// "zorilla rerun --distrust". It returns an error if one of these guests has no results.
func distrusted(job *workload.Job, saved *results.SavedTable) (map[int]tasks.Row, error) {
	if len(job.Distrust) == 0 {
		return nil, nil
	}

	bySite := make(map[string][]int)
	for i := range job.Sweep.Count() {
		site := saved.Row(i).Site
		bySite[site] = append(bySite[site], i)
	}

	rows := make(map[int]tasks.Row)
	for _, guest := range job.Distrust {
		if !wire.IsGuest(guest) || bySite[guest] == nil {
			return nil, hint.Errorf(fmt.Errorf("--distrust: no task has a result from a guest named %q", guest), `see the column "site" of %s`, tasks.TableName)
		}
		for _, i := range bySite[guest] {
			rows[i] = tasks.Row{State: tasks.Waiting}
		}
	}
	return rows, nil
}
