package record

import (
	"encoding/json"
	"fmt"
	"os"
	"time"
)

// Report is the content of report.json: how a run went.
type Report struct {
	V       int       `json:"v"` // 1
	Run     string    `json:"run"`
	App     string    `json:"app"`
	Command []string  `json:"command,omitempty"`
	Version string    `json:"version,omitempty"` // of the program that ran it
	Started time.Time `json:"started,omitzero"`

	Outcome Outcome `json:"outcome"`
	Exit    int     `json:"exit"`
	Error   string  `json:"error,omitempty"`
	Wall    float64 `json:"wall_s"` // from the start of the run to its end

	// Efficiency is the part of the workers' time, from 0 to 1, that was spent
	// running the attempts that counted; see [Tally.Report].
	Efficiency float64 `json:"efficiency"`

	// Idle is for how many core-seconds slots were held for workers that had to wait for others.
	Idle float64 `json:"held_idle_core_s"`

	// Notes are what the program that ran it adds, such as that its own standard output has
	// more than one attempt of a worker.
	Notes []string `json:"notes,omitempty"`

	Sweep     *SweepReport   `json:"sweep,omitempty"` // nil: every worker ran the program once
	Workers   []WorkerReport `json:"workers"`
	Sites     []SiteReport   `json:"sites"`
	Files     *FilesSent     `json:"files,omitempty"` // nil: none have left this machine
	Leftovers []Leftover     `json:"leftovers"`

	Checkpoints []Checkpoint `json:"checkpoints,omitempty"`
}

// SweepReport is how a sweep went. What became of each task is in its table.
type SweepReport struct {
	Tasks  int     `json:"tasks"`
	Done   int     `json:"done"`
	Failed int     `json:"failed"`
	Busy   float64 `json:"busy_s"`          // for how long the programs of this run's tasks ran, together
	Again  string  `json:"again,omitempty"` // the run of which this one did the rest
	Away   []Away  `json:"away,omitempty"`  // results that stay on hosts
}

// WorkerReport is how one rank went: its newest attempt.
type WorkerReport struct {
	Rank    int          `json:"rank"`
	Attempt int          `json:"attempt"`
	Site    string       `json:"site,omitempty"`
	Node    string       `json:"node,omitempty"`
	Host    string       `json:"host,omitempty"`
	State   WorkerState  `json:"state"`
	Exit    *int         `json:"exit,omitempty"`
	Signal  string       `json:"signal,omitempty"`
	Reason  string       `json:"reason,omitempty"`
	Started time.Time    `json:"started,omitzero"` // of the program
	Ended   time.Time    `json:"ended,omitzero"`
	Wall    float64      `json:"wall_s"` // running time of the program
	Files   *FilesReport `json:"files,omitempty"`
	Away    *Away        `json:"away,omitempty"`   // of what it left, when not all of it is here
	Memory  int64        `json:"memory,omitempty"` // the most that its processes had together, in bytes, under --memory
}

// FilesReport tells of the files that a worker left and that are here otherwise, or not.
type FilesReport struct {
	Changed []FileReport `json:"changed,omitempty"`  // with another name or mode
	NotMade []FileReport `json:"not_made,omitempty"` // such as links that lead outside
	More    int          `json:"more,omitempty"`     // that are not listed
}

// FileReport tells of one such file.
type FileReport struct {
	Name  string `json:"name"`            // its path in the worker's directory
	Bytes []byte `json:"bytes,omitempty"` // the same, where it is not UTF-8
	Home  string `json:"home,omitempty"`  // its path here
	Mode  string `json:"mode,omitempty"`  // that it had, octal
	Why   string `json:"why,omitempty"`   // it was not made
	Link  string `json:"link,omitempty"`  // where it leads
}

// SiteReport is how one site went.
type SiteReport struct {
	Site     string    `json:"site"`
	State    SiteState `json:"state"`
	Platform string    `json:"platform,omitempty"`
	Pilots   int       `json:"pilots"`          // submitted
	Workers  int       `json:"workers"`         // that ended there and counted
	Tasks    int       `json:"tasks,omitempty"` // of a sweep
	Sent     int64     `json:"sent"`            // bytes to the site
	Got      int64     `json:"got"`             // bytes from the site

	// CoreHours is what the pilots of a site with a queueing system took, cores times hours.
	CoreHours float64 `json:"core_hours,omitempty"`

	Error string `json:"error,omitempty"`
}

// Leftover is a thing that may have stayed behind.
type Leftover struct {
	Site   string `json:"site"`
	Host   string `json:"host,omitempty"`
	Kind   Kind   `json:"kind"`
	Name   string `json:"name"`             // for people
	Reason string `json:"reason,omitempty"` // why it is not gone
}

// LeftoversOf lists the things of a ledger that should be gone and may not be.
// Reason says why those of a site could not be removed; it may be nil. What has one name is
// one thing: a submission that was tried six times left "jobs named X" at most once.
func LeftoversOf(made []Made, reason func(Made) string) []Leftover {
	out := []Leftover{}
	seen := make(map[Leftover]bool)
	for _, m := range made {
		if !m.Leftover() {
			continue
		}
		l := Leftover{Site: m.Site, Host: m.Host, Kind: m.Kind, Name: m.Name()}
		if reason != nil {
			l.Reason = reason(m)
		}
		if !seen[l] {
			seen[l] = true
			out = append(out, l)
		}
	}
	return out
}

// ReadReport reads a report.json.
func ReadReport(path string) (Report, error) {
	var r Report
	data, err := os.ReadFile(path)
	if err != nil {
		return r, fmt.Errorf("read report: %w", err)
	}
	if err := json.Unmarshal(data, &r); err != nil {
		return r, fmt.Errorf("read report %s: %w", path, err)
	}
	return r, nil
}

// Away tells of what a worker, or some tasks, left and is not all at home.
type Away struct {
	Tasks string    `json:"tasks,omitempty"` // their numbers, as --array takes them
	Why   string    `json:"why"`
	Host  string    `json:"host,omitempty"`
	Path  string    `json:"path,omitempty"`  // the directory there that has everything; empty: it is lost
	Fetch string    `json:"fetch,omitempty"` // the command that brings it here
	Until time.Time `json:"until,omitzero"`  // it is removed then
}

// String says why, and where it is, in one line for people.
func (a *Away) String() string {
	if a.Path == "" {
		return a.Why + "; the rest is lost"
	}
	return fmt.Sprintf("%s; it stays on %s until %s; to fetch it: %s", a.Why, a.Host, a.Until.Local().Format("Jan 2 15:04"), a.Fetch)
}
