package record

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// Report is the content of report.json, which summarizes a run.
type Report struct {
	V       int       `json:"v"` // see [stored.Report]
	Run     string    `json:"run"`
	Name    string    `json:"name,omitempty"` // the value of --name
	App     string    `json:"app"`
	Command []string  `json:"command,omitempty"`
	Commit  string    `json:"commit,omitempty"`  // of the project; see [Provenance]
	Version string    `json:"version,omitempty"` // version of the program that started the run
	Started time.Time `json:"started,omitzero"`

	Outcome Outcome `json:"outcome"`
	Exit    int     `json:"exit"`
	Error   string  `json:"error,omitempty"`
	Wall    float64 `json:"wall_s"` // seconds from the start of the run to its end

	Failures hint.Failures `json:"failures,omitempty"` // the parts of Error

	// CoreTime is the cost of this run, without the earlier runs of its sweep.
	CoreTime CoreTime `json:"core_time"`

	// Efficiency is the result of [CoreTime.Efficiency].
	Efficiency float64 `json:"efficiency"`

	// Idle is the number of core-seconds for which slots were held for workers that had to wait for other
	// workers.
	Idle float64 `json:"held_idle_core_s"`

	// Usage is the CPU time and memory of the tasks, or of the workers if the job is not a sweep.
	Usage Usage `json:"usage,omitzero"`

	// Notes are remarks from the program that ran the job, for example that its stdout contains more than
	// one attempt of a worker.
	Notes []string `json:"notes,omitempty"`

	Sweep     *SweepReport   `json:"sweep,omitempty"` // nil unless the job is a sweep
	Workers   []WorkerReport `json:"workers"`
	Sites     []SiteReport   `json:"sites"`
	Files     *FilesSent     `json:"files,omitempty"` // nil if no files were sent from this machine
	Leftovers []Leftover     `json:"leftovers"`

	Checkpoints []Checkpoint `json:"checkpoints,omitempty"`

	// Substitutes lists the first results that have another name or form, because this machine's file system cannot
	// represent them. Relative paths start at the output directory. MoreSubstitutes counts the others.
	Substitutes     []FileReport `json:"substitutes,omitempty"`
	MoreSubstitutes int          `json:"more_substitutes,omitempty"`

	// Image is the image in which the workers ran, if any.
	Image *ImageFound `json:"image,omitempty"`

	// Packages has one entry for each distinct list of packages that workers had.
	Packages []PackagesReport `json:"packages,omitempty"`
}

// HasUndelivered reports whether some results of a task or worker were not delivered.
func (r *Report) HasUndelivered() bool {
	if r.Sweep != nil && len(r.Sweep.Undelivered) > 0 {
		return true
	}
	return slices.ContainsFunc(r.Workers, func(w WorkerReport) bool { return w.Undelivered != nil })
}

// SweepReport summarizes a sweep. The result of each task is in the sweep's table, tasks.csv.
type SweepReport struct {
	Tasks       int           `json:"tasks"`
	Done        int           `json:"done"`
	Failed      int           `json:"failed"`
	Stopped     int           `json:"stopped,omitempty"`     // tasks that were running when the run was stopped
	Cancelled   int           `json:"cancelled,omitempty"`   // tasks that the user has cancelled; dropped ones are in no count
	Busy        float64       `json:"busy_s"`                // total run time of this run's tasks in seconds
	EarlierRun  string        `json:"earlier_run,omitempty"` // name of the earlier run whose remaining tasks this run executed
	Undelivered []Undelivered `json:"undelivered,omitempty"` // results that remain on hosts

	Command      []string `json:"command,omitempty"`       // for a rerun; see [Labels].SweepCommand
	UnnamedTasks int      `json:"unnamed_tasks,omitempty"` // see [Labels].UnnamedTasks
}

// WorkerReport describes the newest attempt of one rank.
type WorkerReport struct {
	Rank        int             `json:"rank"`
	Attempt     int             `json:"attempt"`
	Site        string          `json:"site,omitempty"`
	Node        string          `json:"node,omitempty"`
	Host        string          `json:"host,omitempty"`
	State       WorkerState     `json:"state"`
	Exit        *int            `json:"exit,omitempty"`
	Signal      string          `json:"signal,omitempty"`
	Reason      string          `json:"reason,omitempty"`
	Hints       []string        `json:"hints,omitempty"`
	Code        wire.ReasonCode `json:"code,omitempty"`
	Started     time.Time       `json:"started,omitzero"` // when the program started
	Ended       time.Time       `json:"ended,omitzero"`
	Wall        float64         `json:"wall_s"` // running time of the program in seconds
	Files       *FilesReport    `json:"files,omitempty"`
	Undelivered *Undelivered    `json:"undelivered,omitempty"` // set if some of the worker's output files were not delivered
	Memory      int64           `json:"memory,omitempty"`      // peak memory use of all the worker's processes in bytes
	CPU         float64         `json:"cpu_s,omitempty"`       // CPU time of the worker's processes in seconds
	Seconds     float64         `json:"seconds,omitempty"`     // running time of the program in seconds, as its host measured it
}

// FilesReport lists the output files of a worker that were stored differently on this machine, or not at
// all.
type FilesReport struct {
	Changed    []FileReport `json:"changed,omitempty"`     // files stored with a different name or mode
	NotCreated []FileReport `json:"not_created,omitempty"` // files that were not created on this machine, such as links that point outside the results
	More       int          `json:"more,omitempty"`        // number of further files that are not listed
}

// FileReport describes one file of a [FilesReport], or of [Report.Substitutes].
type FileReport struct {
	Name      string `json:"name"`                 // the file's path in the worker's directory
	Bytes     []byte `json:"bytes,omitempty"`      // the raw bytes of the path, if it is not UTF-8
	LocalPath string `json:"local_path,omitempty"` // the file's path on this machine
	Mode      string `json:"mode,omitempty"`       // the file's mode at the worker, in octal
	Reason    string `json:"reason,omitempty"`     // why the file was not created on this machine, or the kind of its substitute
	Link      string `json:"link,omitempty"`       // target of the link
}

// SiteReport summarizes the activity at one site.
type SiteReport struct {
	Site     string    `json:"site"`
	State    SiteState `json:"state"`
	Platform string    `json:"platform,omitempty"`
	Pilots   int       `json:"pilots"`          // pilots submitted
	Workers  int       `json:"workers"`         // number of workers whose final attempt ended at the site
	Tasks    int       `json:"tasks,omitempty"` // number of a sweep's tasks that ended at the site
	Sent     int64     `json:"sent"`            // bytes to the site
	Received int64     `json:"received"`        // bytes from the site

	// CoreHours is the cores multiplied by hours that the pilots used. It is set for sites with a batch
	// scheduler.
	CoreHours float64 `json:"core_hours,omitempty"`
	Estimated bool    `json:"core_hours_estimated,omitempty"` // see [SiteChanged]

	// Cost is an upper bound on the cost of the site's instances in US dollars. It is set for clouds.
	Cost float64 `json:"usd,omitempty"`

	Usage Usage `json:"usage,omitzero"`

	Error    string        `json:"error,omitempty"`
	Failures hint.Failures `json:"failures,omitempty"` // the parts of Error
}

// Leftover is a resource that may not have been removed.
type Leftover struct {
	Site   string `json:"site"`
	Host   string `json:"host,omitempty"`
	Kind   Kind   `json:"kind"`
	Name   string `json:"name"`             // description for the user
	Reason string `json:"reason,omitempty"` // why the resource could not be removed

	Hints []string `json:"hints,omitempty"` // advice for the user about Reason
}

// LeftoversOf lists the resources of a ledger that should have been removed and may still exist. If reason
// is not nil, it returns why a resource could not be removed. Duplicates are merged: a submission that was
// tried six times is listed as "jobs named X" only once.
func LeftoversOf(made []Resource, reason func(Resource) hint.Failures) []Leftover {
	out := []Leftover{}
	seen := make(map[[5]string]bool)
	for _, m := range made {
		if !m.Leftover() {
			continue
		}
		l := Leftover{Site: m.Site, Host: m.Host, Kind: m.Kind, Name: m.Name()}
		if reason != nil {
			failures := reason(m)
			l.Reason = failures.Text()
			l.Hints = failures.Hints()
		}

		key := [...]string{l.Site, l.Host, string(l.Kind), l.Name, l.Reason}
		if !seen[key] {
			seen[key] = true
			out = append(out, l)
		}
	}
	return out
}

// OpenOutRoot opens an output directory for reading. Its path may be a link. Unlike [os.OpenRoot], it does not wait for
// the writer of a named pipe.
func OpenOutRoot(path string) (*os.Root, error) {
	if path == "" {
		return nil, fs.ErrNotExist
	}
	return os.OpenRoot(path + string(filepath.Separator))
}

// ReadReport reads a report.json, which another user may have written. It follows no link out of the file's directory.
func ReadReport(path string) (Report, error) {
	var r Report
	dir, err := OpenOutRoot(filepath.Dir(path))
	if err != nil {
		return r, fmt.Errorf("read report: %w", err)
	}
	defer dir.Close()

	data, err := ReadIn(dir, filepath.Base(path), maxRecordSize)
	if err != nil {
		return r, fmt.Errorf("read report: %w", err)
	}
	err = json.Unmarshal(data, &r)
	if err := cmp.Or(stored.Check(r.V, stored.Report), err); err != nil {
		return r, fmt.Errorf("read report %s: %w", path, err)
	}
	return r, nil
}

// Undelivered describes the output files of a worker, or of some tasks, that were not all delivered to this
// machine.
type Undelivered struct {
	Tasks  string    `json:"tasks,omitempty"` // in a sweep, the numbers of the affected tasks, in the syntax of --array
	Reason string    `json:"reason"`          // why the files were not delivered, as a message for people
	Host   string    `json:"host,omitempty"`  // the host that has the files
	Path   string    `json:"path,omitempty"`  // directory on that host with all the files; omitted if the files are lost
	Fetch  string    `json:"fetch,omitempty"` // command that downloads the files; omitted if there is none
	Until  time.Time `json:"until,omitzero"`  // when the host ends; omitted unless it is rented

	Attachable bool     `json:"attachable,omitempty"` // true if "zorilla attach" can download the files
	Hints      []string `json:"hints,omitempty"`      // advice for the user about Reason
}

// String describes in one line why the files were not delivered and where they are.
func (u *Undelivered) String() string {
	reason := format.WithHints(u.Reason, u.Hints)
	if u.Path == "" {
		return reason + "; the remaining files are lost"
	}

	text := fmt.Sprintf("%s; the files remain on %s", reason, u.Host)
	if !u.Until.IsZero() {
		text += " until " + u.Until.Local().Format("Jan 2 15:04")
	}
	if u.Fetch == "" {
		return text + ", below " + u.Path
	}
	return text + "; to fetch them, run: " + u.Fetch
}
