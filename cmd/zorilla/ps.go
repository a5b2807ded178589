package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/daemon"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
)

func psCommand(stdout, stderr *os.File) *cli.Command {
	return &cli.Command{
		Name:  "ps",
		Usage: "list the runs of this project, and your sessions",
		Description: `Lists the runs that were started in this project. It adds those of other projects that are
running or need your attention. --all lists every run, and so does --json.

STATE is one of:
   running            the run has not ended
   up                 a session; DONE and RUNNING count its jobs
   done               all workers or tasks succeeded
   failed             the program failed
   failed to start    the run ended before any worker started
   site failed        a site was lost, or results are missing
   incomplete         attach has downloaded the results, but work remains
   stopped at limit   one of your limits was reached
   interrupted        you stopped the run
   dead               the launcher was killed
   on MACHINE         started on another machine with this home directory,
                      where it may still be running

A sweep has one row, with its present command and the ID and state of its newest run. An
earlier run is listed only while it needs your attention.

CORE-TIME is the core time that was allocated, for all runs of a sweep together. EFFICIENCY is
the share of it that was used for results, and WASTED that of failed or stopped attempts.

LEFTOVERS counts the resources that may still be at the sites; "zorilla gc" removes them. After
30 days, a run that left nothing may be listed only in its own project.

Below the table, ps lists the sites that need "zorilla attach", queued pilots with the
scheduler's reason, guests, the newest checkpoints, and the costs of sessions. With --overlay, it
shows a running run's nodes, their network coordinates, and the links between them.
SENT and RECEIVED are the bytes of a link's first node; only the launcher's are known.

Examples:
   zorilla ps
   zorilla ps --json | jq -r '.runs[] | select(.state == "dead") | .run'
   zorilla ps --overlay --json ab12cd34 | jq .

Exit status: 0; 2 if there is no such run; 3 if its launcher does not answer.`,
		UsageText: "[--all] [--json] [--overlay [RUN]]",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "all", Aliases: []string{"a"}, Usage: "also list the ended runs of other projects"},
			&cli.BoolFlag{Name: "overlay", Usage: "show the overlay network of the running run, or of RUN"},
			&cli.BoolFlag{Name: "json", Usage: "print one line of JSON"},
		},
		Action: func(ctx context.Context, c *cli.Command) error {
			if c.Bool("overlay") {
				return psOverlay(ctx, c, stdout)
			}
			if err := noArguments(c); err != nil {
				return err
			}

			state, runs, err := runsForDisplay(c)
			if err != nil {
				return err
			}

			list := []psRun{}
			here := currentProject()
			entries := record.Entries(runs)
			for _, r := range entries {
				wantsAll := c.Bool("all") || c.Bool("json")
				isListed := wantsAll || r.NeedsAttention() || here.has(r.RunInfo)
				if !isListed {
					continue
				}
				if r.Err != nil {
					printLine(stderr, "run %s: %v", r.Header.Run, r.Err)
				}
				list = append(list, psRunOf(ctx, state, r))
			}

			if c.Bool("json") {
				return printJSONLine(stdout, struct {
					V    int     `json:"v"`
					Runs []psRun `json:"runs"`
				}{jsonVersion, list})
			}
			err = printRuns(stdout, list)
			if n := len(entries) - len(list); n > 0 {
				printLine(stderr, "%d more %s in other projects; list them with zorilla ps --all", n, format.Plural(n, "run"))
			}
			return err
		},
	}
}

// A psRun holds everything that ps shows about a run or session.
type psRun struct {
	Run          string          `json:"run"`
	State        record.RunState `json:"state"`
	StateText    string          `json:"state_text"` // the column STATE, for people
	Started      time.Time       `json:"started,omitzero"`
	Command      []string        `json:"command"`
	Out          string          `json:"out,omitempty"`       // the output directory, if it still has the results
	Progress     *psProgress     `json:"progress,omitempty"`  // nil for a session that has ended or does not answer
	Running      int             `json:"running"`             // number of running workers or tasks, or of a session's jobs
	Leftovers    int             `json:"leftovers"`           // number of resources that may remain at the sites
	Resumable    bool            `json:"resumable,omitempty"` // the job has no launcher, and its sites may have results
	continues    bool            // a resumable job has not ended at its sites
	needsVersion string          // see [neededVersionText]
	keptFiles    string          // see [keptFilesText]
	Elsewhere    *otherMachine   `json:"elsewhere,omitempty"`
	InSession    string          `json:"in_session,omitempty"` // for a job of a session: the session's run
	Name         string          `json:"name,omitempty"`       // set only for a session
	Session      *psSession      `json:"session,omitempty"`    // set for a session that answers
	Status       record.Status   `json:"status"`               // from the launcher if it answers, else as of the last event
	Error        string          `json:"error,omitempty"`      // why part of the run's record could not be read
	Failures     hint.Failures   `json:"failures,omitempty"`   // the parts of Error

	RunName string `json:"run_name,omitempty"` // the value of --name
	Dir     string `json:"dir,omitempty"`      // working directory of the command

	EarlierRuns []string `json:"earlier_runs,omitempty"` // the other runs of the sweep, oldest first

	UnnamedTasks int    `json:"unnamed_tasks,omitempty"` // number of kept results that Command does not name
	OldCommand   bool   `json:"old_command,omitempty"`   // Command lacks the flags of the reruns
	commandNote  string // see [record.Header.CommandNote]

	CoreTime record.CoreTime `json:"core_time,omitzero"` // of all runs of a sweep; omitted for a session
}

// psProgress counts the successful tasks or workers of a run, or the ended jobs of a session.
type psProgress struct {
	Done  int `json:"done"`
	Total int `json:"total"`
}

// psSession describes a session that is up.
type psSession struct {
	Slots int            `json:"slots"`
	Usage *receipt.Usage `json:"usage,omitempty"`
	Jobs  []psJob        `json:"jobs"` // the jobs that have not ended

	info frontend.Info
}

type psJob struct {
	Run         string    `json:"run"`
	Command     []string  `json:"command"`
	Started     time.Time `json:"started,omitzero"`
	Workers     int       `json:"workers"`
	CoreSeconds float64   `json:"used_core_s"`
}

// psRunOf describes a run. If the run has a launcher, it asks that for the current status.
func psRunOf(ctx context.Context, state *record.State, entry record.Entry) psRun {
	r := entry.RunInfo
	p := psRun{
		Run:       r.Header.Run,
		State:     record.RunState(cmp.Or(string(r.Status.Outcome), string(record.RunDead))),
		StateText: r.StateText(),
		Started:   r.Header.Time.UTC(),
		Command:   notNull(r.PresentCommand()),
		Resumable: r.Name == "" && record.Resumable(r),
		continues: r.Name == "" && record.Resumable(r) && !record.HasStopped(r),
		Elsewhere: otherMachineOf(r),
		InSession: r.Session,
		Name:      r.Name,
		Status:    r.Status,
		RunName:   r.RunName,
		Dir:       r.Dir,
	}
	p.needsVersion = neededVersionText(r)
	p.keptFiles = keptFilesText(r)
	p.UnnamedTasks = r.UnnamedTasks
	p.OldCommand = r.MayHaveOldCommand()
	p.commandNote = r.CommandNote()

	for _, earlier := range entry.Earlier {
		p.EarlierRuns = append(p.EarlierRuns, earlier.Run)
	}
	if r.Err != nil {
		p.Error = r.Err.Error()
		p.Failures = hint.Of(r.Err)
	}
	if entry.Sweep.HasOut() && !r.Status.Discarded() {
		p.Out = r.Header.Out
	}

	if r.Running {
		if now, err := statusNow(ctx, state, p.Run); err == nil {
			p.Status = now
		}
		p.State = record.RunRunning
		p.Running = p.Status.Running
	} else {
		p.Leftovers = len(r.Leftovers) // the resources of a running run are in use, so they do not count
	}

	if r.Name == "" {
		p.CoreTime = entry.Sweep.With(p.Run, p.Status).CoreTime()
	}

	switch info, isUp := sessionNow(ctx, r); {
	case isUp:
		p.Session = psSessionOf(info)
		p.Progress = &psProgress{Done: info.Ended, Total: info.Ended + len(info.Jobs)}
		p.Running = len(info.Jobs)
	case r.Name != "": // a session that does not answer has no known progress
	case p.Status.Sweep != nil:
		p.Progress = &psProgress{Done: p.Status.Sweep.Done, Total: p.Status.Sweep.Tasks}
	default:
		p.Progress = &psProgress{Done: p.Status.Done, Total: p.Status.Workers}
	}
	return p
}

func psSessionOf(info frontend.Info) *psSession {
	s := &psSession{Slots: info.Slots(), Usage: sessionUsage(info.Run), Jobs: []psJob{}, info: info}
	for _, j := range info.Jobs {
		if s.Usage != nil { // the session's record has only the jobs that have ended
			s.Usage.AddUsed(j.CoreSeconds)
		}
		s.Jobs = append(s.Jobs, psJob{
			Run:         j.Run,
			Command:     notNull(j.Command),
			Started:     j.Began.UTC(),
			Workers:     j.Workers,
			CoreSeconds: j.CoreSeconds,
		})
	}
	return s
}

// printRuns writes the table of runs, followed by their notes.
func printRuns(stdout *os.File, list []psRun) error {
	t := terminal.NewTable(stdout, "RUN", "NAME", "STATE", "STARTED", "DONE", "RUNNING", "LEFTOVERS",
		"CORE-TIME", "EFFICIENCY", "WASTED", "DIRECTORY", "COMMAND")

	width := terminal.WidthOf(stdout)
	layout := "2006-01-02 15:04"
	if width > 0 {
		layout = "Jan _2 15:04"
	}

	anyLeft := false
	anyNamed := false
	for _, p := range list {
		done := "-"
		dir := "-"
		if p.Progress != nil {
			done = fmt.Sprintf("%d/%d", p.Progress.Done, p.Progress.Total)
		}
		if p.Out != "" {
			dir = filepath.Clean(terminal.ShortPath(p.Out))
		}
		anyLeft = anyLeft || p.Leftovers > 0
		anyNamed = anyNamed || p.RunName != ""
		allocated, efficiency, wasted := coreTimeCells(p.CoreTime)
		t.Row(p.Run, cmp.Or(p.RunName, "-"), p.StateText, p.Started.Local().Format(layout), done,
			fmt.Sprint(p.Running), fmt.Sprint(p.Leftovers), allocated, efficiency, wasted, dir, commandText(p.Command, p.commandNote))
	}

	if !anyNamed {
		t.Drop("NAME")
	}
	if !anyLeft {
		t.DropToFit("LEFTOVERS")
	}
	t.DropToFit("RUNNING", "WASTED", "EFFICIENCY", "DIRECTORY", "CORE-TIME", "STARTED")

	if err := t.Flush(); err != nil {
		return err
	}

	for _, p := range list {
		for _, text := range p.notes() {
			fmt.Fprintln(stdout, terminal.Wrapped(text, width))
		}
	}
	return nil
}

// notes returns the lines about a run that follow the table.
func (p psRun) notes() (notes []string) {
	add := func(text string) { notes = append(notes, p.Run+": "+text) }

	if p.needsVersion != "" {
		add(p.needsVersion)
	} else if p.Resumable {
		add(waitingJobText(p.Run, cmp.Or(p.InSession, p.Run), p.continues))
	} else if p.keptFiles != "" {
		add(p.keptFiles)
	}
	if text := p.Status.Readiness; text != "" && (p.continues || p.State == record.RunRunning) {
		add(text)
	}
	if p.State != record.RunRunning {
		return notes
	}

	for _, c := range p.Status.Checkpoints {
		add(c.String())
	}
	if n := p.Status.MoreCheckpoints; n > 0 {
		add(fmt.Sprintf("%d more workers or tasks have checkpoints", n))
	}

	for _, site := range p.Status.Sites {
		text := terminal.Waiting(site.SiteChanged)
		if site.State == record.SiteDetached {
			text = fmt.Sprintf("site %s: detached%s", site.Site, format.Because(terminal.FirstLine(site.Error)))
			text = hint.Add(text, "log in again with zorilla attach "+p.Run)
		}
		if text != "" && p.InSession == "" {
			add(text)
		}
	}

	if p.InSession == "" {
		for _, text := range guestLines(p.Run, p.Status.Sites) {
			add(text)
		}
	}
	if s := p.Session; s != nil {
		add(fmt.Sprintf("session %s: %s%s", p.Name, slotsText(s.info.Slots()), costText(s.Usage)))
		notes = append(notes, jobLines(s.info)...)
	}
	return notes
}

// guestLines returns a line for each guest of a run that is up, up to a limit.
func guestLines(run string, sites []record.SiteStatus) (lines []string) {
	const maxLines = 10
	for _, site := range sites {
		if site.Guest != "" && site.State == record.SiteUp {
			lines = append(lines, terminal.GuestLine(site.SiteChanged))
		}
	}
	if n := len(lines) - maxLines; n > 0 {
		more := fmt.Sprintf("%d more %s", n, format.Plural(n, "guest"))
		lines = append(lines[:maxLines], hint.Add(more, "list all with zorilla invite --list "+run))
	}
	return lines
}

// sessionNow returns the current state of r, if r is a running background session.
func sessionNow(ctx context.Context, r record.RunInfo) (info frontend.Info, ok bool) {
	if !r.Running || r.Name == "" {
		return info, false
	}
	client, err := daemon.Find("", r.Name)
	if err == nil {
		info, err = client.Info(ctx)
	}
	return info, err == nil && info.Run == r.Header.Run
}

// statusNow asks a run's launcher for its current status. It has a short timeout, because the launcher may
// be busy.
func statusNow(ctx context.Context, s *record.State, run string) (record.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	launcher, err := control.OpenRun(s, run)
	if err != nil {
		return record.Status{}, err
	}
	return launcher.Status(ctx)
}

// statusOfRun is [statusNow] for a run in the user's state directory.
func statusOfRun(ctx context.Context, run string) (record.Status, error) {
	state, err := openState()
	if err != nil {
		return record.Status{}, err
	}
	return statusNow(ctx, state, run)
}

// coreTimeCells returns the columns CORE-TIME, EFFICIENCY and WASTED of a table.
func coreTimeCells(c record.CoreTime) (allocated, efficiency, wasted string) {
	mark := ""
	if c.Partial {
		mark = "?"
	}
	if c.Allocated <= 0 {
		none := cmp.Or(mark, "-")
		return none, none, none
	}

	allocated = fmt.Sprintf("%.0fs", math.Ceil(c.Allocated))
	if c.Allocated >= 360 {
		allocated = fmt.Sprintf("%.1fh", c.Allocated/3600)
	}
	if c.Partial && c.Results == 0 { // the record has no tasks
		return allocated + mark, mark, mark
	}
	if c.Running > 0 && c.Results+c.Replaced+c.Failed == 0 { // no attempt has ended
		return allocated + mark, "-", "-"
	}
	percent := func(share float64) string { return fmt.Sprintf("%.0f%%", 100*share) + mark }
	return allocated + mark, percent(c.Efficiency()), percent(c.Failed / c.Decided())
}

// commandText returns a command line for a table, followed by its [record.Header.CommandNote].
func commandText(command []string, note string) string {
	if note != "" {
		note = " " + note
	}
	return terminal.CutTo(shellquote.JoinReadable(command), 60) + note
}
