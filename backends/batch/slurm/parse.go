package slurm

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// listJobs is the command with which the launcher and the hub list the user's jobs, also in hidden partitions. It prints
// one line per array task, with fields that every Slurm version has.
const listJobs = `squeue -a -r -t all -u "$(id -un)" -o '%i|%T|%r|%S|%j'`

// statusText is shell code that lists the user's jobs. The heading proves that squeue produced a listing. squeue prints
// times in the host's local time, so the code first prints the host's current time.
const statusText = "date '+NOW %s %Y-%m-%dT%H:%M:%S'; unset SLURM_TIME_FORMAT\n" + listJobs + " || exit\n"

// states parses the output of statusText.
func states(out string) (*batch.Listing, error) {
	var l batch.Listing
	columns := 0             // the number of fields in squeue's heading, or 0 before the heading
	var offset time.Duration // converts the host's local time, parsed as UTC, to real time

	for line := range strings.Lines(out) {
		line = strings.TrimSpace(line)
		f := strings.SplitN(line, "|", max(columns, 4))
		switch {
		case line == "": // a blank line
		case line == "JOBID|STATE|REASON|NAME", line == "JOBID|STATE|REASON|START_TIME|NAME":
			columns = strings.Count(line, "|") + 1
		case columns == 0: // before the heading: the time, the cluster, or output of a startup file or wrapper
			if now := strings.Fields(line); len(now) == 3 && now[0] == "NOW" {
				if sec, err := strconv.ParseInt(now[1], 10, 64); err == nil {
					offset = time.Unix(sec, 0).Sub(clock(now[2]))
				}
			}
		case len(f) != columns:
			return nil, fmt.Errorf("squeue printed the malformed line %.80q", line)
		default:
			st := state(f[1], f[2])
			if at := clock(f[3]); columns == 5 && st.State == gat.Queued && !at.IsZero() {
				st.Start = at.Add(offset)
			}
			if st.State == gat.Unknown {
				st = batch.UnknownState(f[1])
			}
			if err := add(&l, f[0], f[columns-1], st); err != nil {
				return nil, err
			}
		}
	}

	if columns == 0 {
		return nil, errors.New("squeue printed no header line")
	}
	return &l, nil
}

var ranged = lazyregexp.New(`^([1-9][0-9]{0,9})_\[([0-9,:-]+)(%[0-9]+)?\]$`)

// add adds a job to l, or all queued tasks of an ID such as 6_[2-3,7%2].
func add(l *batch.Listing, id, name string, st gat.JobStatus) error {
	if idForm.MatchString(id) {
		st.ID = gat.JobID(id)
		l.AddNamed(st, name)
		return nil
	}

	m := ranged.FindStringSubmatch(id)
	if m == nil {
		if strings.ContainsAny(id, "+[") {
			// Ignore heterogeneous jobs and truncated task lists, which never belong to jobs that this
			// package submitted.
			return nil
		}
		return fmt.Errorf("squeue printed the invalid job ID %.80q", id)
	}

	for part := range strings.SplitSeq(m[2], ",") {
		part, step, _ := strings.Cut(part, ":")
		first, last, is := strings.Cut(part, "-")
		if !is {
			last = first
		}

		r := batch.Range{Prefix: m[1] + "_", Step: 1, Status: st, Name: name}
		var ok1, ok2 bool
		r.First, ok1 = batch.Number(first)
		r.Last, ok2 = batch.Number(last)
		if n, ok := batch.Number(step); ok {
			r.Step = n
		}
		if !ok1 || !ok2 {
			return fmt.Errorf("squeue printed the invalid job ID %.80q", id)
		}
		l.Ranges = append(l.Ranges, r)
	}

	return nil
}

// clock parses a host's local time as if it were UTC. It returns the zero time for other text, such as
// "N/A".
func clock(text string) time.Time {
	at, _ := time.Parse("2006-01-02T15:04:05", text)
	return at
}

func join(a, b string) string {
	if b == "" {
		return a
	}
	return a + ": " + b
}

// scontrolAtOnce is the maximum number of jobs that are looked up individually with scontrol.
const scontrolAtOnce = 50

// account returns shell code that looks jobs up in the accounting, and asks the controller about those
// that it does not find there.
func account(ids []gat.JobID) string {
	var b strings.Builder
	fmt.Fprintf(&b, "if gat_a=$(sacct -n -X -P -o JobID,State,ExitCode -j %s 2>/dev/null); then printf '%%s\\n' \"$gat_a\"; fi\n", strings.Join(texts(ids), ","))
	for _, id := range ids[:min(len(ids), scontrolAtOnce)] {
		fmt.Fprintf(&b, "case $gat_a in *'%[1]s|'*) ;; *) scontrol -o show job %[1]s 2>/dev/null ;; esac\n", id)
	}
	b.WriteString(":\n")
	return b.String()
}

var (
	accounted = lazyregexp.New(`^([1-9][0-9]{0,9}(?:_(?:[0-9]{1,9}|\[[^\]]*\]))?)\|([A-Z_]+[^|]*)\|([0-9]{1,3}):([0-9]{1,3})$`)
	shown     = lazyregexp.New(`(?:^| )(JobId|ArrayJobId|ArrayTaskId|JobState|Reason|ExitCode)=(\S*)`)
)

// accounts parses the output of the code that account returns. Each record is stored under the job ID that
// it contains, so it is never attributed to another job.
func accounts(out string) (*batch.Listing, error) {
	var l batch.Listing

	for line := range strings.Lines(out) {
		line = strings.TrimSpace(line)
		if strings.Contains(line, "|"+revoked+"|") {
			continue // the record of the cluster that did not run the job, which would count as running for ever
		}
		if m := accounted.FindStringSubmatch(line); m != nil {
			if err := add(&l, m[1], "", ended(state(m[2], ""), m[3], m[4])); err != nil {
				return nil, err
			}
		} else if strings.HasPrefix(line, "JobId=") {
			f := make(map[string]string)
			for _, m := range shown.FindAllStringSubmatch(line, -1) {
				if _, ok := f[m[1]]; !ok {
					f[m[1]] = m[2]
				}
			}
			id := f["JobId"]
			if f["ArrayJobId"] != "" && f["ArrayTaskId"] != "" {
				id = f["ArrayJobId"] + "_" + f["ArrayTaskId"]
			}
			code, signal, _ := strings.Cut(f["ExitCode"], ":")
			if idForm.MatchString(id) {
				if err := add(&l, id, "", ended(state(f["JobState"], f["Reason"]), code, signal)); err != nil {
					return nil, err
				}
			}
		}
	}

	return &l, nil
}

// ended adds the exit status to the status of a failed job. A job that Slurm itself ended has no exit
// status.
func ended(st gat.JobStatus, code, signal string) gat.JobStatus {
	c, ok := batch.Number(code)
	s, ok2 := batch.Number(signal)
	parsed := ok && ok2
	if !parsed || st.State != gat.Failed || c+s == 0 {
		return st
	}
	st.Exit = c
	if s > 0 {
		st.Exit = 128 + s
	}
	return st
}
