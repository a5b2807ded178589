package runner

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// With --verify, the dispatcher chooses tasks of guests to run again; see [sweep.Verify]. This file compares
// the two results. The final verdict relies only on those comparisons and on the task table, so a check
// that has not run is never counted.

// maxWarnedDifferences is the number of different results that get a warning of their own.
const maxWarnedDifferences = 20

// checkVerify returns an error if the job has --verify, but no site at which it could verify tasks.
func (j *jobRun) checkVerify() error {
	usable := func(s *sites.Site) bool { return j.job.AllowsSite(s.Name) }
	if j.job.Verify > 0 && !slices.ContainsFunc(j.cfg.Sites, usable) {
		return hint.Errorf(errors.New("--verify needs a site of your own, but the job may run only at guests"), "add a site with --site, or omit --verify")
	}
	return nil
}

// verifySpec returns the settings with which the dispatcher chooses the tasks to verify.
func (s *sweepRun) verifySpec() sweep.Verify {
	v := sweep.Verify{Percent: s.j.job.Verify}
	if v.Percent == 0 {
		return v
	}
	rand.Read(v.Secret[:])
	if !s.j.job.Resume || s.stale != "" {
		return v
	}
	v.Earlier = make(map[string]sweep.GuestResults)
	for guest, indices := range s.unverified() {
		v.Earlier[guest] = sweep.GuestResults{
			Checked: s.verified.Guests[guest].Verified,
			// The failed tasks run again in any case.
			Unchecked: slices.DeleteFunc(indices, func(i uint32) bool { return !s.isDone(i) }),
		}
	}
	return v
}

// unverified returns, by guest, the indices of this run's tasks whose current result is from that guest.
func (s *sweepRun) unverified() map[string][]uint32 {
	ranges := s.run
	if s.j.job.Resume {
		ranges = []wire.Range{{Count: uint32(s.tasks.Count())}}
	}
	byGuest := make(map[string][]uint32)
	for _, r := range ranges {
		for i := r.First; i < r.First+r.Count; i++ {
			if site := s.dir.Row(int(i)).Site; wire.IsGuest(site) {
				byGuest[site] = append(byGuest[site], i)
			}
		}
	}
	return byGuest
}

// verify compares the results of the checks in e with the guests' results, which they are about to replace.
func (s *sweepRun) verify(e core.TasksDone, b *receivedBundle) {
	for i := range e.Bundle.Ended {
		t := &e.Bundle.Ended[i]
		if !slices.Contains(e.Checks, t.Index) {
			continue
		}
		row := s.dir.Row(int(t.Index))
		if !wire.IsGuest(row.Site) {
			continue
		}
		again := record.TasksRequeued{Site: row.Site, Host: row.Host, Tasks: 1, Numbers: []int{s.tasks.Number(int(t.Index))}, Reason: "--verify", Verify: true}
		if row.State == tasks.Done {
			again.Done = 1
		} else {
			again.Failed = 1
		}
		s.j.events.Emit(again)
		// Any other end leaves nothing to compare, and the task counts as failed.
		if t.Exit.Reason == wire.ExitProgram && t.Missing == 0 {
			s.compareWithGuest(row, e.Peer.Site, t, b)
		}
	}
}

// compareWithGuest compares the result t, from site, with the guest's result in row. It keeps the guest's
// version if they differ.
func (s *sweepRun) compareWithGuest(row tasks.Row, site string, t *wire.TaskEnd, b *receivedBundle) {
	index := int(t.Index)
	v := record.TaskVerified{Task: s.tasks.Number(index), Guest: row.Site, Site: site, GuestExit: row.Exit, Exit: exitOf(t.Exit)}
	own := results.Version{Packed: b.outputs[t.Index].Output}
	if b.part != "" {
		own.Dir = b.taskDir(t.Index)
	}
	guests, err := s.dir.Version(index)
	if err == nil {
		v.File, err = results.FirstDifference(guests, own)
	}
	if err != nil {
		s.j.events.Emit(record.Warned{Text: fmt.Sprintf("cannot verify task %d of %s: %v", v.Task, v.Guest, err)})
		return
	}
	v.Differs = v.File != "" || v.Exit != v.GuestExit
	if v.Differs {
		s.setRows(map[int]tasks.Row{index: {State: tasks.Waiting}})
		if v.GuestDir, err = s.dir.SetAside(index, v.Guest); err != nil {
			s.j.events.Emit(record.Warned{Text: fmt.Sprintf("cannot keep the result of task %d from %s: %v", v.Task, v.Guest, err)})
		}
	}
	s.verified.Add(v)
	s.j.events.Emit(v)
	if v.Differs && len(s.verified.Differences) <= maxWarnedDifferences {
		s.j.events.Emit(record.Warned{Text: s.describeDifference(v)})
	}
}

func (s *sweepRun) describeDifference(v record.TaskVerified) string {
	text := fmt.Sprintf("task %d has a different result at %s than at %s: ", v.Task, v.Guest, v.Site)
	if v.Exit != v.GuestExit {
		text += fmt.Sprintf("exit status %d instead of %d", v.GuestExit, v.Exit)
	}
	if v.Exit != v.GuestExit && v.File != "" {
		text += ", and "
	}
	if v.File != "" {
		text += fmt.Sprintf("%.200q differs", v.File)
	}
	if v.GuestDir == "" {
		return text
	}
	own := filepath.Join(s.j.out.Path, tasks.Name(v.Task))
	guests := filepath.Join(s.j.out.Path, v.GuestDir)
	return hint.Add(text, "compare them with diff -r "+shellquote.JoinReadable([]string{own, guests}))
}

// requireOwnSites makes the session fail the job if only checks are left, and none of the user's sites can
// run them. The job would otherwise wait forever, because it still has guests.
func (s *sweepRun) requireOwnSites() {
	if s.j.job.Verify == 0 {
		return
	}
	s.j.agent.Do(func(_ time.Duration, n *core.Node) {
		if d := n.Dispatcher(s.j.jobID); d != nil {
			s.j.demand.AllowGuests(!d.Checks.OnlyChecksLeft())
		}
	})
}

// isCheck reports whether a task runs again to verify the result of a guest.
func (j *jobRun) isCheck(ctx context.Context, index uint32) bool {
	return j.job.Verify > 0 && queryNode(ctx, j.agent, func(n *core.Node) bool {
		d := n.Dispatcher(j.jobID)
		return d != nil && d.Checks.IsCheck(index)
	})
}

// concludeVerify reports how many tasks of guests were verified. It returns an error if a result differed,
// or if a guest has had fewer checks than --verify demands.
func (s *sweepRun) concludeVerify() error {
	percent := s.j.job.Verify
	if percent == 0 {
		return nil
	}
	unverified := s.unverified()
	guests := slices.AppendSeq(slices.Collect(maps.Keys(unverified)), maps.Keys(s.verified.Guests))
	slices.Sort(guests)
	var errs []error
	var distrusted []string
	verified, different, total, missing := 0, 0, 0, 0
	for _, guest := range slices.Compact(guests) {
		count, others := s.verified.Guests[guest], unverified[guest]
		verified += count.Verified
		different += count.Different
		total += count.Verified + len(others)
		lacking := max(0, sweep.ChecksFor(percent, count.Verified+len(others))-count.Verified)
		missing += lacking
		if len(others) > 0 && count.Different+lacking > 0 {
			distrusted = append(distrusted, guest)
		}
		if count.Different > 0 {
			errs = append(errs, s.differenceError(guest, count, others))
		}
	}
	text := fmt.Sprintf("verified %d of %d %s of guests", verified, total, format.Plural(total, "task"))
	if different > 0 {
		text += fmt.Sprintf(", of which %d differed", different)
	}
	if s.before > 0 && !s.j.job.Resume {
		text += ", not counting the tasks of earlier runs"
	}
	s.j.events.Emit(record.Noted{Text: text})
	if missing > 0 {
		errs = append(errs, fmt.Errorf("--verify: %d %s did not run at your own sites", missing, format.Plural(missing, "check")))
	}
	if len(distrusted) == 0 {
		return errors.Join(errs...)
	}
	return hint.Errorf(errors.Join(errs...), "run the unverified tasks at your own sites with zorilla rerun --distrust %s %s", strings.Join(distrusted, ","), s.j.name)
}

// differenceError describes a guest with different results. others are the indices of its unverified tasks.
func (s *sweepRun) differenceError(guest string, count record.GuestVerified, others []uint32) error {
	text := fmt.Sprintf("%s returned a different result for %d of its %d verified %s", guest, count.Different, count.Verified, format.Plural(count.Verified, "task"))
	if len(others) == 0 {
		return errors.New(text)
	}
	var numbers []int
	for _, i := range others {
		numbers = append(numbers, s.tasks.Number(int(i)))
	}
	return fmt.Errorf("%s; it also ran %s %s", text, format.Plural(len(others), "task"), format.Shortened(tasks.Ranges(numbers), maxEventText))
}

// distrusted returns the rows that mark as waiting the tasks whose results are from the guests of
// "zorilla rerun --distrust". It returns an error if one of these guests has no results.
func (s *sweepRun) distrusted() (map[int]tasks.Row, error) {
	if len(s.j.job.Distrust) == 0 {
		return nil, nil
	}
	bySite := make(map[string][]int)
	for i := range s.tasks.Count() {
		site := s.saved.Row(i).Site
		bySite[site] = append(bySite[site], i)
	}
	rows := make(map[int]tasks.Row)
	for _, guest := range s.j.job.Distrust {
		if !wire.IsGuest(guest) || bySite[guest] == nil {
			return nil, hint.Errorf(fmt.Errorf("--distrust: no task has a result from a guest named %q", guest), `see the column "site" of %s`, tasks.TableName)
		}
		for _, i := range bySite[guest] {
			rows[i] = tasks.Row{State: tasks.Waiting}
		}
	}
	return rows, nil
}
