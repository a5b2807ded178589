package slurm

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// A verdict is the result of evaluating a dependency.
type verdict int

const (
	never verdict = iota
	notYet
	satisfied
)

// stateCounts counts jobs by state. Pending jobs also count as unfinished. Cancelled jobs count as failed.
type stateCounts struct{ pending, unfinished, failed int }

func (c *stateCounts) add(s State, n int) {
	switch s {
	case "", Completed: // only unfinished and failed jobs are counted
	case Pending:
		c.pending += n
		c.unfinished += n
	case Running:
		c.unfinished += n
	default:
		c.failed += n
	}
}

// A dependency is the value of --dependency. The zero value is satisfied.
type dependency struct {
	text       string
	anyOf      bool // one condition is enough
	conditions []condition
}

type condition struct {
	kind  string // such as "afterok"
	batch *batch
	job   *queuedJob // nil means all jobs of the batch
}

// check evaluates the dependency for job j. The oldest argument is true if all earlier jobs with the same
// name have ended.
func (d *dependency) check(j *queuedJob, oldest bool) verdict {
	least := satisfied
	most := never
	for _, c := range d.conditions {
		v := c.check(j, oldest)
		least = min(least, v)
		most = max(most, v)
	}
	if d.anyOf {
		return most
	}
	return least
}

func (c condition) check(j *queuedJob, oldest bool) verdict {
	when := func(yes bool, otherwise verdict) verdict {
		if yes {
			return satisfied
		}
		return otherwise
	}

	if c.kind == "singleton" {
		return when(oldest, notYet)
	}
	if c.kind == "aftercorr" && c.job == nil {
		c.job = c.batch.task(j.Task)
	}

	count := c.batch.count
	if c.job != nil {
		count = stateCounts{}
		count.add(c.job.State, 1)
	}

	switch {
	case c.kind == "after":
		return when(count.pending == 0, notYet)
	case count.unfinished > 0:
		return notYet
	case c.kind == "afternotok":
		return when(count.failed > 0, never)
	}
	return when(count.failed == 0 || c.kind == "afterany", never)
}

// task returns the array task with the given index, or nil.
func (b *batch) task(index int) *queuedJob {
	if i, ok := slices.BinarySearchFunc(b.jobs, index, func(j *queuedJob, index int) int { return j.Task - index }); ok {
		return b.jobs[i]
	}
	return nil
}

// readDependency parses a list such as afterok:17:18_2,singleton. The caller must hold q.mu.
func (q *Queue) readDependency(text string) (dependency, error) {
	d := dependency{text: text, anyOf: strings.Contains(text, "?")}
	if d.anyOf && strings.Contains(text, ",") {
		return d, fmt.Errorf(`--dependency=%s: cannot mix the separators "," and "?"`, text)
	}

	for part := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '?' }) {
		kind, ids, _ := strings.Cut(part, ":")
		switch kind {
		case "singleton":
			d.conditions = append(d.conditions, condition{kind: kind})
			continue
		case "after", "afterany", "afterok", "afternotok", "aftercorr": // the part begins with its kind
		default: // a bare number uses the kind of the previous condition
			kind = "afterany"
			ids = part
			if len(d.conditions) > 0 {
				kind = d.conditions[len(d.conditions)-1].kind
			}
		}

		for id := range strings.SplitSeq(ids, ":") {
			c, err := q.conditionOn(id)
			if err != nil {
				return d, fmt.Errorf("--dependency=%s: %w", text, err)
			}
			c.kind = kind
			d.conditions = append(d.conditions, c)
		}
	}
	return d, nil
}

// conditionOn returns a condition, without its kind, on the job, array or array task with the given ID.
func (q *Queue) conditionOn(id string) (c condition, err error) {
	first, task, isTask := strings.Cut(strings.TrimSuffix(id, "_*"), "_")
	number, _ := strconv.Atoi(first)
	if q.jobs[number] == nil {
		if err := q.loadFromLogs(number); err != nil {
			return c, err
		}
	}
	j := q.jobs[number]
	switch index, err := strconv.Atoi(task); {
	case j == nil: // the job is unknown
	case !isTask && j.Number == j.Array:
		return condition{batch: j.batch}, nil
	case !isTask:
		return condition{batch: j.batch, job: j}, nil
	case err == nil && j.batch.task(index) != nil:
		return condition{batch: j.batch, job: j.batch.task(index)}, nil
	}
	return c, fmt.Errorf("job %q not found", id)
}

// loadFromLogs adds an ended job or array of another queue to q.jobs, if the logs have it.
func (q *Queue) loadFromLogs(number int) error {
	all, err := ReadLogs(filepath.Dir(q.Dir()), time.Time{}, nil)
	b := new(batch)
	for _, old := range all {
		if old.Array == number {
			b.count.add(old.State, 1)
			b.jobs = append(b.jobs, &queuedJob{LoggedJob: *old, batch: b})
		}
	}
	if b.count.unfinished > 0 {
		return hint.Errorf(fmt.Errorf(`job %d belongs to another "zorilla slurm" process and has not ended`, number),
			"submit both jobs from the same zorilla slurm")
	}
	for _, j := range b.jobs {
		q.jobs[j.Number] = j
	}
	return err
}
