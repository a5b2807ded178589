package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/slurm"
)

// errNoJob uses Slurm's exact wording, because programs search for it.
var errNoJob = errors.New("Invalid job id specified") //nolint:staticcheck // Slurm capitalizes this message

// selectJobs returns the jobs with the given IDs. If ids is empty, it returns the jobs that had not ended
// before since. The result is filtered by the options name, partition, nodelist and states. There is no
// filter by user, because all jobs belong to the current user.
func (i *invocation) selectJobs(ids []string, since time.Time, o options) ([]*slurm.LoggedJob, error) {
	wanted, err := parseIDs(strings.Join(ids, ","))
	if err != nil {
		return nil, err
	}

	if len(ids) > 0 {
		since = time.Time{}
	}
	jobs, err := i.read(since)
	if err != nil {
		return nil, err
	}

	if len(ids) > 0 {
		jobs = slices.DeleteFunc(jobs, func(j *slurm.LoggedJob) bool { return !wanted.has(j) })
		if len(jobs) == 0 {
			return nil, errNoJob
		}
	}

	keep := func(option string, matches func(j *slurm.LoggedJob, value string) bool) {
		if values := o.list(option); o.has(option) {
			jobs = slices.DeleteFunc(jobs, func(j *slurm.LoggedJob) bool {
				return !slices.ContainsFunc(values, func(v string) bool { return matches(j, v) })
			})
		}
	}
	keep("name", func(j *slurm.LoggedJob, v string) bool { return j.Name == v })
	keep("nodelist", func(j *slurm.LoggedJob, v string) bool { return j.Host == v })
	keep("partition", func(j *slurm.LoggedJob, v string) bool { return slices.Contains(strings.Split(j.Partition, ","), v) })
	keep("states", func(j *slurm.LoggedJob, v string) bool {
		return strings.EqualFold(v, "all") || strings.EqualFold(v, string(j.State)) || strings.EqualFold(v, j.State.Short())
	})

	return jobs, nil
}

func (i *invocation) read(since time.Time) ([]*slurm.LoggedJob, error) {
	if i.queue == "" {
		all, err := slurm.LogsDir()
		if err != nil {
			return nil, err
		}
		return slurm.ReadLogs(all, since, nil)
	}
	unwritten, err := slurm.NewClient(i.queue).Flush(context.Background())
	if err != nil && !errors.Is(err, slurm.ErrEnded) {
		return nil, err
	}
	return slurm.ReadLogs(filepath.Dir(i.queue), since, map[string]string{i.queue: unwritten})
}

// An idSet is a set of job IDs. It holds the numbers of jobs and whole arrays, and ranges of tasks keyed
// by the number of their array.
type idSet struct {
	jobs  map[int]bool
	tasks map[int][][2]int
}

// idPattern matches the first ID of a list such as 17,18_2,19_[1-3,7],20.batch.
var idPattern = lazyregexp.New(`^(\d+)(?:_(\d+)|_\[(\d+(?:[-,]\d+)*)\]|_\*)?(?:\.\w+)?(?:[, ]+|$)`)

func parseIDs(list string) (idSet, error) {
	s := idSet{make(map[int]bool), make(map[int][][2]int)}
	for list != "" {
		m := idPattern.FindStringSubmatch(list)
		if m == nil {
			return s, fmt.Errorf("%w: %.40q", errNoJob, list)
		}
		list = list[len(m[0]):]
		if m[2]+m[3] == "" {
			s.jobs[number(m[1])] = true
			continue
		}
		for one := range strings.SplitSeq(m[2]+m[3], ",") {
			first, last, _ := strings.Cut(one, "-")
			s.tasks[number(m[1])] = append(s.tasks[number(m[1])], [2]int{number(first), number(cmp.Or(last, first))})
		}
	}
	return s, nil
}

func (s idSet) has(j *slurm.LoggedJob) bool {
	hasTask := func(r [2]int) bool { return r[0] <= j.Task && j.Task <= r[1] }
	return s.jobs[j.Number] || s.jobs[j.Array] || slices.ContainsFunc(s.tasks[j.Array], hasTask)
}

// number parses a decimal integer. It returns 0 if text is not a number.
func number(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}

const timeLayout = "2006-01-02T15:04:05"

var relativeTime = lazyregexp.New(`^now(?:([-+]\d{1,9})(?:([smhdw])[a-z]*)?)?$`)

// parseTime parses a time in the syntax of Slurm's options. An empty text gives the zero time. A time of
// day without a date refers to today, or to tomorrow if future is set and that time has passed.
func parseTime(text string, now time.Time, future bool) (time.Time, error) {
	if m := relativeTime.FindStringSubmatch(text); m != nil {
		unit := map[string]time.Duration{"m": time.Minute, "h": time.Hour, "d": 24 * time.Hour, "w": 7 * 24 * time.Hour}[m[2]]
		return now.Add(time.Duration(number(m[1])) * cmp.Or(unit, time.Second)), nil
	}

	switch text {
	case "":
		return time.Time{}, nil
	case "today":
		text = now.Format(time.DateOnly)
	case "tomorrow":
		text = now.AddDate(0, 0, 1).Format(time.DateOnly)
	case "midnight":
		text = "00:00"
	}

	for _, layout := range []string{timeLayout, "2006-01-02T15:04", time.DateTime, time.DateOnly, "01/02/06"} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
		if t, err := time.ParseInLocation(layout, now.Format("2006-01-02T")+text, now.Location()); err == nil {
			if future && t.Before(now) {
				t = t.AddDate(0, 0, 1)
			}
			return t, nil
		}
	}
	return time.Time{}, hint.Errorf(fmt.Errorf("invalid time %q", text), "write a time such as 2027-01-31T18:00, 18:00 or now+2hours")
}
